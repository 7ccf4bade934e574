"""Keeping a search within a limit of memory.

When little is left, it forgets what it can work out again, and which states it has visited: these
are on disk, and each new level is compared with them when it begins. Only time is lost.
"""

from __future__ import annotations

from model_check.engine.expansion import CHUNK, Expansion
from model_check.search.frontier import Frontier
from model_check.search.limits import give_back, memory_bytes

LITTLE = 4
"""This part of the limit, or less, is left when something must be forgotten."""
WORTH_FORGETTING = 16
"""What takes less than this part of the limit is kept while there is room."""


class Economy:
    """What one search has forgotten."""

    def __init__(self, limit: int | None, expansion: Expansion, frontier: Frontier) -> None:
        """Nothing yet; without a ``limit`` it never does."""
        self._limit = limit or 0
        self._expansion = expansion
        self._frontier = frontier
        self._kept = 0
        """Bytes that could not be forgotten, last time."""
        self._steps = self._states = 0
        """How often what steps do was forgotten, and which states were visited."""

    def keep(self) -> None:
        """Forget what takes most if little memory is left, all if none is. No worker may run."""
        if not self._limit or self._left() > self._limit // LITTLE:
            return
        give_back()  # what is free already may be enough
        if self._left() > self._limit // LITTLE:
            return
        is_full = self._left() <= 0
        steps = self._expansion.tables.worked_out - self._kept
        states = self._expansion.visited_memory if self._frontier.may_forget else 0
        if max(steps, states) < self._limit // WORTH_FORGETTING and not is_full:
            return
        if steps > states or is_full:
            self.forget_steps()
        if steps <= states or is_full:
            self.forget_states()
        give_back()
        if self._expansion.held_elsewhere < self._limit:
            self._expansion.held_elsewhere = 0  # not known before they are asked again

    def _left(self) -> int:
        """Bytes that are left for the process that has most."""
        return self._limit - max(memory_bytes(), self._expansion.held_elsewhere)

    def forget_steps(self) -> None:
        """Forget what steps do."""
        self._expansion.forget_worked_out()
        self._kept = self._expansion.tables.worked_out
        self._steps += 1

    def forget_states(self) -> None:
        """Forget which states were visited, if they are on disk."""
        if self._frontier.may_forget:
            self._frontier.forget_visited()
            self._states += 1

    @property
    def chunk(self) -> int:
        """How many states to expand at once."""
        return CHUNK // 8 if self._steps else CHUNK

    def __str__(self) -> str:
        """In one line, for people; empty if nothing was forgotten."""
        if not self._steps + self._states:
            return ""
        done = ["forgot what steps do"] * bool(self._steps)
        done += ["looked up on disk which states were visited"] * bool(self._states)
        return f"to keep to {self._limit >> 20:,} MiB: {', '.join(done)}"
