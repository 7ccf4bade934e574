"""Growable tables in memory that Python owns and the kernel reads and fills."""

from __future__ import annotations

from typing import Any

import numpy as np

from model_check.engine.kernel import at, ffi, lib
from model_check.engine.visited import Words


class Map:
    """A growable hash map of the kernel: non-negative words to words."""

    def __init__(self, size: int = 1 << 10, struct: Any = None, name: str = "") -> None:
        """Make an empty map; the field ``name`` of ``struct``, if given, always points to it."""
        self._struct, self._name, self._size = struct, name, size
        self.clear()

    def clear(self) -> None:
        """Be empty, as in the beginning."""
        self.replace(_empty_map(self._size))

    def replace(self, words: Words) -> None:
        """Hold these words instead."""
        self.words = words
        self.pointer = ffi.cast("struct map *", at(words))
        """Where the kernel finds it; changes when it grows."""
        if self._struct is not None:
            setattr(self._struct, self._name, self.pointer)

    def make_room(self, extra: int) -> None:
        """Grow so that ``extra`` more keys fit and still half of it is empty."""
        size, wanted = self.pointer.mask + 1, (self.pointer.count + extra) * 2
        if wanted <= size:
            return
        while wanted > size:
            size *= 2
        old, pointer = self.words, self.pointer
        self.replace(_empty_map(size))
        lib.map_copy(pointer, self.pointer)
        del old  # not before it is copied

    def items(self) -> tuple[Words, Words]:
        """All keys, and their values."""
        places = self.words[2:].reshape(-1, 2)
        used = places[places[:, 0] > 0]
        return used[:, 0] - 1, used[:, 1]

    def put(self, key: int, value: int) -> None:
        """Set a value."""
        if lib.map_put(self.pointer, key, value):
            self.make_room(1)


def _empty_map(size: int) -> Words:
    words = np.zeros(2 + 2 * size, np.int64)
    words[0] = size - 1
    return words


class Pairs:
    """A growable table of the kernel that numbers pairs of numbers."""

    def __init__(self, struct: Any, name: str) -> None:
        """Make an empty table; the field ``name`` of ``struct`` points to it."""
        self.struct = ffi.new("struct pairs *")
        self.keys = np.zeros(0, np.int64)
        self.index = np.zeros(0, np.uint32)
        setattr(struct, name, self.struct)
        self.make_room()

    @property
    def memory(self) -> int:
        """Bytes held."""
        return self.keys.nbytes + self.index.nbytes

    def make_room(self, extra: int = 0) -> None:
        """Grow if it is nearly full; the index is at most 80 percent full."""
        count = self.struct.count
        wanted = count + count // 32 + (1 << 10) + extra
        if wanted <= self.struct.capacity:
            return
        if wanted > len(self.keys):
            grown = np.zeros(wanted + wanted // 8, np.int64)
            grown[:count] = self.keys[:count]
            self.keys = grown
        size = len(self.index)
        if wanted * 5 > size * 4:
            self._index_anew(max(wanted * 5 // 4, size + size // 3) + 1)
        self._place()

    def _index_anew(self, size: int) -> None:
        self.index = np.zeros(0, np.uint32)  # the old one is freed first
        self.index = np.zeros(size, np.uint32)
        self.struct.mask = min((1 << size.bit_length()) - 1, (1 << 32) - 1)
        self._place()
        lib.index_pairs(self.struct, 0)

    def extend(self, first: int, keys: Words) -> None:
        """Have these pairs, numbered from ``first`` on; some may be there already."""
        known = self.struct.count
        self.make_room(max(first + len(keys) - known, 0))
        self.keys[first : first + len(keys)] = keys
        self.struct.count = max(known, first + len(keys))
        lib.index_pairs(self.struct, known)

    def _place(self) -> None:
        self.struct.keys, self.struct.index = at(self.keys), at(self.index)
        self.struct.size = len(self.index)
        self.struct.capacity = min(len(self.keys), len(self.index) * 4 // 5)

    def dump(self) -> list[Words]:
        """All that ``replace`` needs."""
        return [np.array([self.struct.count]), self.keys, self.index]

    def replace(self, count: Words, keys: Words, index: Words) -> None:
        """Hold this dump instead. The index of a former version is laid out otherwise."""
        self.struct.count, self.keys = int(count[0]), keys
        self._index_anew(len(index))


class Rows:
    """Rows of as many small numbers, each numbered when it is first met."""

    def __init__(self, width: int, struct: Any = None) -> None:
        """There are none yet; the kernel may add some through its ``struct numbered``."""
        self._struct = ffi.new("struct numbered *") if struct is None else struct
        self._struct.width = width
        self._rows = np.zeros((0, width), np.uint32)
        self.grow()

    def __len__(self) -> int:
        return int(self._struct.count)

    def all(self) -> Words:
        """One after the other."""
        return self._rows[: len(self)]

    def grow(self) -> None:
        """Have twice the room."""
        struct, former = self._struct, self.all()
        struct.room = max(2 * struct.room, 1 << 10)
        self._rows = np.empty((struct.room, struct.width), np.uint32)
        self._rows[: len(former)] = former
        self._index = np.zeros(2 * struct.room, np.uint32)
        struct.rows, struct.index = at(self._rows), at(self._index)
        struct.mask = len(self._index) - 1
        lib.index_rows(struct)

    def number(self, rows: Words) -> tuple[Words, Words]:
        """The number of each of these rows, and the places of those that were never met."""
        given, numbers = np.ascontiguousarray(rows, np.uint32), np.empty(len(rows) + 1, np.int64)
        numbers[0], first, end = len(self) - 1, 0, len(rows)
        while (
            first := lib.number_rows(self._struct, at(given), first, end, at(numbers[1:]))
        ) < end:
            self.grow()
        return numbers[1:], np.flatnonzero(numbers[1:] > np.maximum.accumulate(numbers[:-1]))


def distinct(rows: Words) -> tuple[Words, Words]:
    """Which of the distinct rows each row is, and the first place of each of those."""
    return Rows(rows.shape[1]).number(rows)


class Arrays(dict[str, Words]):
    """The arrays that the fields of a struct of the kernel point to, by their names."""

    def __init__(self, struct: Any, kind: Any = np.uint32) -> None:
        """They have numbers of this kind, unless one is given with another."""
        super().__init__()
        self._struct, self._kind = struct, kind

    def __setitem__(self, name: str, array: Words) -> None:
        super().__setitem__(name, array)
        setattr(self._struct, name, at(array))

    def make_room(self, size: int, *names: str, fill: int = 0) -> None:
        """Have room for so many numbers in each of these, and half as much more if they grow."""
        for name in names:
            old = self.get(name, ())
            if len(old) < size:
                room, kind = max(size, len(old) * 3 // 2), getattr(old, "dtype", self._kind)
                new = np.full(room, fill, kind) if fill else np.zeros(room, kind)
                new[: len(old)] = old
                self[name] = new

    def put(self, name: str, first: int, numbers: list[int]) -> None:
        """Write a few numbers, and make room for them."""
        end = first + len(numbers)
        if end >= len(self.get(name, ())):
            self.make_room(end + 1024, name)
        getattr(self._struct, name)[first:end] = numbers
