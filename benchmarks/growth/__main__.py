"""Run each command at one size and at ten times that, and compare the CPU times.

``--write`` puts the rows that grow fastest into BENCHMARKS.md.
"""

import argparse
from collections.abc import Callable
from statistics import median

from benchmarks.common import machine, replace_between
from benchmarks.growth import checker, library, store  # noqa: F401 (they declare the cases)
from benchmarks.growth.cases import CASES, Case, Trial

SHOWN_RATIO = 15
"""The page has the rows whose ratio is above this."""


def row(case: Case, runs: int) -> tuple[str, float]:
    """Return the medians of alternating runs, less the start, and their ratio."""
    case.run(case.sizes[0])  # for the imports
    rounds = [[case.run(size) for size in case.sizes] for _ in range(runs)]
    _, few, many = (trial.size for trial in rounds[0])

    def times(of: Callable[[Trial], float]) -> tuple[float, float, float]:
        start, small, large = (median(map(of, same)) for same in zip(*rounds, strict=True))
        ratio = (large - start) / max(small - start, 0.001) * 10 * few / many
        return small - start, large - start, ratio

    small, large, ratio = times(lambda trial: trial.seconds)
    *_, own_ratio = times(lambda trial: trial.seconds - trial.collecting_s)
    cells = f"{few:,} | {many:,} | {small:.2f} | {large:.2f} | {ratio:.0f} | {own_ratio:.0f}"
    return f"| {case.title} | {cells} |", ratio


def main() -> None:
    """Print the table, and save it with ``--write``."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.growth", description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="of each size")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--write", action="store_true", help="write the table to BENCHMARKS.md")
    choice.add_argument("--only", nargs="+", default=[""], metavar="WORD", help="of the titles")
    options = parser.parse_args()
    heading = [
        "| job: what its size counts | small | large | small, s | large, s | ratio | without GC |",
        "|---|--:|--:|--:|--:|--:|--:|",
    ]
    print(f"{machine()}\n", *heading, sep="\n", flush=True)
    steep = []
    for case in CASES:
        if any(word in case.title for word in options.only):
            line, ratio = row(case, options.runs)
            print(line, flush=True)
            if ratio > SHOWN_RATIO:
                steep.append(line)
    if options.write:
        total = f"{len(steep)} of {len(CASES)} jobs have a ratio above {SHOWN_RATIO}"
        lines = [f"{machine()}; {total}:\n", *heading, *steep]
        replace_between("<!-- begin: growth -->", "<!-- end: growth -->", "\n".join(lines))


if __name__ == "__main__":
    main()
