"""A copy-on-write map, which can be snapshotted while it changes.

It consists of many small dictionaries (shards). A snapshot (an ``Image``) visits them in order, and
a shard is copied if it changes before the snapshot reaches it. No operation therefore takes longer
than one small copy, however large the map is.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Generic, TypeVar
from zlib import crc32

SHARDS = 4096
"""About 250 keys each for a million keys. A key's shard depends only on its bytes."""

Value = TypeVar("Value")


class Image(Iterator[tuple[int, dict[bytes, Value]]]):
    """Iterates over the numbered, non-empty shards of a map as they were at one moment.

    A shard that it yields must be used before the map changes again.
    """

    def __init__(self, shards: list[dict[bytes, Value]]) -> None:
        self._shards = shards
        self._kept: dict[int, dict[bytes, Value]] = {}
        self._next = 0

    def keep(self, number: int) -> None:
        """Copy a shard that is about to change, if this point-in-time view has yet to yield it."""
        if number >= self._next and number not in self._kept:
            self._kept[number] = self._shards[number].copy()

    def keep_rest(self) -> None:
        """Keep only the shards that this view has yet to yield, as the map is being discarded."""
        rest = range(self._next, SHARDS)
        self._kept = {number: self._kept.get(number, self._shards[number]) for number in rest}
        self._shards = [{}] * SHARDS

    def __next__(self) -> tuple[int, dict[bytes, Value]]:
        while (number := self._next) < SHARDS:
            self._next += 1
            if shard := self._kept.pop(number, self._shards[number]):
                return number, shard
        raise StopIteration


class ShardedMap(Generic[Value]):
    """A sharded hash map with bytes as keys, and one copy-on-write snapshot view at a time."""

    def __init__(self) -> None:
        self._shards: list[dict[bytes, Value]] = [{}] * SHARDS
        """An empty shard is never changed, so all of them may be one object."""
        self._image: Image[Value] | None = None
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[dict[bytes, Value]]:
        """Iterate over all shards, which must not be changed."""
        return iter(self._shards)

    def get(self, key: bytes) -> Value | None:
        """Return the value of a key, if it exists."""
        return self._shards[crc32(key) % SHARDS].get(key)

    def put(self, key: bytes, value: Value) -> Value | None:
        """Set the value of a key, and return the previous one."""
        number = crc32(key) % SHARDS
        if self._image is not None:
            self._image.keep(number)
        shard = self._shards[number]
        previous = shard.get(key)
        if previous is None:
            self._count += 1
            if not shard:
                shard = self._shards[number] = {}
        shard[key] = value
        return previous

    def pop(self, key: bytes) -> Value:
        """Remove an existing key, and return its value."""
        number = crc32(key) % SHARDS
        if self._image is not None:
            self._image.keep(number)
        self._count -= 1
        return self._shards[number].pop(key)

    def shard(self, number: int) -> dict[bytes, Value]:
        """Return one shard, which must not be changed. A key never moves to another one."""
        return self._shards[number]

    def image(self) -> Image[Value]:
        """Return a copy-on-write view of the map as it is now, for writing a snapshot."""
        self._image = Image(self._shards)
        return self._image

    def release_shards(self) -> list[object]:
        """Return the shards so that they can be freed; the map must not be used again."""
        if self._image is not None:
            self._image.keep_rest()
        return [*self._shards]

    def fill(self, number: int, shard: dict[bytes, Value]) -> None:
        """Replace shard ``number`` by one that was loaded from a snapshot."""
        self._count += len(shard) - len(self._shards[number])
        self._shards[number] = shard

    def check(self) -> None:
        """Raise ``ValueError`` if a loaded shard has keys that belong to another one."""
        for number, shard in enumerate(self._shards):
            if any(crc32(key) % SHARDS != number for key in shard):
                raise ValueError(
                    f"shard {number} of the snapshot has keys that belong to another shard"
                )
