"""The disks of all machines: their latency, and whether they hang, are full or fail."""

from __future__ import annotations

import errno
import mmap
import resource
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

from impl.testing.filesystem import DurableFile, FileSystem
from impl.testing.virtual_time_loop import CURRENT_MACHINE

LATENCY_S = 0.001, 0.004
"""The range of the latency of one job, such as a write with its fsync."""


@dataclass(eq=False)
class Disk:
    """The disk of one node. It outlives the node's processes."""

    random: Random
    takes_s: tuple[float, float] = LATENCY_S
    hangs: bool = False
    is_full: bool = False
    """Even overwrites fail then, as on a copy-on-write file system."""
    frees: int = 0
    """While it is full, other programs free up to this many pages now and then."""
    free_pages: int = 0
    """How many pages are free now."""
    on_failure: Callable[[], None] | None = None
    """If set, fsync fails for some files, and this is called each time."""
    bad_share: float = 0.5
    """The share of files that lie on a bad part of the disk."""
    tested: set[DurableFile] = field(default_factory=set)
    failed_fsyncs: int = 0
    crash: Callable[[str], bool] | None = None
    """If set, it gets the path of each file operation, and says if the process ends before it."""

    def while_full(self, call: Callable[[], object]) -> None:
        """Run a callback as on a full disk, with a small random number of pages left to write."""
        self.free_pages = self.random.randint(0, self.frees)
        if not self.free_pages:
            with reject_writes():
                call()
        else:
            call()

    def take_page(self) -> bool:
        """Use up one free page of the simulated disk, and return whether the write fits."""
        self.free_pages -= 1
        return not self.is_full or self.free_pages >= 0

    def fails(self, stored: DurableFile) -> bool:
        """Return whether to fail this fsync. Like a remapped sector, a file fails only once."""
        if self.on_failure is None or stored in self.tested:
            return False
        self.tested.add(stored)
        is_bad = self.random.random() < self.bad_share
        if is_bad:
            self.failed_fsyncs += 1
            self.on_failure()
        return is_bad


@contextmanager
def reject_writes() -> Iterator[None]:
    """Make the kernel refuse all that this process writes to files."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


class Disks(FileSystem):
    """A file system in which each machine has the faults of its own disk."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._patch(mmap, "mmap", Mapped)

    def before_operation(self, path: str) -> None:
        """Fail all file operations of a process that has ended in the middle of a callback."""
        if (machine := CURRENT_MACHINE.get()) is None:
            return
        if machine.disk.crash and machine.disk.crash(path.removeprefix(str(self.root))):
            machine.has_crashed = machine.is_dead = True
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
