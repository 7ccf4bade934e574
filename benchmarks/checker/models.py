"""Compare the checker with a naive search, minicheck and SPIN on the examples.

Each searches every state, without a reduction. ``--write`` puts the table into BENCHMARKS.md.
The exit code is 1 if their state counts differ.
"""

from __future__ import annotations

import argparse
import re
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from benchmarks.checker.naive_search import NaiveSearch
from benchmarks.checker.peers import SPIN_BUILD, Failed, run_process
from benchmarks.checker.run_one_checker import MOST_STATES
from benchmarks.common import machine, replace_between
from examples.alternating_bit import AlternatingBit
from examples.filter_lock import Filter
from examples.mutual_exclusion import MutualExclusion
from examples.paxos import Paxos
from examples.ring_election import Ring
from examples.stabilising_ring import KState
from examples.token_ring import TokenRing
from examples.two_phase_commit import TwoPhaseCommit
from model_check import Eventually, check
from model_check.core.reductions import NONE
from model_check.model import AnyModel

BEGIN, END = (
    "<!-- begin: python -m benchmarks.checker.models -->",
    "<!-- end: models -->",
)
PROMELA = Path(__file__).with_name("models.pml")
ROWS: list[tuple[str, AnyModel, str]] = [
    ("ring election, 11 processes", Ring(tuple(range(11))), "-DRING=11"),
    ("filter lock, 4 threads", Filter(4), "-DFILTER=4"),
    ("token ring, 13 stations", TokenRing(13), "-DTOKEN=13"),
    ("logical clocks, 2 processes", MutualExclusion(), ""),
    ("alternating bit, 200 messages", AlternatingBit(200), ""),
    ("Paxos", Paxos(), ""),
    ("two-phase commit, 6 managers", TwoPhaseCommit(6), ""),
    ("Dijkstra's ring, 6 machines: one process", KState(5, 6), ""),
]
"""The name, the model, and the flag that selects the same model for SPIN."""
Search = Callable[[], tuple[int, float]]
"""Returns the number of states, and the CPU time in seconds."""


class Elects(Ring):
    """A ring with a liveness property: once an election has begun, a leader is elected."""

    def goals(self) -> list[Eventually]:
        return [
            Eventually(
                name="elects", asked=lambda s: "taking part" in s, reached=lambda s: "leader" in s
            )
        ]


def timed(search: Callable[[], int]) -> tuple[int, float]:
    """Time a search, repeating a short one because the clock's resolution may be 10 ms."""
    began, runs = time.process_time(), 0
    while True:
        states, runs = search(), runs + 1
        if (seconds := time.process_time() - began) > 0.5:
            return states, seconds / runs


def ours(model: AnyModel, *, with_goals: bool = False) -> int:
    found = check(model, reductions=NONE, with_goals=with_goals)
    if found.result != "exhausted":
        raise Failed(f"{model.name}: {found}")
    return found.states


def with_minicheck(model: AnyModel) -> Search | None:
    """Give minicheck the naive search's functions. It supports only one initial state."""
    with suppress(ImportError):
        from minicheck import Protocol, check_safety

        naive = NaiveSearch(model)
        protocol = Protocol(
            name=model.name,
            candidate=True,
            fields=("processes", "lines", "facts"),
            initial=naive.initial[0],
            transitions=lambda state: [("step", after) for after in naive.successors(state)],
            invariants={"holds": lambda fields: naive.holds((*fields.values(),))},
        )
        if len(naive.initial) == 1:
            search = partial(check_safety, protocol, max_states=MOST_STATES)
            return partial(timed, lambda: search()["reachable_states"])
    return None


def with_spin(flag: str, folder: Path) -> Search | None:
    """Compile SPIN's verifier, which is not timed, and return a function that runs it."""
    if not (flag and shutil.which("spin") and shutil.which("gcc")):
        return None
    run_process(["spin", "-a", flag, str(PROMELA)], folder)
    run_process(["gcc", *SPIN_BUILD.split(), "-o", "pan", "pan.c"], folder)

    def search() -> tuple[int, float]:
        output, usage = run_process(["./pan", "-m300000", "-w20"], folder)
        stored = re.search(r"(\d+) states, stored", output)
        if not stored or "errors: 0" not in output or "too small" in output:
            raise Failed(output)
        return int(stored[1]), usage.ru_utime + usage.ru_stime

    return search


def row(name: str, model: AnyModel, flag: str, runs: int) -> str:
    """Return one table row, with the medians of interleaved runs."""
    with tempfile.TemporaryDirectory() as folder:
        searches = [
            partial(timed, partial(ours, model)),
            partial(timed, NaiveSearch(model).explore),
        ]
        every = [*searches, with_minicheck(model), with_spin(flag, Path(folder))]
        found = [[search() if search else None for search in every] for _ in range(runs)]
    counts = {run[0] for turn in found for run in turn if run}
    if len(counts) > 1:
        raise Failed(f"{name}: the searches do not agree: {found[0]}")
    (states,) = counts
    times = [[run[1] for run in column if run] for column in zip(*found, strict=True)]
    rates = [f"{round(states / statistics.median(t), -2):,.0f}" if t else "-" for t in times]
    return f"| {name} | {states:,} | {' | '.join(rates)} |"


def in_the_end(processes: int, runs: int) -> str:
    """Measure the time that checking ``Eventually`` adds to a large search."""
    model = Elects(tuple(range(processes)))
    turns = [
        [timed(partial(ours, model, with_goals=with_goals)) for with_goals in (False, True)]
        for _ in range(runs)
    ]
    more = statistics.median(with_liveness[1] - searched[1] for searched, with_liveness in turns)
    searching = statistics.median(searched[1] for searched, _ in turns)
    return (
        f"A ring of {processes} has {turns[0][0][0]:,} states. Searching them takes "
        f"{searching:.1f} s, and checking that every run elects a leader {more:.1f} s more."
    )


def main() -> int:
    """Print the table, and save it with ``--write``."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.checker.models", description=__doc__
    )
    parser.add_argument("--write", action="store_true", help="write the table to BENCHMARKS.md")
    options = parser.parse_args()
    check(Ring())  # warm up, so that loading is not timed
    lines = [machine(), "", "| model | states | `model_check` | naive search | minicheck | SPIN |"]
    lines.append("|---" * 6 + "|")
    try:
        for one in ROWS:
            lines.append(row(*one, runs=3))
            print(lines[-1], flush=True)
        lines += ["", in_the_end(15, runs=3)]
    except Failed as failure:
        print(f"benchmarks.checker.models: {failure}", file=sys.stderr)
        return 1
    print(lines[-1])
    if options.write:
        replace_between(BEGIN, END, "\n".join(lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
