"""What commands would do, tried on the few keys that they name, before they enter the log.

``max-value`` is a setting of a node, so ``apply`` cannot look at it: all nodes must apply the same.
Only the leader knows how long a value is when its turn to grow comes. It puts a failure into the
log in place of an operation that would make a value too long.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import msgspec

from impl.store.database import MAX_VALUE_BYTES

if TYPE_CHECKING:
    from impl.store.store import KeyValueStore

GROWING = frozenset({"append", "setrange"})
"""Operations that can make a value longer than any word of theirs."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


def words_of(command: bytes) -> set[bytes]:
    """All words of a command: any of them may be a key."""
    words: set[bytes] = set()
    try:
        values = [_decode(command)]
    except msgspec.DecodeError:
        return words  # to the book of addresses, or made by another version: it sets no key
    while values:
        value = values.pop()
        if isinstance(value, bytes):
            words.add(value)
        elif isinstance(value, list):
            values += value
    return words


def kept_to(
    real: KeyValueStore, scratch: KeyValueStore, commands: Iterable[tuple[bytes, int]]
) -> list[bytes]:
    """The commands of one entry, of which some may make no value longer than the number says.

    ``scratch`` is empty; 0 is no bound.
    """
    commands = list(commands)
    scratch.timeline.time_ms = real.timeline.now_ms
    scratch.timeline.revision = real.timeline.revision
    named = set().union(*(words_of(command) for command, _ in commands))
    for number in real.key_counts:
        there, here = real.database(number).records, scratch.database(number).records
        for key in named:
            if (record := there.get(key)) is not None:
                here.put(key, record)
    kept = []
    for command, longest in commands:
        try:
            operation = _decode(command)
            allowed = _try(scratch, operation, longest or MAX_VALUE_BYTES, 0)
            kept.append(command if allowed == operation else _encode(allowed))
        except (msgspec.DecodeError, LookupError, TypeError, ValueError):
            kept.append(command)  # as ``apply`` it does nothing
    return kept


def _try(store: KeyValueStore, operation: list[Any], longest: int, number: int) -> list[Any]:
    """Carry out an operation on a database; the same one, or a failure where it is too much."""
    match operation:
        case ["in", int(other), inner]:
            return ["in", other, _try(store, inner, longest, other)]
        case ["session_call", client_id, serial, oldest, inner]:
            inner = _try(store, inner, longest, number)
            return ["session_call", client_id, serial, oldest, inner]
        case ["exec", watched, inner]:
            if store.are_unchanged(watched):
                inner = [_try(store, each, longest, number) for each in inner]
            return ["exec", watched, inner]
        case [name, key, *arguments] if name in GROWING:
            database = store.database(number)
            before = database.records.get(key)
            length = database.operations[name](key, *arguments)
            if not isinstance(length, int) or length <= longest:
                return operation
            if before is None:
                database.records.remove(key)
            else:
                database.records.put(key, before)
            return ["fail", "ERR", too_long(length, longest)]
    store.carry_out(number, operation)
    return operation


def too_long(length: int, longest: int) -> str:
    """What clients are told."""
    return f"{length} bytes are too long: at most {longest}, max-value"
