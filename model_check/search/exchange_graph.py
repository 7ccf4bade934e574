"""Where exchanges lead from each tuple of process states, found as far as it is needed."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any

import numpy as np

from model_check.engine.kernel import at, lib
from model_check.engine.maps import Map
from model_check.engine.tables import Tables
from model_check.engine.visited import Words
from model_check.search.trace import CheckerFault

TUPLES_AT_ONCE = 1 << 14
"""Tuples that are expanded at once."""


class ExchangeGraph:
    """The tuples that were expanded, and the tuples that one exchange leads to from each."""

    def __init__(self, tables: Tables, struct: Any, tuples: int, look: Callable[[], None]) -> None:
        """``struct`` is a ``struct exchanges``, which knows all ``tuples``.

        ``look`` is called from time to time.
        """
        self._look = look
        self._tables = tables
        self._struct = struct
        self._size = tuples
        self._talks = Map(1 << 16, struct, "talks")
        self.forget()

    def forget(self) -> None:
        """Begin again, with no tuple expanded."""
        self._order: list[Words] = []
        self._targets: list[Words] = []
        self._counts: list[Words] = []
        self._expanded = np.zeros(self._size, bool)

    def expand_around(self, tuples: Words, length: int) -> bool:
        """Expand all that is less than ``length`` exchanges away; was any of it new?"""
        order, starts, targets = self._edges()
        near = np.zeros(self._size, bool)
        near[tuples] = True
        for _ in range(length - 1):
            sources = np.repeat(order, np.diff(starts))
            near[targets[near[sources]]] = True
        fresh = np.flatnonzero(near & ~self._expanded)
        for first in range(0, len(fresh), TUPLES_AT_ONCE):
            self._look()
            self._expand(fresh[first : first + TUPLES_AT_ONCE])
        return len(fresh) > 0

    def _expand(self, tuples: Words) -> None:
        """Find where exchanges lead from these tuples."""
        counts = np.zeros(len(tuples), np.int64)
        processes = len(self._tables.processes)
        room = max(1 << 16, 8 * (1 + processes**2 * lib.MOST_ACTIONS))
        first = 0
        while first < len(tuples):
            begun = first
            out = np.empty(room, np.int64)
            self._talks.make_room(room)
            first = lib.expand_tuples(
                self._tables.struct, self._struct, at(tuples), first, len(tuples),
                at(counts), at(out), room,
            )  # fmt: skip
            self._targets.append(out[: counts[begun:first].sum()].copy())
            self._tables.answer()
            if self._struct.stray:
                raise CheckerFault("an exchange leads to process states that were never visited")
        self._order.append(tuples)
        self._counts.append(counts)
        self._expanded[tuples] = True

    def _edges(self) -> tuple[Words, Words, Words]:
        """The tuples expanded, where the targets of each begin, and all targets."""
        if not self._order:
            none = np.zeros(0, np.int64)
            return none, np.zeros(1, np.int64), none
        self._order = [np.concatenate(self._order)]
        self._counts = [np.concatenate(self._counts)]
        self._targets = [np.concatenate(self._targets)]
        starts = np.concatenate([[0], np.cumsum(self._counts[0])])
        return self._order[0], starts, self._targets[0]

    def best_within(self, length: int, reached: Words) -> Words:
        """[tuple] -> the best mark that ``length`` exchanges can reach, from those ``reached``."""
        order, starts, targets = self._edges()
        best = reached.copy()
        for _ in range(length):
            best[order] = np.maximum.reduceat(best[targets], starts[:-1])
        return best

    def spread(self, best: Words, number: int) -> None:
        """Give the mark of a tuple to all that lead there and have a lower one. Expand no more."""
        sources, starts = self._backwards
        raised = [number]
        while raised:
            target = raised.pop()
            before = sources[starts[target] : starts[target + 1]]
            lower = before[best[before] < best[target]]
            best[lower] = best[target]
            raised += lower.tolist()

    @cached_property
    def _backwards(self) -> tuple[Words, Words]:
        """The sources of all edges, by their targets; and where those of each target begin."""
        order, starts, targets = self._edges()
        by_target = np.argsort(targets)
        begins = np.searchsorted(targets[by_target], np.arange(self._size + 1))
        return np.repeat(order, np.diff(starts))[by_target], begins
