"""The keys of all states that a search met, level by level, in a file, each level in their order.

Nothing else is stored per state: counterexamples are rebuilt from this file backwards. A search
that may not use much memory forgets which states it has visited, and compares each new level with
this file.
"""

from __future__ import annotations

import os
import tempfile
import weakref
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from io import FileIO

import numpy as np

from model_check.engine.visited import Words, bytes_of
from model_check.search.limits import LimitReached

KEYS_AT_ONCE = 1 << 17
"""Keys that are compared at once."""


@dataclass(frozen=True, slots=True)
class Generation:
    """States of one level that were found together, and where their keys are in the file."""

    level: int
    """Their depth, or their rank."""
    first: int
    count: int
    by_moves: bool
    """Found by state-changing steps from the level before, or by quiet steps from its own."""


class Levels:
    """All generations of one search."""

    def __init__(self, file: FileIO, place: str) -> None:
        """Keep the keys in ``file``, which is in ``place``."""
        self.generations: list[Generation] = []
        self.dropped: list[Generation] = []
        """States that others dominate: they are not expanded."""
        self.count = 0
        """How many states there are in ``generations``."""
        self.checksum = 0
        """Of all keys in the file."""
        self._file = file
        self._place = place

    @classmethod
    def temporary(cls) -> Levels:
        """Keep the keys in a file that goes when this does."""
        file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115  # lives as long as this
        levels = cls(file, f"{tempfile.gettempdir()} (TMPDIR)")
        weakref.finalize(levels, file.close)
        return levels

    @property
    def size(self) -> int:
        """How many keys are in the file."""
        lasts = self.generations[-1:] + self.dropped[-1:]
        return max((g.first + g.count for g in lasts), default=0)

    def sizes(self) -> list[int]:
        """How many states each level has, in a breadth-first search."""
        sizes = [0] * (self.generations[-1].level + 1 if self.generations else 0)
        for generation in self.generations:
            sizes[generation.level] += generation.count
        return sizes

    def record(self, level: int, keys: Words, *, by_moves: bool) -> None:
        """Append a generation; raises ``LimitReached`` if the disk is full."""
        self.generations.append(self._write(level, keys, by_moves=by_moves))
        self.count += len(keys)

    def drop(self, level: int, keys: Words) -> None:
        """Append states that others dominate."""
        self.dropped.append(self._write(level, keys, by_moves=True))

    def _write(self, level: int, keys: Words, *, by_moves: bool) -> Generation:
        first = self.size
        try:
            write_words(self._file, first, keys)
        except OSError as error:
            message = f"what there is room for in {self._place}: {error.strerror}"
            raise LimitReached(message) from error
        self.checksum = zlib.crc32(keys.tobytes(), self.checksum)
        return Generation(level, first, len(keys), by_moves)

    def restore(
        self, generations: list[Generation], dropped: list[Generation], checksum: int
    ) -> None:
        """Go back to when these were all; the file still has their keys."""
        self.generations, self.dropped, self.checksum = generations, dropped, checksum
        self.count = sum(generation.count for generation in generations)

    def have(self, keys: Words, level: int | None, nearby: int) -> Words:
        """Which of these ascending keys are in the file?

        Only in a ``level``, if one is given, and among the first ``nearby`` keys.
        """
        found = np.zeros(len(keys), bool)
        for generation in self.generations + self.dropped:
            if level in (None, generation.level) or generation.first < nearby:
                for first in range(0, generation.count, KEYS_AT_ONCE):
                    count = min(KEYS_AT_ONCE, generation.count - first)
                    block = read_words(self._file, generation.first + first, count)
                    begin, end = np.searchsorted(keys, [block[0], block[-1] + 1])
                    found[begin:end] |= are_in(keys[begin:end], block)
        return found

    def keys(self, generation: Generation) -> Words:
        """The keys of a generation, ascending."""
        return read_words(self._file, generation.first, generation.count)

    def at(self, place: int) -> tuple[Generation, int]:
        """The generation of the state at a place among all, and its position there."""
        for generation in self.generations:
            if place < generation.count:
                return generation, place
            place -= generation.count
        raise IndexError(place)

    def parts(self, first: int, size: int) -> Iterator[Words]:
        """The keys of all states from a place on, in parts of at most this size."""
        count, left = len(self.generations), self.count
        while left > first:
            count -= 1
            left -= self.generations[count].count
        keys = self.keys_of(self.generations[count:])[first - left :]
        return (keys[begin : begin + size] for begin in range(0, len(keys), size))

    def keys_of(self, generations: list[Generation]) -> Words:
        """The keys of several generations, one after the other."""
        return np.concatenate([*map(self.keys, generations), np.zeros(0, np.int64)])


def are_in(some: Words, others: Words) -> Words:
    """Which of some ascending keys are among others? The fewer ones are looked up in the rest."""
    found = np.zeros(len(some), bool)
    if len(some) < len(others):
        found = others[np.searchsorted(others[:-1], some)] == some
    elif len(some):
        places = np.searchsorted(some[:-1], others)
        found[places[some[places] == others]] = True
    return found


def write_words(file: FileIO, first: int, words: Words) -> None:
    """Write words to a file, the first one as its word number ``first``."""
    left, place = bytes_of(words), 8 * first
    while left:
        written = os.pwrite(file.fileno(), left, place)
        left, place = left[written:], place + written


def read_words(file: FileIO, first: int, count: int) -> Words:
    """Read ``count`` words of a file, from number ``first`` on."""
    words = np.empty(count, np.int64)
    left, place = bytes_of(words), 8 * first
    while left:
        read = os.preadv(file.fileno(), [left], place)
        if not read:
            raise EOFError("the file of levels was cut off")
        left, place = left[read:], place + read
    return words
