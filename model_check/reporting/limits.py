"""The progress of a check, the limits that end it early, and where its time goes."""

from __future__ import annotations

import gc
import resource
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from model_check.core.search_loop import Extension, Loop, Stopwatch
from model_check.reporting.result import Sharing

ESTIMATE_AFTER = 1 << 15
"""The time left is estimated once this many states are expanded."""


class LimitReached(Exception):
    """The search stopped before its end; the message names the limit."""


STOP_ERRORS = (LimitReached, MemoryError, KeyboardInterrupt)
"""The exceptions that end a search early."""


def ending(error: BaseException) -> tuple[str, str]:
    """Return the result and the reason of a search that one of ``STOP_ERRORS`` has ended."""
    if isinstance(error, KeyboardInterrupt):
        return "interrupted", "interrupted"
    return "stopped", "the memory limit" if isinstance(error, MemoryError) else str(error)


@dataclass(slots=True)
class Progress:
    """How far the search is; passed to ``report`` after every chunk."""

    depth: int = 0
    """The most state-changing steps by which a state was reached."""
    states: int = 0
    transitions: int = 0
    queue: int = 0
    """States that have been found but not expanded."""
    seconds: float = 0.0
    doing: str = "exploring"
    seconds_left: float | None = None
    """An estimate, if there is one."""
    memory_elsewhere: int = 0
    """The most bytes that any other process of the search uses."""
    sharing: Sharing | None = None
    """How shards share the states, if there are any."""
    economy: str = ""
    """A note on the measures taken to stay within the memory limit, such as spilling to disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The limits at which a search stops early; ``None`` is no limit."""

    states: int | None = None
    seconds: float | None = None
    memory_bytes: int | None = None

    def enforce(self, progress: Progress) -> None:
        """Raise ``LimitReached`` at a limit."""
        if self.states is not None and progress.states >= self.states:
            raise LimitReached(f"{self.states:,} states (--max-states)")
        if self.seconds is not None and progress.seconds >= self.seconds:
            raise LimitReached(f"{self.seconds:g} seconds (--max-seconds)")
        if self.memory_bytes is None:
            return
        if max(memory_bytes(), progress.memory_elsewhere) >= self.memory_bytes:
            raise LimitReached(f"{self.memory_bytes >> 20:,} MiB of memory (--max-memory)")


class Monitor(Stopwatch, Extension):
    """The clock, the limits and the progress report of one check."""

    def __init__(
        self, limits: Limits = Limits(), report: Callable[[Progress], None] = lambda _: None
    ) -> None:
        super().__init__()
        self.limits, self._report = limits, report
        self.progress, self.began = Progress(), time.monotonic()

    def before_chunk(self, search: Loop) -> None:
        """Report the progress of a search, and enforce the limits."""
        counters, progress = search.counters, self.progress
        progress.states, progress.queue = counters.states, counters.queued
        progress.depth, progress.transitions = counters.depth, counters.transitions
        progress.seconds_left = None
        if counters.by_rank and counters.expanded >= ESTIMATE_AFTER:
            # About as many queued states will be covered as are still to be found.
            progress.seconds_left = progress.seconds * counters.queued / counters.expanded
        self.announce("exploring")
        self.enforce_limits()

    def elapsed(self) -> float:
        return time.monotonic() - self.began

    def announce(self, doing: str) -> None:
        """Report the progress, with the present activity."""
        self.progress.doing, self.progress.seconds = doing, self.elapsed()
        self._report(self.progress)

    def enforce_limits(self) -> None:
        self.limits.enforce(self.progress)

    def enforce_time(self) -> None:
        """Enforce the time limit alone, in work that adds no states."""
        if self.limits.seconds is not None:
            Limits(seconds=self.limits.seconds).enforce(Progress(seconds=self.elapsed()))


def memory_bytes() -> int:
    """Return the resident memory of this process, or its peak where only that is known."""
    try:
        pages = Path("/proc/self/statm").read_text(encoding="ascii").split()[1]
    except OSError:
        return peak_memory_bytes()
    return int(pages) * resource.getpagesize()


def peak_memory_bytes() -> int:
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


@contextmanager
def gc_disabled() -> Iterator[None]:
    """Disable the cycle collector: the tables of a search are large and live to its end."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
