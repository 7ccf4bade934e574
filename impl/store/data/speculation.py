"""Speculative execution: the state that the store will have at the end of the leader's log.

A copy of the store applies the entries that are not yet applied, and then the commands of the next
entry. It runs the store's own code at the entries' own times, so its results are the real ones.
No client sees them before that entry commits.

The copy shares with the store each shard and session that it has not changed. The store may apply
the same entries meanwhile, since these change only what is no longer shared.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import replace
from itertools import islice
from zlib import crc32

from sortedcontainers import SortedList

from impl.store.data.cow_map import SHARDS, ShardedMap
from impl.store.data.database import EXPIRY_BYTES, Database, Record
from impl.store.data.dry_run import SessionsCopy
from impl.store.data.revisions import Timeline
from impl.store.data.store import KeyValueStore


class SpeculativeStore(KeyValueStore):
    """A copy of a store, in the middle of an entry: each ``apply`` continues that entry."""

    @classmethod
    def ahead_of(
        cls, real: KeyValueStore, unapplied: Sequence[tuple[int, Sequence[bytes]]], time_ms: int
    ) -> SpeculativeStore:
        """Copy a store, apply entries to the copy, and begin the next entry at ``time_ms``."""
        entries = [*unapplied, (time_ms, ())]
        until_ms = max(real.time_ms, *(entry_ms for entry_ms, _ in entries))
        # An entry removes a bounded number of expired keys, and names fewer keys than it has bytes.
        max_expiries = sum(
            real.limits.expired_per_batch + sum(map(len, commands)) for _, commands in entries
        )
        timeline = _TimelineCopy(real.timeline)
        databases: list[Database] = [
            _DatabaseCopy(database, timeline, until_ms, max_expiries)
            for database in real._databases
        ]
        store = cls(real.limits)
        store.close()
        store.quota = real.quota
        store._begin(timeline, databases, SessionsCopy(real.sessions))
        for entry in entries:
            store.apply(*entry)
        store.limits = replace(real.limits, expired_per_batch=0)  # only an entry's start does that
        return store

    def close(self) -> None:
        """Break the reference cycles, so that the copy is freed without a garbage collection."""
        self._all.clear()
        self._reads.clear()
        for database in self._databases:
            database.operations.clear()
            database.reads.clear()


class _TimelineCopy(Timeline):
    def __init__(self, original: Timeline) -> None:
        vars(self).update(vars(original))
        self._events = deque(original._events)
        self._newest = [*original._newest]
        self._quiet = {}


class _RecordsCopy(ShardedMap[Record]):
    """Copies each shard before it first changes it."""

    def __init__(self, original: ShardedMap[Record]) -> None:
        self._shards = [*original]
        self._count = len(original)
        self._image = None
        self._copied: set[int] = set()

    def _copy_shard_of(self, key: bytes) -> None:
        number = crc32(key) % SHARDS
        if number not in self._copied:
            self._copied.add(number)
            self._shards[number] = self._shards[number].copy()

    def put(self, key: bytes, value: Record) -> Record | None:
        self._copy_shard_of(key)
        return super().put(key, value)

    def pop(self, key: bytes) -> Record:
        self._copy_shard_of(key)
        return super().pop(key)

    def release_shards(self) -> list[object]:
        """Release nothing, since the original still uses the shards."""
        return []


class _FirstExpiries(SortedList):  # type: ignore[misc]  # the library has no types
    """The beginning of an index by expiry. The rest is only counted."""

    omitted = 0

    def discard(self, value: tuple[int, bytes]) -> None:
        if value in self:
            super().discard(value)
        else:
            self.omitted -= 1


class _DatabaseCopy(Database):
    """Can remove up to ``max_expiries`` of the original's keys that expire by ``until_ms``."""

    def __init__(
        self, original: Database, timeline: Timeline, until_ms: int, max_expiries: int
    ) -> None:
        super().__init__(original.number, timeline)
        self.records = _RecordsCopy(original.records)
        self._data_bytes = original._data_bytes
        count = min(max_expiries, original.due.bisect_left((until_ms + 1, b"")))
        self.due = due = _FirstExpiries(islice(original.due, count))
        due.omitted = len(original.due) - count

    @property
    def used_bytes(self) -> int:
        omitted = self.due.omitted if isinstance(self.due, _FirstExpiries) else 0
        return super().used_bytes + EXPIRY_BYTES * omitted
