"""The memory of the visited set. It is exact and compact, and each worker owns some of its shards.

A shard is a table of eight-byte words that is at most 85 percent full and grows by a quarter, one
shard at a time: 9.4 to 11.8 bytes a state, and at no time is more than one shard held twice.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import Any

import numpy as np
import numpy.typing as npt

from model_check.engine.kernel import at, ffi, lib

Words = npt.NDArray[Any]
"""Numbers, mostly of 64 bits, or flags."""
SMALLEST = 1 << 6


class Visited:
    """The tables of all shards."""

    def __init__(self) -> None:
        """Make an empty set."""
        self.shards = ffi.new("struct shard[]", lib.SHARDS)
        self.tables: list[Words] = [np.zeros(0, np.int64)] * lib.SHARDS
        self.clear()

    @property
    def count(self) -> int:
        """How many keys it has."""
        return sum(shard.count for shard in self.shards)

    @property
    def memory(self) -> int:
        """Bytes held."""
        return sum(table.nbytes for table in self.tables)

    def keys(self, number: int) -> Words:
        """The keys in a shard."""
        keys = np.empty(self.shards[number].count, np.int64)
        lib.keys_of_shard(ffi.addressof(self.shards[number]), number, at(keys))
        return keys

    def dump(self) -> list[Words]:
        """All that ``replace`` needs."""
        return [np.array([shard.count for shard in self.shards]), *self.tables]

    def clear(self) -> None:
        """Hold nothing."""
        for number in range(lib.SHARDS):
            self._place(number, np.zeros(SMALLEST + lib.MARGIN, np.int64))
            self.shards[number].count = 0

    def replace(self, counts: Words, *tables: Words) -> None:
        """Hold this dump instead."""
        for number, table in enumerate(tables):
            self._place(number, table)
            self.shards[number].count = int(counts[number])

    def grow_shard_of(self, key: int) -> None:
        """Make the shard of this key larger."""
        number = lib.shard_of_key(key)
        old, size = self.shards[number], self.shards[number].size
        grown = ffi.new("struct shard *")
        copied = False
        while not copied:
            size += size // 4 if size >= 1 << 14 else size
            table = np.zeros(size + lib.MARGIN, np.int64)
            grown.words, grown.size = at(table), size
            copied = lib.copy_shard(ffi.addressof(old), grown)
        self._place(number, table)

    def _place(self, number: int, table: Words) -> None:
        self.tables[number] = table
        shard = self.shards[number]
        shard.words, shard.size = at(table), len(table) - lib.MARGIN


def unique(words: Words) -> Words:
    """Each of them once, ascending. ``np.unique`` loads a part of NumPy first, which takes time."""
    ordered = np.sort(words, axis=None)
    return ordered.compress(np.diff(ordered, prepend=ordered[:1] - 1) != 0)


def bytes_of(array: Words) -> memoryview:
    """The memory of an array."""
    return np.ascontiguousarray(array).view(np.uint8).data


def checksum_of(parts: Iterable[Words]) -> int:
    """A checksum over arrays of words."""
    checksum = 0
    for part in parts:
        checksum = zlib.crc32(bytes_of(part), checksum)
    return checksum
