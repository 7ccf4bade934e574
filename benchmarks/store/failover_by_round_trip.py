"""``python -m benchmarks.store.failover_by_round_trip``: failover times on networks of any speed.

Five whole servers run in the simulator, so the times are virtual and do not depend on this machine.
Give ``--round-trip`` and ``--timeouts`` to try your own network and timers.
"""

from __future__ import annotations

import argparse
import asyncio
from dataclasses import dataclass
from itertools import permutations
from pathlib import Path

from benchmarks.common import replace_between
from benchmarks.store.failover import GIVE_UP_S, NODES, Range, plot, row
from impl.testing import Operator, simulate
from impl.testing.simulator.clusters import agree
from impl.testing.simulator.network import LATENCY_S

BEGIN, END = "<!-- begin: failover by round trip -->", "<!-- end: failover by round trip -->"
PLOT = Path(__file__).with_suffix(".svg")


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting(Range):
    """Election timeouts, on a network with this longest round trip in milliseconds."""

    round_trip: int

    def __str__(self) -> str:
        return f"{self.round_trip} ms, {self.low}-{self.high} ms"


SETTINGS = (
    Setting(150, 300, round_trip=4),
    Setting(150, 155, "median 287 ms", round_trip=15),
    Setting(150, 200, "worst of 1000 trials 513 ms", round_trip=15),
    Setting(150, 300, round_trip=15),
    Setting(150, 300, round_trip=60),
    Setting(600, 1200, round_trip=60),
    Setting(1000, 2000, round_trip=200),
)


async def trial(cluster: Operator, setting: Setting) -> float:
    """Kill the leader of a settled cluster, and return the seconds until another is elected."""
    loop = cluster.loop
    await agree(loop, cluster.nodes)
    await asyncio.sleep(loop.random.uniform(2, 3) * setting.low / 1000)
    leader, crashed_at = cluster.by_role()[0], loop.time()
    leader.kill()
    while not any(node.leads for node in cluster.nodes) and loop.time() < crashed_at + GIVE_UP_S:
        await asyncio.sleep(0.001)
    leader.start()
    return loop.time() - crashed_at


def downtimes(setting: Setting, trials: int) -> list[float]:
    """Return the seconds without a leader in each trial."""
    with simulate() as simulation:
        cluster = Operator(
            *simulation,
            NODES,
            election_timeout_min=f"{setting.low}ms",
            election_timeout_max=f"{setting.high}ms",
            heartbeat=f"{setting.low / 4}ms",
        )
        simulation.run(cluster.start())
        added_s = max(0.0, setting.round_trip / 2000 - LATENCY_S[1])
        for one, other in permutations(cluster.nodes, 2):
            simulation.loop.slow_s[str(one), str(other)] = added_s
        return [simulation.run(trial(cluster, setting)) for _ in range(trials)]


def main() -> None:
    """Print the table, and write it and the plot if asked to."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=50)
    parser.add_argument("--round-trip", type=int, metavar="MS", help="run only this network")
    parser.add_argument("--timeouts", type=int, nargs=2, metavar="MS", help="default: 150 300")
    parser.add_argument("--write", action="store_true", help="write table and plot")
    options = parser.parse_args()
    low, high = options.timeouts or (150, 300)
    if not (0 < low <= high and options.trials > 0):
        parser.error("--trials and --timeouts must be positive, and the shorter timeout first")
    settings = list(SETTINGS)
    if options.round_trip is not None or options.timeouts:
        settings = [Setting(low, high, round_trip=options.round_trip or SETTINGS[0].round_trip)]
    lines = [
        "| round trip, timeouts | trials | min | median | p90 | max (ms) | the paper reports |",
        "|---|---|---|---|---|---|---|",
    ]
    print("\n".join(lines))
    results = []
    for setting in settings:
        try:
            results.append((setting, downtimes(setting, options.trials)))
        except AssertionError as error:
            parser.exit(1, f"{setting}: the cluster does not settle: {error}\n")
        lines.append(row(*results[-1]))
        print(lines[-1], flush=True)
    if options.write:
        PLOT.write_text(plot(results), encoding="utf-8")
        picture = f"![Failover by round trip](benchmarks/store/{PLOT.name})"
        replace_between(BEGIN, END, "\n".join([*lines, "", picture]))


if __name__ == "__main__":
    main()
