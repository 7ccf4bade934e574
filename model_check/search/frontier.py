"""The frontier: new states wait here until their level begins.

The levels of a breadth-first search are the *depths* of its states, the least numbers of
state-changing steps that lead to them. A search that has found nothing wrong nearby may go on by
*ranks*, which say how far the processes have got. All states with the same process states are then
in one level, whatever their depth, so that most of them are dominated by others of it and dropped.
"""

from __future__ import annotations

from itertools import takewhile
from typing import Any

import numpy as np

from model_check.engine.expansion import Expansion
from model_check.engine.memory import LOW
from model_check.engine.timings import Timings
from model_check.engine.visited import Words
from model_check.search.domination import Maximal
from model_check.search.levels import Levels


class Frontier:
    """The states that are not expanded yet: those of the present level, and those that wait."""

    def __init__(
        self, levels: Levels, expansion: Expansion, timings: Timings, *, drops_dominated: bool
    ) -> None:
        """Record each level in ``levels`` when it begins."""
        self.by_rank = False
        """Are the levels ranks, not depths?"""
        self.level = 0
        """The present one."""
        self.first = 0
        """The first state of the present level that is not expanded yet."""
        self.depths: Words = np.zeros(0, np.int64)
        """[state of the present level] -> its depth."""
        self.dominated = 0
        """How many states were dropped."""
        self._levels = levels
        self._expansion = expansion
        self._tables = expansion.tables
        self._timings = timings
        self._drops_dominated = drops_dominated
        self._begun = 0
        """The first generation of the present level."""
        self._waiting: dict[int, list[Words]] = {}
        """[level] -> new states of it, each with its depth, and above it the kind of step there."""
        self.may_forget = True
        """Are all states that were visited on disk when their level has begun?"""
        self._forgets = False
        """Were some forgotten? Then a new state may have been visited before."""
        self._nearby = 0
        """How many keys were recorded before levels were ranks."""
        self._on_disk = Levels.temporary()
        """States of the next depth that wait there."""
        self._maximal: tuple[int, Maximal] | None = None
        """The level begun last, and those of its states that no other dominates."""

    # --- The present level ----------------------------------------------------------------------

    def states(self) -> Words:
        """All states of the present level, in the order in which they are expanded."""
        return self._levels.keys_of(self._levels.generations[self._begun :])

    @property
    def size(self) -> int:
        """How many states the present level has so far."""
        return sum(generation.count for generation in self._levels.generations[self._begun :])

    @property
    def expanded(self) -> int:
        """How many states were expanded so far, in all levels."""
        return self._levels.count - self.size + self.first

    def add_quiet(self, keys: Words) -> None:
        """Add states to the present level, to which steps lead that change no process."""
        self._levels.record(self.level, keys, by_moves=False)
        self.depths = np.broadcast_to(np.int64(self.level), self.size)

    # --- Those that wait ------------------------------------------------------------------------

    def put_off(self, found: Words) -> None:
        """Let new states, each with its depth and the kind of step there, wait for their level."""
        levels = found[:, 1] & LOW
        if self.by_rank:
            states = self._expansion.vectors(found[:, 0])[:, : len(self._tables.processes)]
            levels = self._tables.ranks()[states].sum(axis=1)
        order = np.argsort(levels, kind="stable")
        distinct, starts = np.unique(levels[order], return_index=True)
        for level, part in zip(distinct.tolist(), np.split(found[order], starts[1:]), strict=False):
            self._waiting.setdefault(level, []).append(part)

    def go_on_by_rank(self) -> None:
        """Let levels be ranks from now on."""
        self.by_rank, self._nearby = True, self._levels.size
        waiting = [found for level in self._waiting.values() for found in level]
        self._waiting = {}
        for found in waiting:
            self.put_off(found)

    def begin_level(self) -> None:
        """Let the lowest level that waits be the present one; it is empty if nothing waits."""
        self._begun, self.first = len(self._levels.generations), 0
        while self._waiting and self._begun == len(self._levels.generations):
            self.level = min(self._waiting)
            found = self.unmet(self.level, self._waiting.pop(self.level))
            if self.by_rank:
                found = found[np.argsort(found[:, 0])]
                keys, depths = found[:, 0].copy(), found[:, 1] & LOW
            else:
                there = self._on_disk.keys_of(self._on_disk.generations)
                self._on_disk.restore([], [], 0)
                keys = np.sort(np.concatenate([found[:, 0], there]))
                depths = np.broadcast_to(np.int64(self.level), len(keys))
            del found
            if self._drops_dominated:
                with self._timings.spending("dropping dominated states"):
                    is_maximal = self._is_maximal(keys)
                    if not is_maximal.all():
                        self._levels.drop(self.level, keys[~is_maximal])
                    keys, depths = keys[is_maximal], depths[is_maximal]
            if len(keys):
                self._levels.record(self.level, keys, by_moves=True)
                self.depths = depths

    def _is_maximal(self, found: Words) -> Words:
        """Which of the new states of a level are dominated by no other state of it?"""
        workers = self._expansion.workers
        if self._maximal is None or self._maximal[0] != self.level:
            self._maximal = self.level, Maximal(self._tables.struct, self._expansion.each)
            latest = reversed(self._levels.generations)
            if not self.by_rank:  # then none of this level comes before one of another
                latest = takewhile(lambda generation: generation.level == self.level, latest)
            there = [g for g in latest if g.level == self.level][::-1]
            if there:
                self._maximal[1].add(self._levels.keys_of(there), [workers[0].struct])
        used = [worker.struct for worker in self._expansion.workers_for(len(found))]
        is_maximal = self._maximal[1].add(found, used)
        self.dominated += len(found) - int(is_maximal.sum())
        return is_maximal

    # --- With little memory ---------------------------------------------------------------------

    def forget_visited(self) -> None:
        """Forget which states were visited, and from now on compare new ones with those on disk.

        There they wait as well, if all are equally deep.
        """
        self._expansion.forget_visited()
        self._forgets = True
        for level, parts in self._waiting.items():
            found = self.unmet(level, parts)
            if not self.by_rank and len(found):
                self._on_disk.record(level, found[:, 0].copy(), by_moves=True)
                found = found[:0].copy()
            self._waiting[level] = [found]

    def unmet(self, level: int, parts: list[Words]) -> Words:
        """Those states found for a level that were not visited before, as they are put off."""
        found = np.concatenate(parts)
        if not self._forgets:
            return found
        found = found[np.argsort(found[:, 0], kind="stable")]
        keys = found[:, 0]
        was_met = self._levels.have(keys, level if self.by_rank else None, self._nearby)
        was_met |= self._on_disk.have(keys, None, 0)
        was_met[1:] |= keys[1:] == keys[:-1]
        self._expansion.take_back(found[was_met, 1] >> 32)
        new: Words = found[~was_met]
        return new

    # --- Checkpoints ----------------------------------------------------------------------------

    def dump(self) -> tuple[dict[str, Any], list[Words]]:
        """The numbers and the arrays that ``restore`` needs."""
        waiting = {level: np.concatenate(found) for level, found in self._waiting.items()}
        for level in waiting if self._on_disk.count else ():
            keys = self._on_disk.keys_of(self._on_disk.generations)
            there = np.column_stack([keys, np.full(len(keys), level)])
            waiting[level] = np.concatenate([there, waiting[level]])
        numbers = {
            "by_rank": self.by_rank,
            "level": self.level,
            "waiting": list(waiting),
            "begun": self._begun,
            "first": self.first,
            "dominated": self.dominated,
            "forgets": self._forgets,
            "nearby": self._nearby,
        }
        return numbers, [self.depths, *(found.reshape(-1) for found in waiting.values())]

    def restore(self, numbers: dict[str, Any], arrays: list[Words]) -> None:
        """Go back to a dump; takes its arrays from the front of ``arrays``."""
        self.depths = arrays.pop(0)
        self._waiting = {level: [arrays.pop(0).reshape(-1, 2)] for level in numbers["waiting"]}
        self.by_rank, self.level = numbers["by_rank"], numbers["level"]
        self._begun, self.first = numbers["begun"], numbers["first"]
        self.dominated = numbers["dominated"]
        self.may_forget = "forgets" in numbers  # older checkpoints lack dominated states
        self._forgets, self._nearby = numbers.get("forgets", False), numbers.get("nearby", 0)
