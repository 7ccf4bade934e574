"""The file system of a simulation, in which each file operation meets the disk of its machine."""

from __future__ import annotations

import errno
import mmap
from pathlib import Path
from typing import Any

from impl.testing.simulator.filesystem import DurableFile, FileSystem
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE


class Disks(FileSystem):
    """A file system in which each machine has the faults of its own disk."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._patch(mmap, "mmap", Mapped)

    def before_operation(self, name: str, path: str) -> None:
        """Fail all file operations of a process that has ended in the middle of a callback."""
        if (machine := CURRENT_MACHINE.get()) is None:
            return
        if machine.disk.before_operation and not machine.has_crashed:
            machine.disk.before_operation(name, path)
        if machine.has_crashed:
            raise OSError(errno.EIO, "Input/output error")

    def step(self) -> None:
        machine = CURRENT_MACHINE.get()
        if machine is not None and not machine.disk.take_page():
            raise OSError(errno.ENOSPC, "No space left on device")

    def fails(self, stored: DurableFile) -> bool:
        machine = CURRENT_MACHINE.get()
        return machine is not None and machine.disk.fails(stored)


class Mapped(mmap.mmap):
    """A mapped file. Writing to it on a full disk kills the process with SIGBUS."""

    def __setitem__(self, place: Any, value: Any) -> None:
        machine = CURRENT_MACHINE.get()
        if machine is not None and not machine.disk.take_page():
            machine.abort("SIGBUS: wrote to a mapped file on a full disk")
        super().__setitem__(place, value)
