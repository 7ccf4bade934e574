"""The snapshot of a replicated dataclass: a MessagePack array of a head and a map of the fields.

The map ends with the ``identities``. Snapshots of 0.11 and earlier lack those.
"""

from collections.abc import Generator, Iterator, Mapping
from typing import Any

import msgspec
from msgspec.msgpack import Decoder, decode, encode

from impl.consensus.sessions import Packed
from impl.embedding.classes.schema import Schema
from impl.embedding.codec.base import Packing, Unreadable
from impl.embedding.codec.identities import Identities, Restoration, Search, can_keep
from impl.embedding.codec.pieces import PAUSE, header, unpack_in_steps
from impl.embedding.codec.recursion import with_deep_stack
from impl.embedding.codec.repeats import parse_field
from impl.embedding.objects.internal_state import Coordination
from impl.embedding.objects.kept_replies import BySerial

FORMAT_2 = "(of a later release of checked_raft)"
"""Listed as a changed field, it makes a reader of format 1 stop, and completes its message."""
IDENTITIES = ".identities"
"""A key that no field has."""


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
    results: tuple[str, int, int] | None = None
    """The version of the class, the last check, and the checksum of the results since then."""


Fields = dict[str, msgspec.Raw]
split = Decoder(tuple[Head, Fields]).decode
"""Returns the head of a snapshot, and its fields without decoding them."""


def write(
    schema: Schema, state: object, head: Head, chunk_bytes: int, *, may_refer: bool
) -> Generator[bytes]:
    """Yield the chunks of a snapshot. Raises ``TypeError`` if it could not be restored."""
    schema.check_attributes(state)
    head.changed = [name for name in schema.fields if schema.differ(state, schema.initial, name)]
    head.changed.append(FORMAT_2)
    chunk = bytearray(header(list, 2) + encode(head) + header(dict, len(schema.fields) + 1))
    for name, pieces in entries(schema, state, may_refer=may_refer):
        chunk += encode(name)
        for piece in pieces:
            chunk += piece
            if len(chunk) >= chunk_bytes or piece == PAUSE:
                yield bytes(chunk)
                chunk.clear()
    yield bytes(chunk)


def entries(
    schema: Schema, state: object, *, may_refer: bool
) -> Iterator[tuple[str, Iterator[bytes]]]:
    """Yield each key of the map with the pieces of its value, which must be read at once."""
    packings = {name: Packing() for name in schema.fields}
    definitions = {}
    for name, packing in packings.items():
        repeats = schema.repeats(name, may_refer=may_refer)
        yield name, schema.pieces(state, name, packing, repeats)
        check_conversions(schema, name, packing)
        if repeats and repeats.definitions:
            definitions[name] = repeats.definitions
    yield IDENTITIES, _identities(schema, state, packings, definitions)


def check_conversions(schema: Schema, name: str, packing: Packing) -> None:
    """Raise ``TypeError`` if the encoding of a field has lost the class of a value."""
    if lost := sorted(kind.__name__ for kind in packing.converted if not can_keep(kind)):
        raise TypeError(
            f"a snapshot cannot keep {schema.name}.{name}: it has a {' and a '.join(lost)}, which "
            "would come back as the declared type; convert it in a command, and where it is stored"
        )


def _identities(
    schema: Schema,
    state: object,
    packings: dict[str, Packing],
    definitions: dict[str, list[msgspec.Raw]],
) -> Iterator[bytes]:
    converted = frozenset[type]().union(*(packing.converted for packing in packings.values()))
    flat = [name for name in schema.flat_fields if not packings[name].converted]
    search = Search(flat, converted, schema.stored_constants(is_fresh=True))
    for _ in search.run(state):
        yield PAUSE
    for name in sorted(search.shared_below_own_code()):
        if packings[name].has_derived:
            raise TypeError(
                f"a snapshot cannot keep {schema.name}.{name}: it shares an object with another "
                "place, and has attributes that __post_init__ derives, perhaps from that object; "
                "declare those as fields, or store a copy"
            )
    search.found.definitions = definitions
    yield encode(search.found)


def read(schema: Schema, head: Head, fields: Fields) -> Generator[None, None, Any]:
    """Return the object, in steps. Raises ``LookupError`` rather than lose data."""
    for name in head.changed:
        if name not in schema.fields and name != FORMAT_2:
            raise LookupError(
                f"the snapshot has data in the field {name}, which {schema.name} lacks"
            )
    return (yield from decoded(schema, fields))


def decoded(
    schema: Schema, fields: Mapping[str, msgspec.Raw | bytes]
) -> Generator[None, None, Any]:
    """Return the object of a snapshot's map, in steps."""
    state = schema.kind()
    stored = decode(fields[IDENTITIES], type=Identities) if IDENTITIES in fields else Identities()
    for name in filter(fields.__contains__, schema.fields):
        try:
            plain = with_deep_stack(parse_field, fields[name], stored.definitions.get(name, ()))
            value = yield from unpack_in_steps(schema.fields[name], plain)
            object.__setattr__(state, name, value)
        except Unreadable as error:
            raise LookupError(
                f"{schema.name}.{name} had another type when the snapshot was taken "
                f"({error.reason}): run that version"
            ) from None
    restoration = Restoration(state, stored)
    yield from restoration.run()
    for field, kind in restoration.lost.items():
        if (subject := f"{schema.name}.{field}") not in schema.accepted:
            raise LookupError(
                f"{subject} holds a {kind} that is not found: define or import it before the "
                f"start, or add {subject!r} to {schema.name}.ACCEPT_CHANGES to read the value as "
                "the declared type"
            )
    return state
