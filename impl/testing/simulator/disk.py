"""The disk of one machine: its latency, and whether it hangs, is full or fails."""

import resource
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from random import Random

LATENCY_S = 0.001, 0.004
"""The range of the latency of one job, such as a write with its fsync."""
NO_ROOM = "No space left", "File too large", "no room", "is full"
"""How the kernel, SQLite and the product call a full disk."""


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
    tested: set[object] = field(default_factory=set)
    failed_fsyncs: int = 0
    before_operation: Callable[[str, str], None] | None = None
    """If set, it is called before each file operation, with its name and its path."""
    before_job: Callable[[str], None] | None = None
    """If set, it is called with the name of each job that begins, and may set ``stall_s``."""
    stall_s: float = 0

    def stall_of(self, job: str) -> float:
        """Return by how much a job that begins now takes longer than usual."""
        self.stall_s = 0
        if self.before_job is not None:
            self.before_job(job)
        return self.stall_s

    def while_full(self, call: Callable[[], object]) -> None:
        """Run a callback as on a full disk, with a small random number of pages left to write."""
        self.free_pages = self.random.randint(0, self.frees)
        if not self.free_pages:
            with reject_writes():
                call()
        else:
            call()

    def fill(self) -> None:
        """Leave no room even for the operation that is about to begin."""
        self.is_full, self.free_pages, self.frees = True, 0, 0

    def take_page(self) -> bool:
        """Use up one free page of the simulated disk, and return whether the write fits."""
        self.free_pages -= 1
        return not self.is_full or self.free_pages >= 0

    def fails(self, stored: object) -> bool:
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
