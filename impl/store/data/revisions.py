"""The history of a store: the log's time, revisions, and events.

Every command that changes something gets the next *revision*. Recent changes are kept as events, so
that a watcher can resume from its position on any node.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice, takewhile

import msgspec

from impl.machine import Failure, Result
from impl.store.data.limits import StoreLimits

MAX_EVENTS = 10_000
"""The approximate number of recent changes that are kept."""
MAX_CHANGES = 1000
"""How many events one query returns at most."""
FORMAT = 1
"""The snapshot format of a state that only operations of the first version have changed."""
ALL = 1 << 62
"""The number in a position that follows all events of its revision."""
MAX_QUIET_BYTES = 1024
"""The longest prefix for which quiet periods are remembered."""


class Event(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A change: ``value`` is None when the key was removed."""

    revision: int
    number: int
    """Its position within the revision, from 0."""
    key: bytes
    value: bytes | None
    database: int = 0


type Position = tuple[int, int]
"""(revision, number) of an event."""
type Prefix = tuple[int, bytes]
"""A database number and a key prefix."""


@dataclass
class _Piece:
    """Consecutive events, encoded as in a snapshot, since most are never read."""

    last: Position
    events: int
    data: bytes

    @cached_property
    def _sorted_keys(self) -> list[Prefix]:
        return sorted({(event.database, event.key) for event in _decode(self.data)})

    def has(self, prefix: Prefix) -> bool:
        """Return whether these events change a key with this prefix; decode them once."""
        at = bisect_left(keys := self._sorted_keys, prefix)
        return at < len(keys) and keys[at][0] == prefix[0] and keys[at][1].startswith(prefix[1])


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Event]).decode


