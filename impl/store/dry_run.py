"""A dry run of the commands of one log entry, on a copy of the few keys that they name.

``max-value`` and ``maxmemory`` are settings of one node, so ``apply`` cannot depend on them: all
nodes must apply an entry identically. Only the leader knows the state on which a command will run.
It puts a failure into the log in place of an operation that would exceed a limit.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar, cast

import msgspec

from impl.store.database import ADDING, GROWING, MAX_VALUE_BYTES

if TYPE_CHECKING:
    from impl.store.store import KeyValueStore

T = TypeVar("T")

OUT_OF_MEMORY = ["fail", "OOM", "command not allowed when used memory > 'maxmemory'."]
NOT_AN_OPERATION = (msgspec.DecodeError, LookupError, TypeError, ValueError)
"""The exceptions raised by an address book command or a malformed one. Neither changes a key."""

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


class DryRun:
    """Runs commands in order, on a store that has only the keys which they name."""

    def __init__(self, real: KeyValueStore, commands: Sequence[bytes]) -> None:
        self.store = store = type(real)()
        store.timeline.time_ms = real.timeline.now_ms
        store.timeline.revision = real.timeline.revision
        keys: set[bytes] = set()
        for command in commands:
            with suppress(*NOT_AN_OPERATION):
                keys.update(parts_of(_decode(command), bytes))
        self._other_bytes = {}
        """By database, the memory of the keys that were not copied."""
        for number in real.key_counts:
            source, copy = real.database(number), store.database(number)
            for key in keys:
                if (record := source.records.get(key)) is not None:
                    copy.load(key, record)
            self._other_bytes[number] = source.used_bytes - copy.used_bytes

    def run(self, command: bytes, max_value: int = 0, quota: int = 0) -> bytes:
        """Try a command; return it for the log, or a failing substitute if it exceeds a limit.

        A limit of 0 means none.
        """
        with suppress(*NOT_AN_OPERATION):
            operation = _decode(command)
            used = self.store.used_bytes + sum(self._other_bytes.values())
            if 0 < quota < used and not ADDING.isdisjoint(parts_of(operation, str)):
                return _encode(_out_of_memory(operation))
            allowed = self._run(operation, max_value or MAX_VALUE_BYTES, 0)
            return command if allowed == operation else _encode(allowed)
        return command

    def _run(self, operation: list[Any], max_value: int, number: int) -> list[Any]:
        """Try an operation; return it with each step that exceeds ``max_value`` made a failure."""
        match operation:
            case ["in", int(other), inner]:
                return ["in", other, self._run(inner, max_value, other)]
            case ["session_call", *call, inner]:
                return ["session_call", *call, self._run(inner, max_value, number)]
            case ["exec", watched, inner]:
                if self.store.are_unchanged(watched):
                    inner = [self._run(each, max_value, number) for each in inner]
                return ["exec", watched, inner]
            case [name, key, *offset, data] if name in GROWING:
                length = cast(int, self.store.execute(number, ["strlen", key]))
                if data:
                    length = max(length, (offset[0] if offset else length) + len(data))
                if max_value < length <= MAX_VALUE_BYTES:
                    return ["fail", "ERR", too_long(length, max_value)]
            case ["flush"]:
                self._other_bytes.pop(number, None)
            case ["flush_all"]:
                self._other_bytes.clear()
        self.store.execute(number, operation)
        return operation


def _out_of_memory(operation: list[Any]) -> list[Any]:
    """Return an operation that fails with OOM, to be logged in place of ``operation``.

    A request that is repeated in a session still gets its first result.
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
