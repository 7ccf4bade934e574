"""Measure the branch coverage of the consensus code under the random stateful tests.

Exits with 1 if a package is below 90 %. Measuring is nearly free with Python 3.14.
"""

from __future__ import annotations

import argparse
import gc
import sys
from importlib.util import find_spec
from pathlib import Path

from coverage import Coverage

PACKAGES = (
    "impl.consensus.node",
    "impl.consensus.storage",
    "impl.consensus.membership",
    "impl.consensus.transport",
)
EXCLUDED = [r"(case _:\s+)?assert_never\(", "if TYPE_CHECKING:"]
GOAL = 0.9


def folder_of(package: str) -> Path:
    return Path(find_spec(package).origin).parent


def new_coverage(data_file: str | None = None) -> Coverage:
    folders = [str(folder_of(package)) for package in PACKAGES]
    coverage = Coverage(data_file, branch=True, source=folders, config_file=False)
    coverage.set_option("report:exclude_lines", EXCLUDED)
    return coverage


def report(coverage: Coverage) -> bool:
    """Print the lines with a branch that was not taken, and return whether the goal is reached."""
    shares = []
    for package in PACKAGES:
        total = taken = 0
        for file in sorted(folder_of(package).rglob("*.py")):
            branches = coverage.branch_stats(str(file))
            total += sum(exits for exits, _ in branches.values())
            taken += sum(used for _, used in branches.values())
            if missed := sorted(line for line, (exits, used) in branches.items() if used < exits):
                print(f"  {file.name}:", *missed)
        print(f"{package}: {taken} of {total} branches, {taken / total:.1%}")
        shares.append(taken / total)
    return min(shares) >= GOAL


def main() -> None:
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    parser.add_argument("--examples", type=int, default=500)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first example")
    options, coverage = parser.parse_args(), new_coverage()
    with coverage.collect():
        from impl.testing.stateful import check  # the wire codecs are derived at import

        for seed in range(options.seed, options.seed + options.examples):
            check(examples=1, seed=seed)
            gc.collect()
    sys.exit(not report(coverage))


if __name__ == "__main__":
    main()
