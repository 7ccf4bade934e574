"""The disks of all machines: what is wrong with each of them, and what it has after a power cut."""

from __future__ import annotations

import errno
import mmap
import resource
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest

from tests.support.power import Power, Stored
from tests.world.loop import HERE

TAKES_S = 0.001, 0.004
"""What is written and synchronised in one go."""


@dataclass(eq=False)
class Disk:
    """Of one machine: it outlives what runs there."""

    random: Random
    takes_s: tuple[float, float] = TAKES_S
    hangs: bool = False
    is_full: bool = False
    """Few writes find room, not even those that replace something, as where files are copied."""
    frees: int = 0
    """Then other programs free up to so many pages now and then."""
    room: int = 0
    """For so many pages there is room now."""
    on_failure: Callable[[], None] | None = None
    """If there is one, some files cannot be synchronised, and it is called then."""
    bad_share: float = 0.5
    """Of files, those on a bad part of the disk."""
    looked_at: set[Stored] = field(default_factory=set)

    def while_full(self, call: Callable[[], object]) -> None:
        """Run something on this machine."""
        self.room = self.random.randint(0, self.frees)
        if not self.room:
            with no_room():
                call()
        else:
            call()

    def has_room(self) -> bool:
        """For one more page?"""
        self.room -= 1
        return not self.is_full or self.room >= 0

    def fails(self, stored: Stored) -> bool:
        """Does the synchronisation of a file fail? Never twice: then it is written elsewhere."""
        if self.on_failure is None or stored in self.looked_at:
            return False
        self.looked_at.add(stored)
        is_bad = self.random.random() < self.bad_share
        if is_bad:
            self.on_failure()
        return is_bad


@contextmanager
def no_room() -> Iterator[None]:
    """Let the system refuse whatever this process writes to files."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


class Disks(Power):
    """Each machine meets the faults of its own disk."""

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        super().__init__(root, patch)
        patch.setattr(mmap, "mmap", Mapped)

    def step(self) -> None:
        """See ``Power``."""
        machine = HERE.get()
        if machine is not None and not machine.disk.has_room():
            raise OSError(errno.ENOSPC, "No space left on device")

    def fails(self, stored: Stored) -> bool:
        """See ``Power``."""
        machine = HERE.get()
        return machine is not None and machine.disk.fails(stored)


class Mapped(mmap.mmap):
    """A file in memory. Without room for a page that is written to, the system ends the process."""

    def __setitem__(self, place: int | slice, value: int | bytes) -> None:
        machine = HERE.get()
        if machine is not None and not machine.disk.has_room():
            machine.abort("SIGBUS: there is no room for what it has written to a mapped file")
        super().__setitem__(place, value)
