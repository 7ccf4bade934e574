"""Find the processes that tests have started and not ended. It needs the ``/proc`` of Linux."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

GRACE_S = 10.0
"""The time that a process has to notice that its parent has gone."""
OWNED_BY_PYTHON = "multiprocessing.resource_tracker", "multiprocessing.forkserver"
"""Helpers that the standard library starts once, and that end with this process."""


@contextmanager
def no_process_is_left() -> Iterator[None]:
    """Fail if a process that the block starts outlives it, and kill that process.

    A program is recognised by a variable that it inherits, even after it has lost its parent.
    """
    mark = f"STARTED_BY_TESTS_{os.getpid()}_{time.monotonic_ns()}"
    earlier = dict(_started(mark))
    os.environ[mark] = "1"
    try:
        yield
    finally:
        del os.environ[mark]
    deadline = time.monotonic() + GRACE_S
    while (left := dict(_started(mark)).items() - earlier.items()) and time.monotonic() < deadline:
        time.sleep(0.05)
    for pid, _ in left:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    assert not left, "tests have left processes:\n" + "\n".join(what for _, what in left)


def _started(mark: str) -> Iterator[tuple[int, str]]:
    """Yield each running process that is a child or has the mark, with its test and command."""
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to another user
            state, parent, *_ = _read(folder / "stat").rpartition(")")[2].split()
            variables = _read(folder / "environ").split("\0")
            if state == "Z" or not (int(parent) == os.getpid() or f"{mark}=1" in variables):
                continue
            command = _read(folder / "cmdline").replace("\0", " ")
            if not any(helper in command for helper in OWNED_BY_PYTHON):
                test = [each for each in variables if each.startswith("PYTEST_CURRENT_TEST=")]
                yield int(folder.name), " ".join([*test, command])


def _read(file: Path) -> str:
    return os.fsdecode(file.read_bytes())
