"""Mutation testing of the checker and the store: each mutant names the test that kills it.

Each mutant is a TOML file in this directory:

* ``title``: the injected bug;
* ``noticed_by``: the pytest ID of the test that must fail;
* any number of ``[[patch]]``: in ``file``, ``new`` replaces ``old``, which must occur exactly once.

``python -m tests.mutants`` runs all of them, or those named as arguments. The mutants of
the specification are in ``model_check/raft/mutants``.
"""

from __future__ import annotations

import functools
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import msgspec

ROOT = Path(__file__).parent.parent.parent
FILES = Path(__file__).parent
NOT_COPIED = shutil.ignore_patterns(".git", ".venv", ".hypothesis", ".*_cache", "__pycache__")
TIMEOUT_S = 600


class Patch(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Replace ``old``, which occurs exactly once in the file, by ``new``."""

    file: str
    old: str
    new: str


class Mutant(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One mutant, as its file describes it."""

    title: str
    noticed_by: str
    patches: tuple[Patch, ...] = msgspec.field(name="patch")


def names() -> list[str]:
    """Return the names of all mutants, sorted."""
    return sorted(path.stem for path in FILES.glob("*.toml"))


def find(name: str) -> Mutant:
    """Load the mutant with this name."""
    return msgspec.toml.decode((FILES / f"{name}.toml").read_bytes(), type=Mutant)


def apply(patches: tuple[Patch, ...], root: Path) -> None:
    """Patch the files below ``root``."""
    for patch in patches:
        source = (root / patch.file).read_text(encoding="utf-8")
        if (times := source.count(patch.old)) != 1:
            raise ValueError(f"old must occur once in {patch.file}, not {times} times: {patch.old}")
        (root / patch.file).write_text(source.replace(patch.old, patch.new), encoding="utf-8")


@functools.cache
def outcome(test: str, patches: tuple[Patch, ...] = ()) -> tuple[int, str]:
    """Run a test in a patched copy of the tree; return pytest's exit code and summary line."""
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder, "copy")
        shutil.copytree(ROOT, root, ignore=NOT_COPIED)
        apply(patches, root)
        # Without PYTHONPATH, tests that change directory would import the installed package.
        environment = {**os.environ, "PYTHONPATH": str(root), "COLUMNS": "200"}
        if any(
            patch.file.endswith(".c") for patch in patches
        ):  # build first: a compile error kills nothing
            build = [
                sys.executable,
                "-c",
                "import model_check.liveness.check_unreduced",
            ]
            subprocess.run(build, cwd=root, env=environment, check=True)
        command = [sys.executable, "-m", "pytest", "-m", "", "-rfE", "--tb=no", test]
        try:
            done = subprocess.run(
                command,
                cwd=root,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=TIMEOUT_S,
            )
        except subprocess.TimeoutExpired:
            return -1, f"it took longer than {TIMEOUT_S} s"
    lines = [line.strip("= ") for line in done.stdout.splitlines()]
    summary = [line for line in lines if line.startswith(("FAILED", "ERROR"))]
    return done.returncode, (summary or lines)[-1]


def run_mutant(name: str) -> tuple[bool, str]:
    """Return whether its test passes without the mutant and fails with it, and a report line."""
    mutant = find(name)
    code, summary = outcome(mutant.noticed_by)
    if code:
        return False, f"{name}: the test fails without the mutant: {summary}"
    code, summary = outcome(mutant.noticed_by, mutant.patches)
    killed = code == 1 and summary.startswith("FAILED")
    return killed, f"{name}: {'killed' if killed else 'SURVIVED'}: {mutant.title}: {summary}"
