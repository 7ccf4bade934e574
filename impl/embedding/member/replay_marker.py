"""A file that names the log entry that a restarted member is applying.

A command that never returns, or for which the kernel kills the process, can log nothing. It does
the same after a restart, and then this file tells the operator which entry to skip.
"""

import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

log = logging.getLogger("impl.embedding.replay_marker")

FILE = "applying"
WIDTH = 20


def how_to_skip(index: int) -> str:
    """Return the advice for an entry that a member cannot apply."""
    return f"if no member gets past it, start all with skip_entries=[{index}]"


class ReplayMarker:
    """Writes the file. It is only a hint, so it is not fsynced, and errors are ignored."""

    def __init__(self, directory: Path, last_index: int) -> None:
        self.last_index = last_index
        """The end of the log at the start. Later entries are applied without a write."""
        self._path = directory / FILE
        with suppress(OSError, ValueError):
            index = int(self._path.read_bytes())
            log.warning("the last process ended in log entry %d: %s", index, how_to_skip(index))

    @contextmanager
    def applying(self, index: int) -> Iterator[None]:
        """Name an entry in the file, until the block has ended without an exception."""
        self._write(str(index))
        yield
        self._write("")

    def _write(self, text: str) -> None:
        with suppress(OSError):
            descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                os.write(descriptor, f"{text:{WIDTH}}\n".encode())
            finally:
                os.close(descriptor)
