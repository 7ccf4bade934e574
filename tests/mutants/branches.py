"""List the ``except`` clauses and the branches that the random stateful tests never run.

Exits with 1 if an example fails, or a part of the core has less than 90 % of its branches.
"""

from __future__ import annotations

import argparse
import ast
import gc
import sys
import traceback
from importlib.util import find_spec
from pathlib import Path

from coverage import Coverage

PACKAGES = "impl.consensus", "impl.embedding"
CORE = tuple(f"impl.consensus.{part}" for part in ("node", "storage", "membership", "transport"))
MACHINES = "store", "library"
EXCLUDED = [r"(case _:\s+)?assert_never\(", "if TYPE_CHECKING:"]
GOAL = 0.9


def folder_of(package: str) -> Path:
    top, *rest = package.split(".")  # finding a subpackage would import its parents
    return Path(find_spec(top).origin).parent.joinpath(*rest)


def new_coverage(data_file: str | None) -> Coverage:
    folders = [str(folder_of(package)) for package in PACKAGES]
    coverage = Coverage(data_file, branch=True, source=folders, config_file=False)
    coverage.set_option("report:exclude_lines", EXCLUDED)
    if data_file:
        coverage.load()
    return coverage


def handlers(coverage: Coverage, file: Path) -> dict[int, bool]:
    """Return whether each ``except`` clause of a file has run, by its line."""
    _, statements, _, missing, _ = coverage.analysis2(str(file))
    executed = set(statements) - set(missing)
    return {
        node.lineno: any(statement.lineno in executed for statement in node.body)
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ExceptHandler)
    }


def print_missed(coverage: Coverage, package: str) -> None:
    for file in sorted(folder_of(package).rglob("*.py")):
        name = file.relative_to(folder_of("impl"))
        branches = coverage.branch_stats(str(file))
        if missed := sorted(line for line, (exits, used) in branches.items() if used < exits):
            print(f"{name}: branches", *missed)
        if missed := sorted(line for line, ran in handlers(coverage, file).items() if not ran):
            print(f"{name}: except", *missed)


def print_shares(coverage: Coverage, package: str) -> float:
    """Print how much of a package has run, and return the share of its branches."""
    files = list(folder_of(package).rglob("*.py"))
    branches = [counts for file in files for counts in coverage.branch_stats(str(file)).values()]
    total, taken = map(sum, zip(*branches, strict=True))
    clauses = [ran for file in files for ran in handlers(coverage, file).values()]
    print(
        f"{package}: {taken} of {total} branches, {taken / total:.1%}; "
        f"{sum(clauses)} of {len(clauses)} except clauses, {sum(clauses) / len(clauses):.1%}"
    )
    return taken / total


def failures(name: str, seeds: range) -> int:
    """Run the examples of a machine, print each failure, and return their number."""
    # These are imported while measuring, since that derives the wire codecs.
    from hypothesis import Phase, settings

    from impl.testing.running.runner import run
    from impl.testing.stateful import StoreMachine
    from tests.mutants.until_failure import library_machine

    machine = StoreMachine if name == "store" else library_machine()
    unshrunk = settings(machine.TestCase.settings, phases=[Phase.generate])
    failed = 0
    for seed in seeds:
        try:
            run(machine, examples=1, seed=seed, settings=unshrunk)
        except Exception:
            print(f"the {name} fails with seed {seed}:\n{traceback.format_exc()}", flush=True)
            failed += 1
        gc.collect()
    return failed


def main() -> None:
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    parser.add_argument("--examples", type=int, default=400, help="of each machine")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first example")
    parser.add_argument("--machines", nargs="+", choices=MACHINES, default=MACHINES)
    parser.add_argument("--data", metavar="FILE", help="add to the measurements in this file")
    options = parser.parse_args()
    seeds = range(options.seed, options.seed + options.examples)
    coverage = new_coverage(options.data)
    with coverage.collect():
        failed = sum(failures(name, seeds) for name in options.machines)
    coverage.save()
    for package in PACKAGES:
        print_missed(coverage, package)
    shares = {package: print_shares(coverage, package) for package in (*PACKAGES, *CORE)}
    sys.exit(failed > 0 or min(shares[package] for package in CORE) < GOAL)


if __name__ == "__main__":
    main()
