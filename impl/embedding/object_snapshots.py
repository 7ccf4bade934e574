"""The snapshot of a replicated dataclass: a MessagePack array of a head and a map of the fields."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextvars import copy_context
from typing import Any, TypeVar

import msgspec
from msgspec.msgpack import Decoder, encode

from impl.consensus.sessions import Packed
from impl.embedding.base_state_machine import SLICE_BYTES
from impl.embedding.codec.base import Packing, Unreadable, parse
from impl.embedding.codec.pieces import PAUSE, header, unpack_in_steps
from impl.embedding.codec.recursion import with_deep_stack
from impl.embedding.commands import NOW_MS
from impl.embedding.internal_state import Coordination
from impl.embedding.kept_replies import BySerial
from impl.embedding.schema import Schema

T = TypeVar("T")

FORMAT_2 = "(of a later release of checked_raft)"
"""Listed as a changed field, it makes a reader of format 1 stop, and completes its message."""


class Head(msgspec.Struct):
    """The part of a snapshot that precedes the fields of the object."""

    time_ms: int
    sessions: tuple[int, list[Packed]]
    coordination: Coordination
    changed: list[str] = []
    """The fields that do not have their default, so that another version must not drop them."""
    nested: list[str] = []
    """Required by readers of format 1."""
    replies: dict[int, BySerial] = {}


_decode = Decoder(tuple[Head, dict[str, msgspec.Raw]]).decode


def write(schema: Schema, state: object, head: Head, *, for_format_1: bool) -> Iterator[bytes]:
    """Yield the chunks of a snapshot. Raises ``TypeError`` if it would not restore the state."""
    schema.check_attributes(state)
    head.changed = [name for name in schema.fields if schema.differ(state, schema.initial, name)]
    if not for_format_1:
        head.changed.append(FORMAT_2)
    chunk = bytearray(header(list, 2) + encode(head) + header(dict, len(schema.fields)))
    for name in schema.fields:
        chunk += encode(name)
        packing = Packing()
        for piece in _at_time(head.time_ms, schema.pieces(state, name, packing)):
            chunk += piece
            if len(chunk) >= SLICE_BYTES or piece == PAUSE:
                yield bytes(chunk)
                chunk.clear()
        if for_format_1 and packing.needs_format_2:
            raise TypeError(
                f"a member with an earlier release of checked_raft could not read {schema.name}."
                f"{name}: upgrade all members"
            )
    yield bytes(chunk)


def read(schema: Schema, data: bytes) -> Generator[None, None, tuple[Head, Any]]:
    """Return the head and the object, in steps. Raises ``LookupError`` rather than lose data."""
    head, fields = with_deep_stack(_decode, data)
    for name in head.changed:
        if name not in schema.fields and name != FORMAT_2:
            raise LookupError(
                f"the snapshot has data in the field {name}, which {schema.name} lacks"
            )
    state = schema.kind()
    for name in filter(fields.__contains__, schema.fields):
        yield from _at_time(head.time_ms, _read_field(schema, state, name, fields[name]))
    return head, state


def _read_field(schema: Schema, state: object, name: str, data: msgspec.Raw) -> Iterator[None]:
    try:
        value = yield from unpack_in_steps(schema.fields[name], with_deep_stack(parse, data))
    except Unreadable as error:
        raise LookupError(
            f"{schema.name}.{name} had another type when the snapshot was taken ({error.reason}): "
            "run that version"
        ) from None
    object.__setattr__(state, name, value)


def _at_time(time_ms: int, steps: Iterator[T]) -> Iterator[T]:
    """Fix ``now()`` for some steps, so that a ``__post_init__`` that passed once passes again."""
    context = copy_context()
    context.run(NOW_MS.set, time_ms)
    while True:
        try:
            yield context.run(next, steps)
        except StopIteration:
            return
