"""Seeded runs in the simulator: ``python -m tests.soak.simulated SEED [--seeds N]``.

Clients of all kinds work concurrently while the faults of ``impl.testing`` occur. The schedule of
faults is drawn before the run, so a failure can be repeated with fewer and fewer of them.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
import traceback
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from random import Random

from impl.testing import FAULTS, Nemesis, Node, Operator, Simulation, agree, simulate
from impl.testing.checks.fault_reports import REPORT_S, REPORTS, check_reported
from impl.testing.checks.properties import Monitor
from impl.testing.checks.recovery import check_logs, check_replicas, check_resources
from impl.testing.running.shrinking import minimize, signature
from tests.soak.workload import Clients

FAULTY_S = 10.0
"""How long faults occur in one run."""
LONGEST_S = 4.0
"""The longest fault: some outlast the nodes' timeouts, and others do not."""
CONCURRENT = 2
MONITORED = 0.25
"""The share of runs that also check the properties of ``spec``, which doubles their cost."""
END_S = 150.0
"""The longest that a run may go on after its last fault."""


@dataclass(frozen=True, slots=True)
class Injection:
    """One fault of a schedule."""

    number: int
    at_s: float
    lasts_s: float
    fault: str
    victim: int | None
    """The position of a node, or ``None`` for the leader."""
    seed: int


def draw(random: Random, seconds: float, size: int) -> list[Injection]:
    """Draw a schedule. It has only some kinds of fault, because all at once mask each other."""
    faults = random.sample(list(FAULTS), random.choice([1, 2, 3, 5, 8]))
    schedule = []
    for _ in range(CONCURRENT):
        at_s = random.uniform(0, 1.5)
        while at_s < seconds:
            lasts_s = random.choice([0.05, 1, LONGEST_S]) * random.random()
            victim = None if random.random() < 0.5 else random.randrange(size)
            fault, seed = random.choice(faults), random.getrandbits(32)
            schedule.append(Injection(len(schedule) + 1, at_s, lasts_s, fault, victim, seed))
            at_s += lasts_s + random.uniform(0, 1.5)
    return sorted(schedule, key=lambda injection: injection.at_s)


class Run:
    """One cluster with its clients and faults."""

    def __init__(self, simulation: Simulation) -> None:
        self.failure = ""
        self.events: list[tuple[Injection, str]] = []
        self.loop = simulation.loop
        self._random = random = Random(self.loop.random.random())
        size, entries = random.choice([3, 3, 3, 5]), random.choice(["12", "60", "120"])
        self._operator = Operator(*simulation, size, snapshot_entries=entries)
        self._nemesis = Nemesis(self._operator)
        self._clients = Clients(self._operator.ports, random)
        self.injected = self._nemesis.injected

    def __str__(self) -> str:
        faults = ", ".join(f"{count} {name}" for name, count in sorted(self.injected.items()))
        return f"{len(self._operator.nodes)} nodes, {self._clients.count} operations; {faults}"

    def report(self) -> str:
        """Return the faults and the failure."""
        lines = [
            f"{fault.number:5}: after {fault.at_s:5.2f} s, for {fault.lasts_s:.2f} s: {what}"
            for fault, what in self.events
        ]
        return "\n".join([*lines, f"  then: {self.failure}"])

    async def execute(self, seconds: float, only: Collection[int] | None) -> None:
        loop, nodes, random = self.loop, self._operator.nodes, self._random
        schedule = [
            f for f in draw(random, seconds, len(nodes)) if only is None or f.number in only
        ]
        lasting = Random(random.random())  # the same whichever faults are left out
        monitor = Monitor(loop)
        if random.random() < MONITORED:
            self._operator.observe(monitor.observe)
        checking = asyncio.create_task(keep_checking(monitor))
        await self._operator.start()
        async with self._clients.working():
            await asyncio.gather(self._inject_all(schedule), asyncio.sleep(seconds))
            await agree(loop, nodes)
        await agree(loop, nodes)
        for node in nodes:  # all that was acknowledged must be on the disks
            node.lose_power(are_names_durable=random.random() < 0.5)
        await self._operator.start()
        await self._clients.check()
        await agree(loop, nodes)
        check_replicas(nodes)
        check_resources(nodes)
        check_logs(loop.log, allow_data_loss="twin" in self.injected)
        checking.cancel()
        fault, victim = lasting.choice(sorted(REPORTS)), lasting.choice(nodes)
        await check_reported(self._operator, fault, victim, lasts_s=REPORT_S)
        for node in nodes:
            await node.stop()

    async def _inject_all(self, schedule: Sequence[Injection]) -> None:
        began = self.loop.time()
        async with asyncio.TaskGroup() as group:
            for injection in schedule:
                await asyncio.sleep(began + injection.at_s - self.loop.time())
                group.create_task(self._inject(injection))

    async def _inject(self, injection: Injection) -> None:
        if node := self._victim(injection):
            async with self._nemesis.inject(injection.fault, node, Random(injection.seed)) as what:
                self.events.append((injection, what))
                await asyncio.sleep(injection.lasts_s)

    def _victim(self, injection: Injection) -> Node | None:
        idle, nodes = self._nemesis.idle(FAULTS[injection.fault].part), self._operator.nodes
        if injection.victim is None:
            idle.sort(key=lambda node: not node.leads)
        elif (node := nodes[injection.victim % len(nodes)]) in idle:
            return node
        return idle[0] if idle else None


