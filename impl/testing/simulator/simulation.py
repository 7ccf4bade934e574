"""Set up one simulation in this process, and restore the process afterwards."""

import asyncio
import gc
import io
import logging
import random
import warnings
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest.mock import patch
from uuid import UUID

from impl.testing.simulator.filesystem import Disks
from impl.testing.simulator.network import NetworkLoop

MEMORY = Path("/dev/shm")
"""Where the nodes' files are kept, if this directory exists."""


def with_room_for_calls[F: Callable[..., object]](function: F) -> F:
    """Make a function begin a stack chunk that is large enough for all that it calls.

    CPython keeps frames in chunks of 16 KiB, and may map and unmap one at each call that crosses
    their boundary (gh-142183). pytest's frames nearly fill the first, which can halve the speed of
    a simulation. A frame of 128 KiB gets a chunk of twice that size.
    """
    function.__code__ = function.__code__.replace(co_stacksize=1 << 14)
    return function


class Simulation(NamedTuple):
    """The virtual time, network and disks of one run."""

    loop: NetworkLoop
    disks: Disks

    @with_room_for_calls
    def run[T](self, work: Awaitable[T], timeout_s: float = 900) -> T:
        """Advance virtual time until ``work`` is done, and return its result.

        Raises ``AssertionError`` if a node has failed in a way that no fault explains, or has
        violated a property, and ``TimeoutError`` after ``timeout_s`` virtual seconds.
        """
        try:
            return self.loop.run_until_complete(asyncio.wait_for(work, timeout_s))
        finally:
            self.loop.raise_errors()  # they are the likely cause of any other exception


@contextmanager
def open_simulation(seed: int) -> Iterator[Simulation]:
    """Take over the process until the block ends; see ``impl.testing.simulate``."""
    with ExitStack() as stack:
        stack.enter_context(warnings.catch_warnings())
        warnings.simplefilter("ignore", ResourceWarning)  # crashed processes close no files
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)  # for RANDOMKEY, and the backoff of impl.client
        stack.enter_context(patch("impl.locks.uuid4", lambda: UUID(int=random.getrandbits(128))))
        directory = stack.enter_context(TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None))
        disks = stack.enter_context(closing(Disks(Path(directory).resolve())))
        stack.enter_context(_deferred_collection(disks.root))
        loop = NetworkLoop(random.Random(seed))
        logger = logging.getLogger("impl")
        stack.enter_context(patch("impl.locks.monotonic", loop.time))
        stack.enter_context(patch.multiple(logger, handlers=[loop.log], propagate=False))
        stack.callback(logger.setLevel, logger.level)
        logger.setLevel(logging.INFO)
        stack.callback(loop.close)
        # Closing drops the tasks that crashed processes had not begun, with their arguments.
        stack.callback(warnings.filterwarnings, "ignore", "coroutine .* was never awaited")
        yield Simulation(loop, disks)


@contextmanager
def _deferred_collection(root: Path) -> Iterator[None]:
    """Collect garbage only at the end, since finalizers must not run at arbitrary moments."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        # All objects of the simulation are still in the youngest generation.
        for file in [each for each in gc.get_objects(0) if type(each) is io.FileIO]:
            if not file.closed and _path_of(file).is_relative_to(root):
                file.close()  # the caller may still refer to a process that has left it open
        gc.collect(0)
        if was_enabled:
            gc.enable()


def _path_of(file: io.FileIO) -> Path:
    """Return where an open file is, even if it is a temporary one without a name."""
    return Path(f"/proc/self/fd/{file.fileno()}").resolve()
