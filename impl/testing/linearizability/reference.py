"""The reference model: what a request may return and change on a single, unreplicated store.

A single command runs on a scratch store, so a new one needs nothing here; ``tests/impl`` compares
those with Redis. What the manual promises of transactions, scripts and limits is written here.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Any, NamedTuple

from impl.machine import Failure, Result
from impl.store.data.database import KEY_BYTES, Database, Record
from impl.store.data.store import KeyValueStore
from impl.store.redis.commands.data import COMMANDS, Refused
from impl.store.server.limits import ServerLimits
from impl.testing.linearizability.requests import DATABASES, Error, Request, Words, name_of

Place = tuple[int, bytes]
"""A database and a key."""
Change = dict[Place, Record | None]
SEE_EXPIRED_KEYS = b"DBSIZE", b"REVISION"
"""These count an expired key until it is removed, or count its removal."""


@dataclass(frozen=True, slots=True, eq=False)
class Version:
    """The store after a committed command, or after an entry has advanced its time."""

    records: Mapping[Place, Record]
    index: int
    time_ms: int
    skew_ms: int
    revision: int
    used_bytes: int

    def live(self, place: Place, time_ms: int = 0) -> Record | None:
        """Return the record of a key, unless it has expired by this version's time or a later."""
        record = self.records.get(place)
        return None if record and 0 < record.expires_at <= max(self.time_ms, time_ms) else record


class Outcome(NamedTuple):
    """One way in which a request may end."""

    reply: object
    change: Change


@dataclass(frozen=True, eq=False)
class _Any:
    """Stands for each reply that passes a test."""

    passes: Callable[[object], bool]

    def __eq__(self, reply: object) -> bool:
        return self.passes(reply)


class _TooLong(Exception):
    """A command would make a value longer than ``max-value``."""


class Reference:
    """Runs requests on any version of the store."""

    def __init__(self, limits: ServerLimits) -> None:
        self._quota, self._max_value = limits.store.quota or inf, limits.clients.value
        self._store = KeyValueStore(replace(limits.store, quota=0))
        self._loaded: Mapping[Place, Record] = {}
        self._touched: set[Place] = set()
        self._largest_bytes = 0

    def outcomes(
        self, request: Request, database: int, version: Version, time_ms: int = 0
    ) -> Iterator[Outcome]:
        """Yield the possible outcomes of a request on a version, at its time or a later one."""
        if request.ending in ("discard", "mistake"):
            yield Outcome(b"OK" if request.ending == "discard" else Error("EXECABORT"), {})
            return
        # The reference must not rely on the store's way of hiding the keys that have expired.
        records = version.records
        if not any(words[0] in SEE_EXPIRED_KEYS for words in request.commands):
            records = {at: record for at in records if (record := version.live(at, time_ms))}
        self._load(records, version, time_ms)
        replies: list[object] = []
        meets_limit = request.ending == "limit"
        for words in request.commands:
            if words[0] == b"SELECT":
                database = int(words[1])
            try:
                replies.append(self._run(database, words))
            except (Refused, _TooLong) as error:
                replies.append(Error("ERR"))
                meets_limit |= request.kind == "script" and isinstance(error, _TooLong)
        if request.kind == "script":
            replies = [_through_lua(reply) for reply in replies]
        after = {at: self._store.database(at[0]).records.get(at[1]) for at in self._touched}
        growth = sum(size_of(at, after[at]) - size_of(at, version.records.get(at)) for at in after)
        change = {at: record for at, record in after.items() if record != version.live(at, time_ms)}

        free_bytes = self._quota - version.used_bytes
        may_be_accepted = growth <= 0 or max(0, growth - self._largest_bytes) <= free_bytes
        if growth > max(0, free_bytes):
            yield Outcome(Error("OOM"), {})
        if meets_limit:
            yield Outcome(Error("ERR"), {})
        elif may_be_accepted and request.ending == "error":
            yield Outcome(Error("ERR"), change)
        elif may_be_accepted:
            yield Outcome(replies[0] if request.kind == "command" else replies, change)

    def _load(self, records: Mapping[Place, Record], version: Version, time_ms: int) -> None:
        """Undo the last request, and replace the records in which the versions differ."""
        old, new = self._loaded, records
        self._touched.update(at for at in {**old, **new} if old.get(at) is not new.get(at))
        for database, key in self._touched:
            self._store.database(database).load(key, new.get((database, key)))
        for database in {*DATABASES, *(database for database, _ in self._touched)}:
            self._store.database(database).before_change = self._note
        self._loaded, self._touched, self._largest_bytes = new, set(), 0
        timeline = self._store.timeline
        timeline.time_ms, timeline.skew_ms = max(version.time_ms, time_ms), version.skew_ms
        timeline.revision, timeline.number = version.revision, 0

    def _note(self, database: Database, key: bytes | None, value: bytes | None) -> None:
        if key is None:  # the database is dropped as a whole
            self._touched.update(self._loaded)
            return
        if len(value or b"") > self._max_value:
            raise _TooLong
        self._touched.add((database.number, key))
        self._largest_bytes = max(self._largest_bytes, KEY_BYTES + len(key) + len(value or b""))

    def _run(self, database: int, words: Words) -> object:
        name = name_of(words)
        if name in ("select", "watch", "unwatch"):
            return b"OK"
        operation = COMMANDS[name].operation([*words])
        if name in ("scan", "randomkey"):  # they return some keys
            keys = self._store.execute(database, COMMANDS["keys"].operation([b"KEYS", b"*"]))
            return _Any(partial(_has_only, keys))
        reply = _as_reply(self._store.execute(database, operation))
        match name, reply:
            case "time", _:
                return _Any(lambda found: not isinstance(found, Error))
            case "ttl" | "pttl", int(left) if left >= 0:  # the node's clock is ahead of the log's
                return _Any(lambda found: isinstance(found, int) and 0 <= found <= left)
            case "keys", list(keys):
                return _in_any_order(keys)
        return reply


def _through_lua(reply: object) -> object:
    """Return a reply as a script passes it on. The numbers of Lua are doubles, as in Redis."""
    if isinstance(reply, int):
        return _Any(lambda found: isinstance(found, int) and float(found) == float(reply))
    return reply


def _in_any_order(keys: list[Any]) -> _Any:
    return _Any(lambda found: isinstance(found, list) and sorted(found) == sorted(keys))


def _has_only(keys: Any, reply: object) -> bool:
    """Return whether a reply of SCAN or RANDOMKEY has only some of these keys."""
    match reply:
        case [bytes(), list(found)]:
            return set(found) <= set(keys)
    return reply in keys or (reply is None and not keys)


def _as_reply(result: Result) -> object:
    match result:
        case Failure(code=code):
            return Error(code)
        case str():
            return result.encode()
        case list():
            return [_as_reply(item) for item in result]
    return result


def size_of(place: Place, record: Record | None) -> int:
    """Return what a key counts towards the quota, apart from its time to live."""
    return 0 if record is None else KEY_BYTES + len(place[1]) + len(record.value)
