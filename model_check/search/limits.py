"""How far a search is, and what ends it early: limits and Ctrl-C."""

from __future__ import annotations

import ctypes
import gc
import resource
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import FrameType

from model_check.engine.timings import Sharing


class LimitReached(Exception):
    """The search stopped before its end; the message names the limit."""


ENDS = (LimitReached, MemoryError, KeyboardInterrupt)
"""What ends a search early."""


def ending(error: BaseException) -> tuple[str, str]:
    """The result of a search that was ended by one of these, and the reason."""
    if isinstance(error, KeyboardInterrupt):
        return "interrupted", "interrupted"
    return "stopped", "memory is exhausted" if isinstance(error, MemoryError) else str(error)


@dataclass(slots=True)
class Progress:
    """How far the search is: handed to ``report`` after every chunk."""

    depth: int = 0
    """The most state-changing steps by which a state was found, the fewest there are to it if the
    search is breadth first."""
    states: int = 0
    transitions: int = 0
    queue: int = 0
    """States of the present level that are not expanded yet."""
    seconds: float = 0.0
    doing: str = "exploring"
    seconds_left: float | None = None
    """An estimate, if there is one."""
    memory_elsewhere: int = 0
    """The most bytes that any other process of the search has."""
    sharing: Sharing | None = None
    """How other processes share the states, if any do."""
    economy: str = ""
    """What was done to keep to the limit of memory, if anything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """Where to stop before the end; ``None`` is no limit."""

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


def memory_bytes() -> int:
    """The memory that this process has; the most it ever had, where the system tells no more."""
    try:
        pages = Path("/proc/self/statm").read_text(encoding="ascii").split()[1]
    except OSError:
        return peak_memory_bytes()
    return int(pages) * resource.getpagesize()


def give_back() -> None:
    """Give memory that is free back to the system, if the C library can."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim:
        trim(0)


def peak_memory_bytes() -> int:
    """The most memory this process has ever had."""
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


class Interrupts:
    """Ctrl-C: the search stops where a checkpoint can be made, and at once the second time."""

    def __init__(self, *, at_once: bool) -> None:
        """``at_once`` stops it at once the first time as well."""
        self._at_once = at_once

    @contextmanager
    def caught(self) -> Iterator[None]:
        """Catch them, if this is the main thread: only there can they be caught."""
        if threading.current_thread() is not threading.main_thread():
            yield
            return
        former = signal.signal(signal.SIGINT, self._on_interrupt)
        try:
            yield
        finally:
            signal.signal(signal.SIGINT, former)

    def _on_interrupt(self, _signal: int, _frame: FrameType | None) -> None:
        if self._at_once:
            raise KeyboardInterrupt
        self._at_once = self.is_waiting = True

    is_waiting = False
    """Was there one that the search has not followed yet?"""


@contextmanager
def uncollected() -> Iterator[None]:
    """Look for no cycles: what a search remembers is large, lives to its end and has none."""
    collects = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collects:
            gc.enable()
