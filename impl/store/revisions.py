"""What happens to a store, in order: the time in the log, revisions, and events.

Every command that changes something has a *revision*, one more than the last one. The last changes
are kept as events, so that a watcher can go on where it was, on any node.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice, takewhile
from typing import TypeAlias

import msgspec

from impl.machine import Failure, Result

MAX_EVENTS = 10_000
"""How many of the last changes are kept, about."""
HISTORY_BYTES = 16 << 20
"""How many bytes they have at most, about, unless the settings say otherwise."""
MAX_CHANGES = 1000
"""How many events one query returns at most."""
FORMAT = 1
"""Of the snapshots of a state that only the first operations have made."""
ALL = 1 << 62
"""As the number in a position: behind all events of the revision."""
MAX_QUIET, MAX_QUIET_BYTES = 10_000, 1024
"""For how many watched prefixes it is known how long nothing has changed, and how long they are."""


class Event(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A change: ``value`` is None when the key was removed."""

    revision: int
    number: int
    """Which one of those of its revision, from 0 on."""
    key: bytes
    value: bytes | None
    database: int = 0


Position: TypeAlias = tuple[int, int]
"""(revision, number) of an event."""
Prefix: TypeAlias = tuple[int, bytes]
"""The number of a database, and the beginning of keys in it."""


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
        """Return whether a key with this prefix changes; the first call decodes the piece."""
        at = bisect_left(keys := self._sorted_keys, prefix)
        return at < len(keys) and keys[at][0] == prefix[0] and keys[at][1].startswith(prefix[1])


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Event]).decode


class Timeline:
    """See the module."""

    def __init__(self, history_bytes: int) -> None:
        self.history_bytes = history_bytes
        """How many bytes of the last changes are kept, about."""
        self.time_ms = 0
        """As the log tells it."""
        self.clock_ms = 0.0
        """The time in the cluster when a query is answered."""
        self.revision = 0
        """Of the last change."""
        self.version = FORMAT
        """That of the latest operation that was carried out, if it came later than the first."""
        self.number = 0
        """Of the next event within its revision: 0 lets a new one begin."""
        self._quiet: dict[tuple[int, bytes, Position], Position] = {}
        """By database, prefix and position: until where no such key has changed since."""
        self.forget((0, 0))

    @property
    def now_ms(self) -> int:
        """The time now; it is never before that of the log."""
        return int(max(self.clock_ms, self.time_ms))

    def forget(self, position: Position) -> None:
        """No event is kept, up to the one at this position."""
        self.dropped = position
        """Of the last event that is not kept any more."""
        self._events: deque[_Piece] = deque()
        self._event_count = self._event_bytes = 0
        self._newest: list[Event] = []
        """Those after the pieces."""
        self._newest_bytes = 0

    def note(self, database: int, key: bytes, value: bytes | None) -> int:
        """Keep a change; its revision."""
        number, newest = self.number, self._newest
        revision = self.revision if number else self.revision + 1
        size = self._newest_bytes + len(key) + len(value or b"")
        newest.append(Event(revision, number, key, value, database))
        self.revision, self.number, self._newest_bytes = revision, number + 1, size
        if 100 * len(newest) >= MAX_EVENTS or 100 * size >= self.history_bytes:
            self._put_away_newest()
        return revision

    def _put_away_newest(self) -> None:
        """Many events become one object, and no more of them are kept than there is room for."""
        if not self._newest:
            return
        last, data = self._newest[-1], _encode(self._newest)
        self._events.append(_Piece((last.revision, last.number), len(self._newest), data))
        self._event_count += len(self._newest)
        self._event_bytes += len(data)
        self._newest, self._newest_bytes = [], 0
        while self._event_count > MAX_EVENTS or self._event_bytes > self.history_bytes:
            dropped = self._events.popleft()
            self.dropped = dropped.last
            self._event_count -= dropped.events
            self._event_bytes -= len(dropped.data)

    def pieces(self) -> list[bytes]:
        """All events that are kept, for a snapshot."""
        return [*(piece.data for piece in self._events), _encode(self._newest)]

    def add(self, piece: bytes) -> None:
        """Keep later events out of a snapshot too."""
        self._put_away_newest()
        self._newest = _decode(piece)
        self._newest_bytes = sum(len(e.key) + len(e.value or b"") for e in self._newest)

    def events_after(
        self, position: Position, prefix: Prefix | None = None
    ) -> Iterator[Event] | None:
        """Return the later changes in order, lazily; ``None`` if some are no longer kept."""
        if position < self.dropped:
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
        """The first changes after ``position`` of keys of a database that begin with ``prefix``.

        [the position from which to go on, the changes, each [revision, number, key, value]].
        ``None`` stands for now, revision 0 for the oldest change that is kept. The failure TRIMMED,
        if some of the changes are not kept any more.
        """
        if position is None:
            return [[self.revision, ALL], []]
        position = (position[0], position[1])
        since = self._quiet.get((database, prefix, position), position)
        events = self.events_after(since if position[0] else self.dropped, (database, prefix))
        if events is None:
            oldest = "-".join(map(str, self.dropped))
            text = f"only changes after {oldest} are kept: read the keys again, then go on from now"
            return Failure("TRIMMED", text)
        found = list(islice(events, min(count, MAX_CHANGES)))
        if not found:
            self.was_quiet(database, prefix, position, self.revision)
        end = (found[-1].revision, found[-1].number) if found else position
        return [list(end), [[e.revision, e.number, e.key, e.value] for e in found]]

    def was_quiet(self, database: int, prefix: bytes, since: Position, until: int) -> None:
        """No key with this prefix has changed after ``since``, up to the revision ``until``.

        So whoever asks from there again misses nothing, however many other keys have changed. This
        is no part of the state: it only saves clients the failure TRIMMED.
        """
        if len(prefix) <= MAX_QUIET_BYTES:
            self._quiet.pop((database, prefix, since), None)
            self._quiet[database, prefix, since] = until, ALL
            if len(self._quiet) > MAX_QUIET:
                del self._quiet[next(iter(self._quiet))]