class Timeline:
    """The time, the revision and the recent changes, shared by all databases."""

    def __init__(self, limits: StoreLimits) -> None:
        self.limits = limits
        self.time_ms = 0
        """The log's time."""
        self.skew_ms = 0
        """How far the log's time is ahead of the Unix times that clients give and see."""
        self.clock_ms = 0.0
        """The cluster time of the current query."""
        self.revision = 0
        """The revision of the last change."""
        self.is_flushing = False
        """Whether the batch that is being applied has flushed a database."""
        self.version = FORMAT
        """The newest version of any applied operation, or else ``FORMAT``."""
        self.number = 0
        """The number of the next event within its revision; 0 begins a new revision."""
        self._quiet: dict[tuple[int, bytes, Position], Position] = {}
        """For a database, prefix and position: up to where no such key has changed."""
        self.saved_at_ms = 0
        """When the state was saved, if it was restored and has applied nothing since; else 0."""
        self._skipped: tuple[int, Position] | None = None
        """The revision before ``skip``, and the position after it. This is not replicated state."""
        self.forget((0, 0))

    def copy(self) -> Timeline:
        """Return an independent copy."""
        copy = object.__new__(Timeline)
        vars(copy).update(vars(self))
        copy._events, copy._newest, copy._quiet = self._events.copy(), self._newest.copy(), {}
        return copy

    @property
    def now_ms(self) -> int:
        """The present time, which is never before the log's."""
        return int(max(self.clock_ms, self.time_ms))

    def deadline(self, kind: str, milliseconds: int) -> int:
        """Convert a duration (kind "in") or a Unix time ("at") to the log's time."""
        if kind == "in":
            return self.time_ms + milliseconds
        return milliseconds + self.skew_ms if kind == "at" else milliseconds

    def forget(self, position: Position) -> None:
        """Drop the whole history of changes that watchers read, up to the last at ``position``."""
        self.dropped = position
        """The position of the last event that was dropped."""
        self._events: deque[_Piece] = deque()
        self._event_count = self._event_bytes = 0
        self._newest: list[Event] = []
        """The events that are in no piece yet."""
        self._newest_bytes = 0

    def skip(self, count: int) -> None:
        """Never use the next revisions. A watcher at one of them gets TRIMMED."""
        before = self.revision
        self.revision += count
        self.forget((self.revision, 0))
        self._skipped = before, self.dropped

    def note(self, database: int, key: bytes, value: bytes | None) -> int:
        """Record a change, and return its revision."""
        number, newest = self.number, self._newest
        revision = self.revision if number else self.revision + 1
        size = self._newest_bytes + len(key) + len(value or b"")
        newest.append(Event(revision, number, key, value, database))
        self.revision, self.number, self._newest_bytes = revision, number + 1, size
        if 100 * len(newest) >= MAX_EVENTS or 100 * size >= self.limits.history_bytes:
            self._encode_newest()
        return revision

    def _encode_newest(self) -> None:
        """Encode the newest change events as one block, and drop old blocks beyond the limits."""
        if not self._newest:
            return
        last, data = self._newest[-1], _encode(self._newest)
        self._events.append(_Piece((last.revision, last.number), len(self._newest), data))
        self._event_count += len(self._newest)
        self._event_bytes += len(data)
        self._newest, self._newest_bytes = [], 0
        while self._event_count > MAX_EVENTS or self._event_bytes > self.limits.history_bytes:
            dropped = self._events.popleft()
            self.dropped = dropped.last
            self._event_count -= dropped.events
            self._event_bytes -= len(dropped.data)

    def pieces(self) -> list[bytes]:
        """Return all kept events, encoded for a snapshot."""
        return [*(piece.data for piece in self._events), _encode(self._newest)]

    def add(self, piece: bytes) -> None:
        """Append events from a snapshot."""
        self._encode_newest()
        self._newest = _decode(piece)
        self._newest_bytes = sum(len(e.key) + len(e.value or b"") for e in self._newest)

    def events_after(
        self, position: Position, prefix: Prefix | None = None
    ) -> Iterator[Event] | None:
        """Return the later changes in order, lazily; ``None`` if some are no longer kept."""
        if position < self.dropped and (position[0], self.dropped) != self._skipped:
            return None
        later = [*takewhile(lambda piece: piece.last > position, reversed(self._events))]
        pieces = (_decode(p.data) for p in reversed(later) if prefix is None or p.has(prefix))
        return (
            e
            for e in chain(chain.from_iterable(pieces), self._newest)
            if (prefix is None or (e.key.startswith(prefix[1]) and e.database == prefix[0]))
            and (e.revision, e.number) > position
        )

    def changes(
        self, database: int, prefix: bytes, position: Position | None, count: int
    ) -> Result:
        """Return the first changes after ``position`` of the keys with a prefix.

        The result is ``[position to resume from, [[revision, number, key, value], ...]]``, or the
        failure TRIMMED if changes were dropped. ``None`` means now, and revision 0 the oldest
        change that is kept.
        """
        if position is None:
            return [[self.revision, ALL], []]
        position = (position[0], position[1])
        if position[0] > self.revision:  # of another cluster, such as an earlier restore
            text = f"the last change is {self.revision}: read the keys again, then resume from $"
            return Failure("TRIMMED", text)
        since = self._quiet.get((database, prefix, position), position)
        events = self.events_after(since if position[0] else self.dropped, (database, prefix))
        if events is None:
            oldest = "-".join(map(str, self.dropped))
            text = f"only changes after {oldest} are kept: read the keys again, then resume from $"
            return Failure("TRIMMED", text)
        matching = list(islice(events, min(count, MAX_CHANGES)))
        if not matching:
            self.was_quiet(database, prefix, position, self.revision)
        end = (matching[-1].revision, matching[-1].number) if matching else position
        return [list(end), [[e.revision, e.number, e.key, e.value] for e in matching]]

    def was_quiet(self, database: int, prefix: bytes, since: Position, until: int) -> None:
        """Remember that no key with a prefix changed after ``since`` up to revision ``until``.

        A watcher that resumes from there misses nothing, however many other keys have changed. This
        is not replicated state: it only spares clients the error TRIMMED, for dropped changes.
        """
        if len(prefix) <= MAX_QUIET_BYTES:
            self._quiet.pop((database, prefix, since), None)
            self._quiet[database, prefix, since] = until, ALL
            if len(self._quiet) > self.limits.quiet_prefixes:
                del self._quiet[next(iter(self._quiet))]
