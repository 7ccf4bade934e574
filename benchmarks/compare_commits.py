"""``python -m benchmarks.compare_commits OTHER``: compare two checkouts in alternating runs.

The speed of a shared machine varies from minute to minute, so each figure is the median of several
pairs of runs, in alternating order.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median

from benchmarks.common import ROOT, machine
from benchmarks.store.server import CONNECTIONS, Served, measure, ours

RUNS = (
    "--servers 3 --terms 3",
    "--servers 3 --terms 3 --workers 1",
    "--servers 3 --terms 3 --log-length 2 --profile server",
    "--servers 5 --terms 2 --log-length 1",
)
RUN_PAIRS, LOAD_PAIRS, LOAD_S = 3, 5, 1.5


def compared(other: Callable[[], float], this: Callable[[], float], pairs: int, form: str) -> str:
    """Return a row's cells: both medians, and the median and range of ``this`` / ``other``."""
    found = [(this(), other())[::-1] if i % 2 else (other(), this()) for i in range(pairs)]
    ratios = [mine / theirs for theirs, mine in found]
    medians = " | ".join(format(median(one), form) for one in zip(*found, strict=True))
    return f"{medians} | {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def seconds_of(root: Path, arguments: str) -> float:
    """Time the checker of a checkout, including process startup."""
    began = time.monotonic()
    command = [sys.executable, "-m", "model_check", "--quiet", *arguments.split()]
    subprocess.run(command, cwd=root, check=True, stdout=subprocess.DEVNULL)
    return time.monotonic() - began


def checker_rows(other: Path) -> Iterator[str]:
    """Yield a table row for each run of the checker."""
    for root in other, ROOT:
        seconds_of(root, "--servers 2 --terms 1")  # warm up, so that compiling is not timed
    for arguments in RUNS:
        theirs, mine = (partial(seconds_of, root, arguments) for root in (other, ROOT))
        yield f"| `{arguments}` | {compared(theirs, mine, RUN_PAIRS, '.1f')} |"


def server_rows(other: Path) -> Iterator[str]:
    """Yield a row for each load of ``store.server``; one cluster idles during the other's."""

    def rate(served: Served, operation: str, connections: int) -> float:
        return measure(served, operation, connections, LOAD_S).per_second

    with tempfile.TemporaryDirectory(dir=ROOT) as folder, ExitStack() as stack:
        clusters = []
        for number, root in enumerate((other, ROOT)):
            with chdir(root):
                clusters.append(stack.enter_context(ours(Path(folder, str(number)))))
        for load in product(("set", "get"), CONNECTIONS):
            theirs, mine = (partial(rate, served, *load) for served in clusters)
            yield f"| {load[0].upper()}, {load[1]} | {compared(theirs, mine, LOAD_PAIRS, ',.0f')} |"


def main() -> None:
    """Print the tables."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.compare_commits", description=__doc__
    )
    parser.add_argument("other", type=Path, help="another checkout of this repository")
    options = parser.parse_args()
    other = options.other.resolve()
    name = subprocess.check_output(["git", "rev-parse", "--short=7", "HEAD"], cwd=other, text=True)
    print(machine())
    tables = {"seconds": checker_rows, "requests per second, by connections": server_rows}
    for what, rows in tables.items():
        print(f"\n| {what} | `{name.strip()}` | this checkout | ratio |\n|---|---|---|---|")
        for row in rows(other):
            print(row, flush=True)


if __name__ == "__main__":
    main()
