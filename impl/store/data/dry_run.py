"""A dry run of the commands of one log entry, on a copy of the few keys that they name.

``max-value`` and ``maxmemory`` are settings of one node, so ``apply`` cannot depend on them: all
nodes must apply an entry identically. Only the leader knows the state on which a command will run.
It puts a failure into the log in place of an operation that would exceed a limit.

Limits are checked where a key changes, so they hold for every operation. A command that does not
grow the data is within the quota. One that does must begin within it, and may end beyond it by one
value. Adding a TTL does not count as growth, since it is a way to free memory.

The copy has the entry's time, the store's revisions and its sessions, since these decide which
commands take effect: a repeated request, for one, neither takes memory nor frees it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from math import inf
from typing import Any, TypeVar

import msgspec

from impl.consensus.sessions import Sessions
from impl.machine import Result
from impl.store.data.database import KEY_BYTES, MAX_VALUE_BYTES, Database, Record, bounded
from impl.store.data.interface import Store
from impl.store.data.limits import StoreLimits
from impl.store.data.operations import Stores, stored_by

T = TypeVar("T")

OUT_OF_MEMORY = ["fail", "OOM", "command not allowed when used memory > 'maxmemory'."]
NOT_AN_OPERATION = (msgspec.DecodeError, LookupError, TypeError, ValueError)
"""The exceptions raised by an address book command or a malformed one. Neither changes a key."""
SCRATCH = StoreLimits(history_bytes=1 << 20)
"""The limits of a store whose changes nobody watches."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


def parts_of(operation: object, kind: type[T]) -> Iterator[T]:
    """Yield all values of a type in a nested operation: ``str`` for names, ``bytes`` for keys."""
    values = [operation]
    while values:
        if isinstance(value := values.pop(), kind):
            yield value
        elif isinstance(value, list | tuple):
            values += value


class ValueTooLong(Exception):
    """An operation would exceed ``max-value``. The argument is the error's text."""


class QuotaExceeded(Exception):
    """A command has grown the data too far; trying the rest of it might exhaust memory."""


@dataclass(slots=True)
class Meter:
    """Measures the changes of one command, transaction or script against the limits."""

    max_value: int
    free_bytes: float
    """What was left of the quota at the start; negative if it was exceeded."""
    growth: int = 0
    _largest_step: int = 0
    _checks_length: bool = False

    def begin(self, name: object) -> None:
        """Begin an operation. One that only moves a value is exempt from ``max-value``."""
        self._checks_length = stored_by(name) >= Stores.LONGER_VALUE

    def count(self, database: Database, key: bytes, value: bytes | None) -> None:
        """Count a change before it is made. Raise ``ValueTooLong`` or ``QuotaExceeded``."""
        if self._checks_length and value is not None and len(value) > self.max_value:
            raise ValueTooLong(too_long(len(value), self.max_value))
        old = database.records.get(key)
        step = _size(key, value) - _size(key, None if old is None else old.value)
        if step > 0 and self.growth > max(0, self.free_bytes) + MAX_VALUE_BYTES:
            raise QuotaExceeded
        self.growth += step
        self._largest_step = max(self._largest_step, step)

    @property
    def fits(self) -> bool:
        """Whether the quota allows all changes so far."""
        if self.growth <= 0:
            return True
        return max(0, self.growth - self._largest_step) <= self.free_bytes


def _size(key: bytes, value: bytes | None) -> int:
    return 0 if value is None else KEY_BYTES + len(key) + len(value)


@dataclass(slots=True)
class _Attempt:
    """The changes of one command, which can be undone."""

    meter: Meter
    before: dict[tuple[Database, bytes], Record | None] = field(default_factory=dict)
    set_keys: set[tuple[int, bytes]] = field(default_factory=set)
    is_rewritten: bool = False
    """Whether a step was replaced by a failure."""

    def note(self, database: Database, key: bytes, value: bytes | None) -> None:
        self.meter.count(database, key, value)
        self.before.setdefault((database, key), database.records.get(key))
        if value is not None:
            self.set_keys.add((database.number, key))

    def undo(self) -> None:
        for (database, key), record in self.before.items():
            database.load(key, record)


class SessionsCopy(Sessions):
    """A copy of a session table, which shares each session with the original until it is used."""

    def __init__(self, original: Sessions) -> None:
        vars(self).update(vars(original))
        self._originals = original._sessions
        self._sessions = original._sessions.copy()

    def call(
        self, time_ms: int, client_id: int, serial: int, oldest: int, run: Callable[[], Result]
    ) -> Result:
        session = self._sessions.get(client_id)
        if session is not None and session is self._originals.get(client_id):
            results = session.results.copy()
            self._sessions[client_id] = msgspec.structs.replace(session, results=results)
        return super().call(time_ms, client_id, serial, oldest, run)


