"""Typed values as MessagePack, in pieces that are quick to make and are known to decode."""

from __future__ import annotations

import dataclasses
import reprlib
from collections.abc import Iterator
from functools import cache
from itertools import islice
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints

from msgspec.msgpack import Decoder, encode

PIECE_BYTES = 64 << 10
MAX_ITEMS = 512
"""The most items of a list or a dict in one piece."""
FAN_OUT = 64
"""Containers are split item by item while there are fewer branches, since any may be large."""

_decoder = cache(Decoder)
_field_hints = cache(get_type_hints)


def pieces(value: Any, hint: Any, branches: int = FAN_OUT) -> Iterator[bytes]:
    """Yield the encoding of a value. Raises an exception if decoding would not give it back."""
    if get_origin(hint) in (Union, UnionType) and value is not None:
        others = [each for each in get_args(hint) if each is not NoneType]
        hint = others[0] if len(others) == 1 else hint
    kind = type(value)
    if kind in (dict, list) and kind is (kind if hint is Any else get_origin(hint) or hint):
        yield _header(kind, len(value))
        if len(value) > branches:
            yield from _batches(value, hint)
            return
        hints, branches = get_args(hint) or (Any, Any), branches // max(2, len(value))
        for item in value:
            yield from pieces(item, hints[0], branches)
            if kind is dict:
                yield from pieces(value[item], hints[1], branches)
    elif kind is hint and dataclasses.is_dataclass(kind) and branches > FAN_OUT // 8:
        fields = dataclasses.fields(value)
        yield _header(dict, len(fields))
        for name in (field.name for field in fields):
            yield encode(name)
            yield from pieces(getattr(value, name), _field_hints(kind)[name], branches // 2)
    else:
        yield _verified(value, hint)


def _batches(value: Any, hint: Any) -> Iterator[bytes]:
    kind, count = type(value), 1
    items = iter(value.items() if kind is dict else value)
    while batch := kind(islice(items, count)):
        piece = _verified(batch, hint)[len(_header(kind, len(batch))) :]
        count = max(1, min(2 * count, MAX_ITEMS, count * PIECE_BYTES // len(piece)))
        yield piece


def _header(kind: type, length: int) -> bytes:
    short, medium, long = (0x80, 0xDE, 0xDF) if kind is dict else (0x90, 0xDC, 0xDD)
    if length < 16:
        return bytes([short + length])
    return bytes([medium, *length.to_bytes(2)] if length < 1 << 16 else [long, *length.to_bytes(4)])


def _verified(value: Any, hint: Any) -> bytes:
    """Encode a value, and raise ``TypeError`` if it would not decode to an equal one.

    The result encodes the value as it is after a restore, where 0 in a float field is 0.0.
    """
    restored = _decoder(hint).decode(encode(value))
    if isinstance(value, dict | list) and type(restored) is not type(value):
        raise TypeError(
            f"a {type(value).__name__} would come back as {type(restored).__name__} from a snapshot"
        )
    if restored != value and repr(restored) != repr(value):  # NaN is unequal to itself
        raise TypeError(
            f"{reprlib.repr(value)} would come back as {reprlib.repr(restored)} from a snapshot"
        )
    return encode(restored)
