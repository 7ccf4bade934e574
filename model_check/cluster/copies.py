"""Copies of the tables, for processes that expand states but never ask the model.

One process, the original, fills the tables, and tells the copies what is new since they were told
last. All numbers are the same in all of them, so that a key means the same state everywhere.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from model_check.engine.kernel import at, lib
from model_check.engine.memory import LINK_WORDS, MAPS, PAIRS, Memory, forget
from model_check.engine.reductions import Reductions
from model_check.engine.tables import Tables
from model_check.engine.visited import Words

REPLACED = ("local_row", "changes")
"""Arrays that change in the middle, not only at their end."""
NOT_READ = ("questions", "set_index")


@dataclass(frozen=True, slots=True)
class Shape:
    """What tables are made for."""

    processes: int
    renamings: list[tuple[int, ...]]
    reductions: Reductions


@dataclass(frozen=True, slots=True)
class Lesson:
    """What copies have to learn: arrays from a place on, pairs from a number on, and maps."""

    arrays: dict[str, tuple[int, Words]]
    pairs: dict[str, tuple[int, Words]]
    told: Words
    """A row each: the number of a map, a key, its value."""
    most: tuple[int, int]
    """Messages on one channel, and actions of one state."""
    forgotten: int
    """How often the original has forgotten what can be worked out: then it is told anew."""


class Original:
    """The tables that are filled, as the copies see them."""

    def __init__(self, tables: Tables) -> None:
        """Note from now on what copies have to be told."""
        self._tables = tables
        self._known: dict[str, int] = {}
        """How much of each array and of all pairs the copies know."""
        self._forgotten = tables.forgotten
        tables.note_told()

    def close(self) -> None:
        """There are no copies any more."""
        self._tables.forget_told()

    @property
    def shape(self) -> Shape:
        """What a copy must be made for."""
        tables = self._tables
        return Shape(len(tables.processes), tables.renamings, tables.reductions)

    def news(self) -> Lesson:
        """What is new since the last call."""
        if self._forgotten != self._tables.forgotten:
            self._tables.take_told()
            self._known, self._forgotten = self._sizes(), self._tables.forgotten
            return self.everything()
        lesson = self._lesson(self._known, self._tables.take_told())
        self._known = self._sizes()
        return lesson

    def everything(self) -> Lesson:
        """All that a new copy must know before it is told what is new.

        It may know more than the others: what they are told later does it no harm.
        """
        return self._lesson({}, self._tables.all_told())

    def _sizes(self) -> dict[str, int]:
        """How many words of each array that grows are in use, and how many pairs."""
        tables = self._tables
        struct, group = tables.struct, len(tables.renamings)
        sizes = {
            "arena": struct.arena_top,
            "sets": struct.set_count,
            "link_records": struct.link_count * LINK_WORDS,
            "rename_half": tables.pairs("halves").struct.count * group // 2,  # two in a word
            "rename_state": len(tables.states) * group,
            "least_state": len(tables.states),
            "rename_token": len(tables.tokens) * group,
            "least_token": len(tables.tokens),
            "local_row": len(tables.states),
            "changes": len(tables.states) * len(tables.processes),
        }
        return sizes | {name: tables.pairs(name).struct.count for name in PAIRS}

    def _lesson(self, known: dict[str, int], told: Words) -> Lesson:
        tables, sizes = self._tables, self._sizes()
        arrays = {}
        for name, array in tables.arrays.items():
            if name in NOT_READ or (known and name not in sizes):
                continue
            first = 0 if name in REPLACED else known.get(name, 0)
            part = array[first : sizes.get(name, len(array)) + (name == "rename_half")].copy()
            if name == "link_records":  # what a link remembers is in the memory of its process
                forget(part)
            arrays[name] = first, part
        pairs = {}
        for name in PAIRS:
            first = known.get(name, 0)
            pairs[name] = first, tables.pairs(name).keys[first : sizes[name]].copy()
        most = tables.most_messages, tables.most_actions
        return Lesson(arrays, pairs, told, most, tables.forgotten)


class Copy(Memory):
    """Tables that are only read, and learn from the original."""

    def __init__(self, shape: Shape) -> None:
        """Know nothing yet."""
        super().__init__(shape.processes, shape.renamings, shape.reductions)

    def learn(self, lesson: Lesson, workers: Sequence[Any] = ()) -> None:
        """Know what the original knows; these are all workers, and none runs."""
        if self.forgotten != lesson.forgotten:
            self._begin_anew(workers)
            self.forgotten = lesson.forgotten
        self.most_messages, self.most_actions = lesson.most
        for name, (first, words) in lesson.arrays.items():
            self.arrays.make_room(first + len(words), name)
            self.arrays[name][first : first + len(words)] = words
        for name, (first, keys) in lesson.pairs.items():
            self.pairs(name).extend(first, keys)
        for number, count in enumerate(np.bincount(lesson.told[:, 0], minlength=len(MAPS))):
            self._maps[MAPS[number]].make_room(int(count))
        lib.put_told(self.struct, at(lesson.told), len(lesson.told))