class DryRun:
    """Runs commands in order, on a store that has only the keys which they name."""

    def __init__(self, real: Store, commands: Sequence[bytes], time_ms: int) -> None:
        self._real = real
        self._store = store = type(real)(SCRATCH)
        self._time_ms = store.timeline.time_ms = max(time_ms, real.timeline.time_ms)
        store.timeline.skew_ms = real.timeline.skew_ms
        store.timeline.revision = real.timeline.revision + real.timeline.unseen_at(time_ms)
        if (due := real.next_due()) is not None and due <= self._time_ms:
            store.timeline.revision += 1  # for the removal of expired keys
        self.set_keys: set[tuple[int, bytes]] = set()
        """The keys that the accepted commands have set, with their databases."""
        keys: set[bytes] = set()
        for command in commands:
            with suppress(*NOT_AN_OPERATION):
                keys.update(parts_of(_decode(command), bytes))
        self._other_bytes = {}
        """By database, the memory of the keys that were not copied."""
        for number in real.key_counts:
            source, copy = real.database(number), store.database(number)
            for key in keys:
                copy.load(key, source.records.get(key))
            self._other_bytes[number] = source.used_bytes - copy.used_bytes

    @cached_property
    def _sessions(self) -> Sessions:
        return SessionsCopy(self._real.sessions)

    def close(self) -> None:
        """Free the values now: a store has reference cycles, and full collections are rare."""
        self._store.timeline.forget((0, 0))
        for number in self._store.key_counts:
            self._store.database(number).drop()

    def run(self, command: bytes, max_value: int = 0, quota: int = 0) -> bytes:
        """Try a command; return it for the log, or a failing substitute if it exceeds a limit.

        A limit of 0 means none.
        """
        timeline = self._store.timeline
        timeline.number = 0
        revision, other_bytes = timeline.revision, self._other_bytes.copy()
        used = self._store.used_bytes + sum(other_bytes.values())
        attempt = _Attempt(Meter(max_value or MAX_VALUE_BYTES, quota - used if quota else inf))
        try:
            operation = _decode(command)
            self._run_within_quota(operation, attempt)
        except NOT_AN_OPERATION:
            return command
        except QuotaExceeded:
            attempt.undo()
            timeline.revision, self._other_bytes = revision, other_bytes
            return self.run(_encode(_out_of_memory(operation)))  # its session keeps the failure
        self.set_keys |= attempt.set_keys
        return _encode(operation) if attempt.is_rewritten else command

    def _run_within_quota(self, operation: list[Any], attempt: _Attempt) -> Result:
        result = self._run(operation, attempt, 0)
        if attempt.meter.fits:
            return result
        raise QuotaExceeded

    def _run(self, operation: list[Any], attempt: _Attempt, number: int) -> Result:
        """Run an operation as the store will, in database ``number``."""
        match operation:
            case ["in", int(other), inner]:
                return self._run(inner, attempt, other)
            case ["session_open"]:
                return self._sessions.open(self._time_ms)
            case ["session_call", client_id, serial, oldest, inner]:
                run = partial(self._run_within_quota, inner, attempt)
                return self._sessions.call(self._time_ms, client_id, serial, oldest, run)
            case ["exec", watched, steps]:
                if not self._store.are_unchanged(watched):
                    return None
                return bounded([self._run(step, attempt, number) for step in steps])
            case ["flush_all"]:
                for other in {*self._other_bytes, *self._store.key_counts}:
                    self._run(["flush"], attempt, other)
                return "OK"
            case ["flush"] if self._other_bytes.get(number):
                attempt.meter.growth -= self._other_bytes.pop(number)
                self._store.timeline.note(number, b"", None)  # for the keys that were not copied
        return self._run_step(operation, attempt, number)

    def _run_step(self, step: list[Any], attempt: _Attempt, number: int) -> Result:
        """Run an operation on keys. If it exceeds ``max-value``, make it a failure, in place."""
        attempt.meter.begin(step[0])
        database = self._store.database(number)
        database.before_change = attempt.note
        try:
            return self._store.execute(number, step)
        except ValueTooLong as error:
            step[:] = "fail", "ERR", str(error)
            attempt.is_rewritten = True
            return self._store.execute(number, step)
        finally:
            database.before_change = None


def _out_of_memory(operation: list[Any]) -> list[Any]:
    """Return an operation that fails with OOM, to be logged in place of ``operation``.

    The failure becomes the result of the request in its session, so that a retry gets it too.
    """
    match operation:
        case ["session_call", *call, _]:
            return ["session_call", *call, OUT_OF_MEMORY]
        case ["exec", watched, [["session_call", *_] as script]]:
            return ["exec", watched, [_out_of_memory(script)]]
    return OUT_OF_MEMORY


def too_long(length: int, max_value: int) -> str:
    """Return the error text for a value that exceeds ``max-value``."""
    return f"{length} bytes are too long: max-value is {max_value}"
