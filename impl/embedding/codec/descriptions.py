"""Describe types as data, and decide whether another version of a type can read a value."""

from __future__ import annotations

import reprlib
from contextlib import suppress
from functools import reduce
from operator import or_
from typing import Any
from zlib import crc32

import msgspec

from impl.embedding.codec.base import Codec, Packing, Refused, Unreadable, serialize
from impl.embedding.codec.records import MARKS, Record, mismatch
from impl.embedding.codec.recursion import MAX_DEPTH
from impl.embedding.codec.scalars import Choice, Enumeration
from impl.embedding.codec.unions import Anything, OneOf


class Node(msgspec.Struct, omit_defaults=True):
    """One type; the fields are those of its ``Codec``."""

    kind: str
    name: str
    wire: list[str]
    required: tuple[str, ...] = ()
    children: dict[str, int] = {}
    """Positions in the description."""
    values: list[str] | None = None
    """The ``repr`` of each plain value of an enum or a literal."""
    defaults: int = 0
    """A checksum of the defaults of a dataclass."""


Description = list[Node]
"""A type, followed by all types in it."""


def describe(root: Codec) -> Description:
    """Return the description of a type, which is the same in every process."""
    codecs, nodes = [root], []
    for codec in codecs:  # the list grows meanwhile
        node = Node(codec.kind, codec.name, [kind.__name__ for kind in codec.wire], codec.required)
        for key, child in codec.children().items():
            if child not in codecs:
                codecs.append(child)
            node.children[key] = codecs.index(child)
        if isinstance(codec, Enumeration):
            node.values = sorted(map(repr, codec.members))
        elif isinstance(codec, Choice):
            node.values = sorted(repr(_plain(codec, value)) for value in codec.values)
        elif isinstance(codec, Record):
            for name, default in codec.defaults.items():
                with suppress(Refused):
                    node.defaults = crc32(codec.fields[name].encode(default), node.defaults)
        nodes.append(node)
    return nodes


def layout_of(codec: Codec) -> int:
    """Return a number that two versions of a type share if their checksums can be compared."""
    return crc32(serialize([(node.kind, node.children) for node in describe(codec)]))


def check_readable(codec: Codec, value: Any, reader: Description, at: int = 0) -> None:
    """Raise ``Unreadable`` unless the type ``reader[at]`` would decode a value without loss."""
    node, is_tagged = reader[at], False
    if isinstance(codec, OneOf) and not isinstance(codec, Anything):
        codec, tag = codec.choose(value)
        is_tagged = tag is not None
    if node.kind == OneOf.kind:
        alternatives = [reader[position] for position in node.children.values()]
        fitting = [each for each in alternatives if _is_chosen(each, codec, value, is_tagged)]
        if len(fitting) != 1:
            raise Unreadable(f"{node.name} cannot hold this {codec.name}")
        node = fitting[0]
    elif is_tagged and (node.kind, node.name) != (Record.kind, codec.name):
        raise Unreadable(f"{node.name} is not a union with {codec.name}")
    if problem := _problem(node, codec, value):
        raise Unreadable(problem)
    children = codec.children()
    for key, part in codec.parts(value):
        if key in node.children:
            check_readable(children[key], part, reader, node.children[key])


def _is_chosen(node: Node, codec: Codec, value: Any, is_tagged: bool) -> bool:
    """Return whether ``OneOf.unpack`` may take an alternative for a value."""
    if is_tagged:
        return node.name == codec.name
    if node.kind == codec.kind == Record.kind:
        return not _problem(node, codec, value)
    wire = (*codec.wire, int) if type(value) is int else codec.wire
    return any(kind.__name__ in node.wire for kind in wire)


def _problem(node: Node, codec: Codec, value: Any) -> str:
    """Return why a type cannot hold a value, apart from its parts; nothing if it can."""
    if node.kind != codec.kind:
        return f"{node.name} cannot hold this {codec.name}"
    if isinstance(codec, Record):
        outline = {**dict.fromkeys(codec.fields), MARKS: codec.marks(value)}
        return mismatch(outline, node.name, node.children, node.required)
    if node.values is not None:
        plain = _plain(codec, value)
        is_mix = node.kind == "flag" and not plain & ~reduce(or_, map(int, node.values), 0)
        if repr(plain) not in node.values and not is_mix:
            return f"{node.name} lacks {reprlib.repr(value)}"
    if not set(node.required) <= {key for key, _ in codec.parts(value)} <= node.children.keys():
        return f"{node.name} has other items"
    return ""


def _plain(codec: Codec, value: Any) -> Any:
    return codec.pack(value, Packing(), MAX_DEPTH)
