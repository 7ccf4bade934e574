"""One shard: it owns a part of the visited set, and expands states with a copy of the tables."""

from __future__ import annotations

import pickle
import time
import zlib
from dataclasses import dataclass
from typing import Any

import numpy as np

from model_check.cluster.copies import Copy, Shape
from model_check.engine.kernel import at, lib, library
from model_check.engine.visited import Words
from model_check.engine.workers import Worker
from model_check.search.limits import give_back, memory_bytes, peak_memory_bytes

VERSION = library.rpartition("-")[2]
"""Of the compiled search; that of all machines must be the same."""
REMEMBERED = 1 << 18
"""So many of the states that it has sent a process remembers, so as not to send them again."""


@dataclass(frozen=True, slots=True)
class Expanded:
    """What a shard says of the states that it has expanded, apart from where steps lead."""

    records: Words
    """Successors without a key: the original must number something new first."""
    missed: Words
    """Steps that the tables do not know."""
    steps: int
    moves: int
    fired: Words
    crossings: int
    """How many steps led to states of others."""
    sent: int
    """How many states it sends to them: most of them once."""
    seconds: float


@dataclass(frozen=True, slots=True)
class Visits:
    """What was new among the states that belong to a shard."""

    news: Words
    """Each with the step that led there."""
    fresh: Words
    """[kind] -> how many of them steps of this kind led to."""
    states: int
    """How many it has visited."""
    memory: int
    """Bytes of its part of the visited set."""
    held: int
    """The memory that its process has."""
    peak: int
    """The most memory that its process ever had."""
    seconds: float


class Shard:
    """Number ``me`` of so many ``shards``."""

    def __init__(self, me: int, shards: int, shape: Shape) -> None:
        """Know nothing yet, and have visited nothing."""
        self._me, self._shards = me, shards
        self._tables = Copy(shape)
        channels, links = len(self._tables.channels), self._tables.links
        self._worker = Worker(shape.processes, channels, links)
        self._numbers = np.zeros(0, np.int64)
        self._post = Post(shards, me)
        self._turn = -1

    def version(self) -> str:
        """Of the compiled search."""
        return VERSION

    def learn(self, lesson: bytes) -> None:
        """Know what the original knows."""
        former = self._tables.forgotten
        self._tables.learn(unpacked(lesson), [self._worker.struct])
        if self._tables.forgotten != former:
            give_back()

    def restore(self, keys: Words) -> None:
        """Have visited these states."""
        self._worker.visit(
            self._tables, [np.column_stack([keys, np.zeros_like(keys)])], self._me, self._shards
        )
        self._worker.arrays["fresh"][:] = 0

    def forget_visited(self) -> None:
        """Have visited nothing."""
        self._tables.visited.clear()
        give_back()

    def visited(self) -> list[Words]:
        """The whole visited set, in which the parts of other shards are empty."""
        return self._tables.visited.dump()

    def expand(
        self, lesson: bytes, keys: Words, first: int, which: int, turn: int
    ) -> tuple[bytes | Words, ...]:
        """Expand states, the first of which has the position ``first`` in its chunk.

        Returns ``Expanded``, packed, and for each shard what was found that belongs to it. Who asks
        again in the same ``turn`` has lost that.
        """
        began = time.monotonic()
        tables, worker, span = self._tables, self._worker, (0, len(keys))
        self.learn(lesson)
        if len(self._numbers) < len(keys) * tables.links:
            self._numbers = np.zeros(len(keys) * tables.links, np.int64)
        tables.forget_much([worker.struct])
        worker.prepare(tables, self._numbers, keys, span, which)
        worker.read(tables, keys, span, which)
        found, missed, records = worker.take_all(tables)
        for positions in found[:, 1], records[:, -1]:
            positions += first << lib.KIND_BITS
        missed[:, 0] += first  # the lower half of its first word is the position
        struct, fired = worker.struct, worker.arrays["fired"]
        if turn == self._turn:
            self._post.forget()
        self._turn = turn
        crossings = self._post.crossings
        parts = self._post.divide(found)
        expanded = Expanded(
            records, missed, struct.steps, struct.moves, fired.copy(),
            self._post.crossings - crossings, sum(map(len, parts)) - len(parts[self._me]),
            time.monotonic() - began,
        )  # fmt: skip
        struct.steps = struct.moves = 0
        fired[:] = 0
        return packed(expanded), *parts

    def visit(self, *found: Words) -> Visits:
        """Visit those states found that belong to this shard."""
        began = time.monotonic()
        news = self._worker.visit(self._tables, found, self._me, self._shards)
        fresh = self._worker.arrays["fresh"]
        visits = Visits(
            news, fresh.copy(), self._tables.visited.count, self._tables.visited.memory,
            memory_bytes(), peak_memory_bytes(), time.monotonic() - began,
        )  # fmt: skip
        fresh[:] = 0
        return visits


def packed(value: Any) -> bytes:
    """A value with arrays of words in about a quarter of the bytes: most words are small."""
    return zlib.compress(pickle.dumps(value, pickle.HIGHEST_PROTOCOL), level=1)


def unpacked(content: bytes) -> Any:
    return pickle.loads(zlib.decompress(content))


class Post:
    """Sorts what one process finds by the shards to which it belongs."""

    def __init__(self, shards: int, me: int = lib.MISS) -> None:
        """Nothing was sent yet. ``me`` is the number of the process, if it is a shard."""
        self._shards, self._me = shards, me
        self._sent = np.zeros(REMEMBERED, np.int64)
        self.crossings = 0
        """How often a step led to a state of another process."""

    def divide(self, found: Words) -> list[Words]:
        """What is to be sent to each shard, in the order in which it was found.

        Most of what was sent before is left out. Whoever may not have got that must ``forget``.
        """
        keys, numbers = found[:, 0], np.arange(len(found))
        owners, first = np.empty_like(numbers), np.empty(REMEMBERED, np.int64)
        lib.find_owners(at(found), len(found), self._shards, at(owners))
        self.crossings += int(np.count_nonzero(owners != self._me))
        places = keys & (REMEMBERED - 1)
        first[places[::-1]] = numbers[::-1]
        is_known = (self._sent[places] == keys + 1) | (
            (keys[first[places]] == keys) & (first[places] < numbers)
        )
        self._sent[places] = keys + 1
        new = np.flatnonzero(~is_known)
        ends = np.cumsum(np.bincount(owners[new], minlength=self._shards))
        return np.split(found[new[np.argsort(owners[new], kind="stable")]], ends[:-1])

    def forget(self) -> None:
        """Send again what was sent before."""
        self._sent[:] = 0