async def keep_checking(monitor: Monitor) -> None:
    while True:
        monitor.check()
        await asyncio.sleep(0.2)


def run_seed(seed: int, seconds: float = FAULTY_S, only: Collection[int] | None = None) -> Run:
    """Execute the run of a seed, with all its faults or with those of some numbers."""
    with simulate(seed) as simulation:
        run = Run(simulation)
        try:
            simulation.run(run.execute(seconds, only), seconds + END_S)
        except* AssertionError as errors:
            run.failure = "; ".join(map(str, flattened(errors)))
        except* Exception as errors:
            run.failure = "".join(traceback.format_exception(errors))
        return run


def flattened(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for inner in error.exceptions for leaf in flattened(inner)]
    return [error]


def shrink(seed: int, seconds: float, failed: Run) -> str:
    """Return the report of a failure with the fewest faults, and the command that repeats it."""
    smallest = failed

    def still_fails(numbers: Sequence[int]) -> bool:
        nonlocal smallest
        run = run_seed(seed, seconds, numbers)
        if signature(run.failure) == signature(failed.failure):
            smallest = run
        return smallest is run

    numbers = minimize([injection.number for injection, _ in failed.events], still_fails)
    options = f"{seed} --seconds {seconds:g} --only {','.join(map(str, numbers)) or 0}"
    return f"{smallest.report()}\nto repeat it: python -m tests.soak.simulated {options}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.soak.simulated", description=__doc__)
    parser.add_argument("seed", type=int)
    parser.add_argument("--seeds", type=int, default=1, help="how many, from this one on")
    parser.add_argument("--seconds", type=float, default=FAULTY_S, help="how long faults occur")
    parser.add_argument("--only", help="the numbers of the faults to inject, as in 3,5")
    parser.add_argument("--log", action="store_true", help="show what the servers log")
    options = parser.parse_args()
    only = options.only and {int(number) for number in options.only.split(",")}
    has_failed = False
    for seed in range(options.seed, options.seed + options.seeds):
        began = time.process_time()
        run = run_seed(seed, options.seconds, only)
        print(f"{seed}: {run}; {time.process_time() - began:.1f} s", flush=True)
        if run.failure:
            has_failed = True
            print(run.report() if only else shrink(seed, options.seconds, run), flush=True)
        if options.log:
            print(*run.loop.log.lines, sep="\n")
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
