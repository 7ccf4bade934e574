"""A dry run of the commands of one log entry, on a copy of the store.

``max-value`` and ``maxmemory`` are settings of one node, so ``apply`` cannot depend on them: all
nodes must apply an entry identically. Only the leader knows the state on which a command will run.
It puts a failure into the log in place of an operation that would exceed a limit.

Limits are checked where a key changes, so they hold for every operation. A command that does not
grow the data is within the quota. One that does must begin within it, and may end beyond it by one
value. Adding a TTL does not count as growth, since it is a way to free memory.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, Protocol

import msgspec

from impl.machine import Failure, Result
from impl.store.data.database import KEY_BYTES, MAX_VALUE_BYTES, Database
from impl.store.data.operations import Stores, stored_by
from impl.store.data.revisions import Timeline

OUT_OF_MEMORY = Failure("OOM", "command not allowed when used memory > 'maxmemory'.")
NOT_AN_OPERATION = (msgspec.DecodeError, LookupError, TypeError, ValueError)
"""The exceptions raised by an address book command or a malformed one. Neither changes a key."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list).decode


class Store(Protocol):
    """What preconditions and dry runs use of ``KeyValueStore``, which calls them."""

    quota: int
    timeline: Timeline
    meter: Meter | None

    @property
    def used_bytes(self) -> int: ...

    @property
    def room(self) -> float: ...

    def copy(self, entries: Sequence[tuple[int, Sequence[bytes]]]) -> Store: ...

    def execute(self, number: int, operation: Any) -> Result: ...

    def close(self) -> None: ...


class LimitExceeded(Exception):
    """A command or a script has met a limit. Trying the rest of it might exhaust memory."""

    def __init__(self, failure: Failure) -> None:
        self.failure = failure


@dataclass
class Meter:
    """Measures the changes of one command, transaction or script against the limits."""

    max_value: int
    free_bytes: float
    """What was left of the quota at the start; negative if it was exceeded."""
    growth: int = 0
    _largest_step: int = 0
    _checks_length: bool = False

    def measure(self, database: Database, operation: Any, run: Callable[[], Result]) -> Result:
        """Run an operation. One that only moves a value is exempt from ``max-value``."""
        self._checks_length = stored_by(operation[0]) >= Stores.LONGER_VALUE
        database.before_change = self.count
        try:
            return run()
        finally:
            database.before_change = None

    def count(self, database: Database, key: bytes | None, value: bytes | None) -> None:
        """Count a change before it is made. Raise ``LimitExceeded``."""
        if key is None:
            self.growth -= database.used_bytes
            return
        if self._checks_length and value is not None and len(value) > self.max_value:
            raise LimitExceeded(too_long(len(value), self.max_value))
        old = database.records.get(key)
        step = _size(key, value) - _size(key, None if old is None else old.value)
        if step > 0 and self.growth > max(0, self.free_bytes) + MAX_VALUE_BYTES:
            raise LimitExceeded(OUT_OF_MEMORY)
        self.growth += step
        self._largest_step = max(self._largest_step, step)

    def check_quota(self) -> None:
        """Raise ``LimitExceeded`` unless the quota allows all changes so far."""
        if self.growth > 0 and max(0, self.growth - self._largest_step) > self.free_bytes:
            raise LimitExceeded(OUT_OF_MEMORY)


def _size(key: bytes, value: bytes | None) -> int:
    return 0 if value is None else KEY_BYTES + len(key) + len(value)


@dataclass
class _Attempt(Meter):
    """The changes of one command, which can be undone in reverse order."""

    undo: dict[tuple[int, bytes | None], Callable[[], None]] = field(default_factory=dict)
    set_keys: set[tuple[int, bytes]] = field(default_factory=set)
    is_rewritten: bool = False
    """Whether a step was replaced by a failure."""
    _request: object = None

    def measure(self, database: Database, operation: Any, run: Callable[[], Result]) -> Result:
        """Run an operation. If it exceeds ``max-value``, make it a failure, in place."""
        if operation[0] == "session_call":
            self._request = operation[-1]
        try:
            result = super().measure(database, operation, run)
        except LimitExceeded as exceeded:
            if (result := exceeded.failure) is OUT_OF_MEMORY:
                raise
            operation[:], self.is_rewritten = ("fail", result.code, result.text), True
        if operation is self._request:  # before its session keeps the result
            self.check_quota()
        return result

    def count(self, database: Database, key: bytes | None, value: bytes | None) -> None:
        super().count(database, key, value)
        self.undo.setdefault((database.number, key), database.undo_of(key))
        if key is not None and value is not None:
            self.set_keys.add((database.number, key))


class DryRun:
    """Runs the commands of the entry that has the time ``time_ms``, in order."""

    def __init__(self, store: Store, time_ms: int) -> None:
        self._copy = store.copy([(time_ms, ())])
        self.close = self._copy.close
        self.set_keys: set[tuple[int, bytes]] = set()
        """The keys that the accepted commands have set, with their databases."""

    def run(self, command: bytes, max_value: int = 0, quota: int = 0) -> bytes:
        """Try a command; return it for the log, or a failing substitute if it exceeds a limit.

        A limit of 0 means none.
        """
        copy, timeline = self._copy, self._copy.timeline
        revision, timeline.number = timeline.revision, 0
        free_bytes = quota - copy.used_bytes if quota else inf
        copy.meter = attempt = _Attempt(max_value or MAX_VALUE_BYTES, free_bytes)
        try:
            operation = _decode(command)
            copy.execute(0, operation)
            attempt.check_quota()
        except NOT_AN_OPERATION:
            return command
        except LimitExceeded:
            for undo in reversed(attempt.undo.values()):
                undo()
            timeline.revision = revision
            return self.run(_encode(_out_of_memory(operation)))  # its session keeps the failure
        self.set_keys |= attempt.set_keys
        return _encode(operation) if attempt.is_rewritten else command


def _out_of_memory(operation: list[Any]) -> list[Any]:
    """Return an operation that fails with OOM, to be logged in place of ``operation``.

    The failure becomes the result of the request in its session, so that a retry gets it too.
    """
    match operation:
        case ["session_call", *call, _]:
            return ["session_call", *call, _out_of_memory([])]
        case ["exec", watched, [["session_call", *_] as script]]:
            return ["exec", watched, [_out_of_memory(script)]]
    return ["fail", OUT_OF_MEMORY.code, OUT_OF_MEMORY.text]


def too_long(length: int, max_value: int) -> Failure:
    """Return the error for a value that exceeds ``max-value``."""
    return Failure("ERR", f"{length} bytes are too long: max-value is {max_value}")
