"""``python -m benchmarks.checker``: time the checker's main job on this machine.

Each run is a process of its own, with every property, fact and side condition, and is timed with
its startup. ``--write`` puts the tables into BENCHMARKS.md.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator
from statistics import median

from benchmarks.checker.timed_run import run_checker
from benchmarks.common import machine, replace_between

BEGIN, END = "<!-- begin: make bench -->", "<!-- end: make bench -->"
MAIN_JOB = "--servers 3 --terms 3"
RUNS = 3


def tables(runs: int) -> Iterator[str]:
    """Yield the median times with one core and with all, and the phases of the last run."""
    yield f"| `{MAIN_JOB}`, workers | s | CPU s | spec evaluations | bytes/state |"
    yield "|---|---|---|---|---|"
    for workers in sorted({1, os.cpu_count() or 1}):
        found = [run_checker(MAIN_JOB, workers) for _ in range(runs)]
        wall, cpu = (median(one[name] for one in found) for name in ("wall_seconds", "cpu_seconds"))
        last = found[-1]
        sizes = f"{last['spec_evaluations']:,} | {last['bytes_per_state']:.0f}"
        yield f"| {workers} | {wall:.1f} | {cpu:.1f} | {sizes} |"
    spent: dict[str, float] = last["seconds_spent"]
    spent["startup, and the rest"] = last["wall_seconds"] - sum(spent.values())
    yield "\n| the searching process of the last run | s |\n|---|---|"
    for activity, seconds in sorted(spent.items(), key=lambda item: -item[1]):
        yield f"| {activity} | {seconds:.1f} |"


def main() -> None:
    """Print the tables; with ``--write``, put them into BENCHMARKS.md."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.checker", description=__doc__)
    parser.add_argument("--write", action="store_true", help="write the tables to BENCHMARKS.md")
    parser.add_argument("--quick", action="store_true", help="only one run of each row")
    options = parser.parse_args()
    text = "\n".join([f"{machine()}\n", *tables(1 if options.quick else RUNS)])
    print(text)
    if options.write:
        replace_between(BEGIN, END, text)


if __name__ == "__main__":
    main()
