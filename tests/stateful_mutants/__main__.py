"""Run the stateful tests on each bug. Exit with 1 unless most of the seeds find each one."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.mutants import ROOT, apply
from tests.stateful_mutants import Bug, written
from tests.stateful_mutants.generated import generated


def search(bug: Bug, seed: int, seconds: int) -> str:
    """Return a line that begins with "found" or "survived"."""
    with TemporaryDirectory() as copy:
        for package in "impl", "spec":
            shutil.copytree(ROOT / package, Path(copy, package))
        apply(bug.patches, Path(copy))
        script = shutil.copy(Path(__file__).with_name("search.py"), copy)
        command = [sys.executable, script, str(seed), str(seconds)]
        environment = os.environ | {"PYTHONPATH": copy}
        return subprocess.check_output(command, cwd=copy, env=environment, text=True).strip()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.stateful_mutants", description=__doc__)
    parser.add_argument("names", nargs="*", help="the bugs to try; by default all")
    parser.add_argument("--seeds", type=int, nargs="+", default=[7000, 8000, 9000])
    parser.add_argument("--seconds", type=int, default=60, help="CPU time for each bug and seed")
    parser.add_argument("--generate", type=int, metavar="N", help="try N mechanical mutants")
    options = parser.parse_args()
    bugs = generated(options.generate, options.seeds[0]) if options.generate else written()
    if unknown := sorted(set(options.names) - bugs.keys()):
        parser.error(f"there is no bug named {unknown[0]}")
    names, survivors = options.names or list(bugs), 0
    for name in names:
        outcomes = [search(bugs[name], seed, options.seconds) for seed in options.seeds]
        print(f"{name}: {bugs[name].title}", *outcomes, sep="\n  ", flush=True)
        survivors += 2 * sum(outcome.startswith("found") for outcome in outcomes) <= len(outcomes)
    print(f"{len(names) - survivors} of {len(names)} found")
    sys.exit(survivors > 0)


if __name__ == "__main__":
    main()
