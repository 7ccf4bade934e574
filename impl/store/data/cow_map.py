"""A copy-on-write map, whose copies are cheap and independent of each other.

It consists of many small dictionaries (shards). A map and its copies share these, and each copies a
shard before it first changes it. No operation therefore takes longer than one small copy, however
large the map is.
"""

from collections.abc import Iterator
from weakref import WeakSet
from zlib import crc32


class ShardedMap[Value]:
    """A sharded hash map with bytes as keys. A key's shard depends only on its bytes."""

    def __init__(self, shards: int, original: ShardedMap[Value] | None = None) -> None:
        """Create an empty map of so many shards, or a copy of ``original``."""
        self.shards = shards
        self._shards: list[dict[bytes, Value]] = (
            [{}] * shards if original is None else original._shards
        )
        self._owns_list = original is None
        """Whether ``_shards`` may be changed in place. It is shared until the first change."""
        self._count: int = 0 if original is None else len(original)
        self._is_copy = original is not None
        self._own: set[int] = set()
        """The numbers of the shards that may be changed in place."""
        self._family: WeakSet[object] = WeakSet() if original is None else original._family
        """The maps that may share shards, as long as they exist."""
        self._family.add(self)
        if original is not None:
            original._own.clear()
            original._owns_list = False

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[dict[bytes, Value]]:
        """Iterate over all shards, which must not be changed."""
        return iter(self._shards)

    def get(self, key: bytes) -> Value | None:
        """Return the value of a key, if it exists."""
        return self._shards[crc32(key) % self.shards].get(key)

    def put(self, key: bytes, value: Value) -> Value | None:
        """Set the value of a key, and return the previous one."""
        number = crc32(key) % self.shards
        shard = self._shards[number] if number in self._own else self._take(number)
        previous = shard.get(key)
        if previous is None:
            self._count += 1
        shard[key] = value
        return previous

    def pop(self, key: bytes) -> Value:
        """Remove an existing key, and return its value."""
        number = crc32(key) % self.shards
        self._count -= 1
        return (self._shards[number] if number in self._own else self._take(number)).pop(key)

    def _take(self, number: int) -> dict[bytes, Value]:
        """Return a shard that is not shared. All empty shards begin as one object."""
        if len(self._family) > 1 or not self._shards[number]:
            self.fill(number, self._shards[number].copy())
        self._own.add(number)
        return self._shards[number]

    def shard(self, number: int) -> dict[bytes, Value]:
        """Return one shard, which must not be changed. A key never moves to another one."""
        return self._shards[number]

    def image(self) -> Iterator[tuple[int, dict[bytes, Value]]]:
        """Iterate over the numbered, non-empty shards as they are now, releasing each in turn."""
        copy = ShardedMap(self.shards, self)
        return ((at, copy.fill(at, {})) for at in range(self.shards) if copy.shard(at))

    def release_shards(self) -> list[object]:
        """Return the shards to be freed: none for a copy, while another map still uses them."""
        return [] if self._is_copy and len(self._family) > 1 else [*self._shards]

    def fill(self, number: int, shard: dict[bytes, Value]) -> dict[bytes, Value]:
        """Replace shard ``number``, as by one from a snapshot, and return the previous one."""
        if not self._owns_list:
            self._shards, self._owns_list = [*self._shards], True
        previous, self._shards[number] = self._shards[number], shard
        self._count += len(shard) - len(previous)
        return previous

    def check(self) -> None:
        """Raise ``ValueError`` if a loaded shard has keys that belong to another one."""
        for number, shard in enumerate(self._shards):
            if any(crc32(key) % self.shards != number for key in shard):
                raise ValueError(
                    f"shard {number} of the snapshot has keys that belong to another shard"
                )
