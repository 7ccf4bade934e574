"""``python -m benchmarks.store.failover_by_round_trip``: failover times on networks of any speed.

It repeats the experiment of Figure 16 (§9.3): kill the leader of five, and time the election. Whole
servers run in the simulator, so the times are virtual and do not depend on this machine.
Give ``--round-trip`` and ``--timeouts`` to try your own network and timers.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import permutations
from math import log
from pathlib import Path

from benchmarks.common import replace_between
from impl.testing import Operator, simulate
from impl.testing.simulator.clusters import agree
from impl.testing.simulator.network import LATENCY_S

BEGIN, END = "<!-- begin: failover by round trip -->", "<!-- end: failover by round trip -->"
PLOT = Path(__file__).with_suffix(".svg")
NODES = 5
GIVE_UP_S = 15.0
LEAST_S = 0.01
"""Where the time axis of the plot begins."""


@dataclass(frozen=True, slots=True)
class Setting:
    """Election timeouts, on a network with this longest round trip in milliseconds."""

    low: int
    high: int
    round_trip: int
    paper: str = ""
    """What the paper reports for these timeouts."""

    def __str__(self) -> str:
        return f"{self.round_trip} ms, {self.low}-{self.high} ms"


SETTINGS = (
    Setting(150, 300, round_trip=4),
    Setting(150, 155, round_trip=15, paper="median 287 ms"),
    Setting(150, 200, round_trip=15, paper="worst of 1000 trials 513 ms"),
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


def row(setting: Setting, downtimes: Sequence[float]) -> str:
    """Format one table row, in milliseconds."""
    ordered = sorted(1000 * d for d in downtimes)
    ninth = ordered[min(len(ordered) - 1, round(0.9 * len(ordered)))]
    cells = [ordered[0], statistics.median(ordered), ninth, ordered[-1]]
    shown = [f"over {c:,.0f}" if c >= 1000 * GIVE_UP_S else f"{c:,.0f}" for c in cells]
    return f"| {setting} | {len(ordered)} | {' | '.join(shown)} | {setting.paper} |"


def plot(results: Sequence[tuple[Setting, Sequence[float]]]) -> str:
    """Return an SVG of the cumulative distributions on a log time axis, as in Figure 16."""
    width, height, left, bottom = 720, 360, 50, 40
    inner_width, inner_height = width - left - 150, height - bottom - 20

    def x(seconds: float) -> float:
        shown = min(max(seconds, LEAST_S), GIVE_UP_S)
        return left + inner_width * log(shown / LEAST_S) / log(GIVE_UP_S / LEAST_S)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
        'font-family="sans-serif" font-size="11">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
    ]
    for milliseconds in (10, 30, 100, 300, 1000, 3000, 10000):
        at = x(milliseconds / 1000)
        parts.append(f'<path d="M{at:.1f} 20V{20 + inner_height}" stroke="#ddd"/>')
        parts.append(f'<text x="{at - 10:.1f}" y="{height - 22}">{milliseconds} ms</text>')
    for place, (setting, downtimes) in enumerate(results):
        colour = f"hsl({360 * place // len(results)} 70% 40%)"
        ordered = sorted(downtimes)
        line = f"M{x(ordered[0]):.1f} {20 + inner_height}"
        for number, downtime in enumerate(ordered, start=1):
            y = 20 + inner_height * (1 - number / len(ordered))
            line += f"H{x(downtime):.1f}V{y:.1f}"
        parts.append(f'<path d="{line}" fill="none" stroke="{colour}" stroke-width="1.5"/>')
        y = 30 + 16 * place
        parts.append(f'<text x="{width - 140}" y="{y}" fill="{colour}">{setting}</text>')
    parts.append(f'<text x="{left}" y="{height - 5}">time without a leader after a crash</text>')
    return "\n".join([*parts, "</svg>", ""])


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
