"""The snapshot of a replicated dataclass: a MessagePack array of a head and a map of the fields."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import msgspec
from msgspec.msgpack import Decoder, encode

from impl.consensus.sessions import Packed
from impl.embedding.classes.schema import Schema
from impl.embedding.codec.base import Packing, Unreadable, parse
from impl.embedding.codec.pieces import PAUSE, header, unpack_in_steps
from impl.embedding.codec.recursion import with_deep_stack
from impl.embedding.member.base_state_machine import SLICE_BYTES
from impl.embedding.objects.internal_state import Coordination
from impl.embedding.objects.kept_replies import BySerial

FORMAT_2 = "(of a later release of checked_raft)"
"""Listed as a changed field, it makes a reader of format 1 stop, and completes its message."""


class Head(msgspec.Struct):
    """The part of a snapshot that precedes the fields of the object."""

    time_ms: int
    sessions: tuple[int, list[Packed]]
    coordination: Coordination
    changed: list[str] = []
    """The fields that do not have their default, so that another version must not drop them."""
    replies: dict[int, BySerial] = {}
    types: str = ""
    """The ``Schema.types`` of the writer."""


Fields = dict[str, msgspec.Raw]
split = Decoder(tuple[Head, Fields]).decode
"""Returns the head of a snapshot, and its fields without decoding them."""


def write(schema: Schema, state: object, head: Head) -> Generator[bytes, None, None]:
    """Yield the chunks of a snapshot. Raises ``TypeError`` if it could not be restored."""
    schema.check_attributes(state)
    head.changed = [name for name in schema.fields if schema.differ(state, schema.initial, name)]
    head.changed.append(FORMAT_2)
    chunk = bytearray(header(list, 2) + encode(head) + header(dict, len(schema.fields)))
    for name in schema.fields:
        chunk += encode(name)
        for piece in schema.pieces(state, name, Packing()):
            chunk += piece
            if len(chunk) >= SLICE_BYTES or piece == PAUSE:
                yield bytes(chunk)
                chunk.clear()
    yield bytes(chunk)


def read(schema: Schema, head: Head, fields: Fields) -> Generator[None, None, Any]:
    """Return the object, in steps. Raises ``LookupError`` rather than lose data."""
    for name in head.changed:
        if name not in schema.fields and name != FORMAT_2:
            raise LookupError(
                f"the snapshot has data in the field {name}, which {schema.name} lacks"
            )
    state = schema.kind()
    for name in filter(fields.__contains__, schema.fields):
        try:
            steps = unpack_in_steps(schema.fields[name], with_deep_stack(parse, fields[name]))
            object.__setattr__(state, name, (yield from steps))
        except Unreadable as error:
            raise LookupError(
                f"{schema.name}.{name} had another type when the snapshot was taken "
                f"({error.reason}): run that version"
            ) from None
    return state
