"""Run the stateful tests on each bug. Exit with 1 unless most of the seeds find each one."""

import argparse
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from math import inf
from pathlib import Path
from statistics import median

from benchmarks.common import ROOT, replace_between
from tests.mutants import FOUND_AT_RANDOM, Mutant, find, names, patched_copy
from tests.mutants.generated import generated

EXAMPLES = 25
"""The budget of a search. With a time instead, the result would depend on the machine."""
PAGE = ROOT / "docs/testing/stateful.md"


def search(
    bug: Mutant, seed: int, seconds: float, examples: int = EXAMPLES, machine: str = ""
) -> str:
    """Return a line that begins with "found" or "survived"."""
    is_in_library = any(patch.file.startswith("impl/embedding/") for patch in bug.patches)
    with patched_copy(bug.patches, ("impl", "spec", "checked_raft", "examples", "tests")) as root:
        script = shutil.copy(Path(__file__).with_name("until_failure.py"), root)
        command = [
            sys.executable,
            script,
            machine or ("library" if is_in_library else "store"),
            str(seed),
            str(examples),
            str(seconds),
        ]
        environment = os.environ | {"PYTHONPATH": str(root)}
        return subprocess.check_output(command, cwd=root, env=environment, text=True).strip()


def score(outcomes: list[str], examples: int) -> str:
    """Summarise the lines of the searches."""
    times = [float(line.split()[2]) for line in outcomes if line.startswith("found")]
    return (
        f"{len(times)} of {len(outcomes)} searches found their bug within {examples} examples, and "
        f"{sum(time <= 100 for time in times)} within 100 CPU seconds. "
        f"The median was {median(times or [inf]):.0f} seconds."
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    parser.add_argument("names", nargs="*", help="the bugs to try; by default all")
    parser.add_argument("--seeds", type=int, nargs="+", default=[7000])
    parser.add_argument("--examples", type=int, default=EXAMPLES, help="for each bug and seed")
    parser.add_argument("--seconds", type=float, default=inf, help="also limit their CPU time")
    parser.add_argument("--write", action="store_true", help=f"record the score in {PAGE.name}")
    parser.add_argument("--generate", type=int, metavar="N", help="try N mechanical mutants")
    parser.add_argument("--one-node", action="store_true", help="run only those machines")
    parser.add_argument("--workers", type=int, default=os.cpu_count())
    options = parser.parse_args()
    if options.generate:
        bugs = generated(options.generate, options.seeds[0])
    else:
        bugs = {name: find(name) for name in options.names or names(FOUND_AT_RANDOM)}

    def outcomes_of(bug: Mutant) -> list[str]:
        limits = options.seconds, options.examples, "one node" * options.one_node
        return [search(bug, seed, *limits) for seed in options.seeds]

    found, every = 0, []
    with ThreadPoolExecutor(options.workers) as pool:
        unpatched = pool.submit(outcomes_of, Mutant(title="no bug", patches=()))
        for name, outcomes in zip(bugs, pool.map(outcomes_of, bugs.values()), strict=True):
            print(f"{name}: {bugs[name].title}", *outcomes, sep="\n  ", flush=True)
            every += outcomes
            found += 2 * sum(outcome.startswith("found") for outcome in outcomes) > len(outcomes)
    if false_alarms := [line for line in unpatched.result() if line.startswith("found")]:
        sys.exit(f"these seeds fail without any bug, so they show nothing: {false_alarms}")
    print(text := score(every, options.examples))
    if options.write:
        replace_between("<!-- begin: score -->", "<!-- end: score -->", text, PAGE)
    print(f"{found} of {len(bugs)} found")
    sys.exit(found < len(bugs))


if __name__ == "__main__":
    main()
