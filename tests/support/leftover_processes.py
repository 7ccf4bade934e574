"""Find the processes that tests have started and not ended. It needs the ``/proc`` of Linux."""

import os
import signal
import subprocess
import sys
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
    If this process dies within the block, as at a time limit, a guard kills what it has started.
    """
    mark = f"STARTED_BY_TESTS_{os.getpid()}_{time.monotonic_ns()}"
    command = [sys.executable, "-IS", __file__, str(os.getpid()), mark]
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as guard:
        earlier = dict(_started(mark))
        os.environ[mark] = "1"
        try:
            yield
        finally:
            del os.environ[mark]
            guard.kill()
    deadline = time.monotonic() + GRACE_S
    while (left := dict(_started(mark)).items() - earlier.items()) and time.monotonic() < deadline:
        time.sleep(0.05)
    for pid, _ in left:
        _kill(pid)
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


def _guard(parent: int, mark: str) -> None:
    """Wait until the parent dies, and then kill all that it has started."""
    while os.getppid() == parent:
        time.sleep(0.05)
    while left := {*dict(_started(mark)), *_forks()}:
        for pid in left:
            _kill(pid)


def _forks() -> Iterator[int]:
    """Yield the forks of the guard's parent. They show no mark, but hold the guard's stdin open."""
    pipe = os.readlink("/proc/self/fd/0")
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if int(folder.name) != os.getpid() and pipe in map(os.readlink, folder.glob("fd/*")):
                yield int(folder.name)


def _kill(pid: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)


def _read(file: Path) -> str:
    return os.fsdecode(file.read_bytes())


if __name__ == "__main__":
    _guard(int(sys.argv[1]), sys.argv[2])
