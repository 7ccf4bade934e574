"""Growable tables in memory that Python owns and the kernel reads and fills."""

from __future__ import annotations

from typing import Any

import numpy as np

from model_check.channels.kernel import ffi, lib
from model_check.core.arrays import Words, pointer


class Map:
    """A growable hash map of the kernel: non-negative words to words."""

    def __init__(self, size: int = 1 << 10, struct: Any = None, name: str = "") -> None:
        """Make an empty map; the field ``name`` of ``struct``, if given, always points to it."""
        self._struct, self._name, self._size = struct, name, size
        self.clear()

    def clear(self) -> None:
        """Remove all keys."""
        self.replace(_empty_map(self._size))

    def replace(self, words: Words) -> None:
        """Use these words as the storage."""
        self.words = words
        self.struct = ffi.cast("struct map *", pointer(words))
        """The pointer for the kernel; it changes when the map grows."""
        if self._struct is not None:
            setattr(self._struct, self._name, self.struct)

    def make_room(self, extra: int) -> None:
        """Grow the map so that it is at most half full with ``extra`` more keys."""
        size, wanted = self.struct.mask + 1, (self.struct.count + extra) * 2
        if wanted <= size:
            return
        while wanted > size:
            size *= 2
        old, struct = self.words, self.struct
        self.replace(_empty_map(size))
        lib.map_copy(struct, self.struct)
        del old  # it had to stay alive during the copy

    def items(self) -> tuple[Words, Words]:
        """Return all keys, and their values."""
        places = self.words[2:].reshape(-1, 2)
        used = places[places[:, 0] > 0]
        return used[:, 0] - 1, used[:, 1]

    def put(self, key: int, value: int) -> None:
        """Set a value."""
        if lib.map_put(self.struct, key, value):
            self.make_room(1)


def _empty_map(size: int) -> Words:
    words = np.zeros(2 + 2 * size, np.int64)
    words[0] = size - 1
    return words


class Arrays(dict[str, Words]):
    """The arrays that the fields of a struct of the kernel point to, by their names."""

    def __init__(self, struct: Any, kind: Any = np.uint32) -> None:
        """Use ``kind`` as the element type, unless an array is assigned with another."""
        super().__init__()
        self._struct, self._kind = struct, kind

    def __setitem__(self, name: str, array: Words) -> None:
        super().__setitem__(name, array)
        setattr(self._struct, name, pointer(array))

    def make_room(self, size: int, *names: str, fill: int = 0) -> None:
        """Make room for ``size`` numbers in each of these arrays, growing by at least a half."""
        for name in names:
            old = self.get(name, ())
            if len(old) < size:
                room, kind = max(size, len(old) * 3 // 2), getattr(old, "dtype", self._kind)
                new = np.full(room, fill, kind) if fill else np.zeros(room, kind)
                new[: len(old)] = old
                self[name] = new

    def put(self, name: str, first: int, numbers: list[int]) -> None:
        """Write numbers from index ``first`` on, growing the array if necessary."""
        end = first + len(numbers)
        if end >= len(self.get(name, ())):
            self.make_room(end + 1024, name)
        getattr(self._struct, name)[first:end] = numbers
