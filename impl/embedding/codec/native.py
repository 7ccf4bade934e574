"""A shortcut for results, which every member encodes although only the caller reads them.

A value is *native* if msgspec by itself writes it and reads it back identical. Checking that is
several times faster than building the plain form. The data has no marks, so it is only for a reader
with the same types. Whatever the check does not recognize takes the usual way.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC
from textwrap import indent
from typing import Any

from msgspec.msgpack import Encoder

from impl.embedding.codec.base import Codec
from impl.embedding.codec.containers import Array, Dictionary
from impl.embedding.codec.generated import compile_function
from impl.embedding.codec.records import Record
from impl.embedding.codec.scalars import Enumeration, Moment, Scalar
from impl.embedding.codec.unions import OneOf

MAX_LEVELS, MAX_CONTAINERS = 4, 100
"""Bounds on the generated source, since a type may contain itself."""
GIVE_UP = "return None\n"
ENCODE = """
def encode_if_native(value):
    try:
{checks}
        return encode(value)
    except (AttributeError, OverflowError, UnicodeEncodeError):
        return None  # a field is not set, an int is too long, or a str has a lone surrogate
"""


def native_encoder(codec: Codec) -> Callable[[Any], bytes | None]:
    """Return a function that encodes a native value, and returns ``None`` for any other."""
    writer = _CheckWriter()
    source = ENCODE.format(checks=_block(_block(writer.check(codec, "value", 0))))
    function: Callable[[Any], bytes | None] = compile_function(source, writer.names)
    return function


class _CheckWriter:
    """Writes the statements that give up unless the expression ``value`` is native."""

    def __init__(self) -> None:
        self.names: dict[str, object] = {"encode": Encoder().encode, "UTC": UTC}
        self._containers = 0

    def check(self, codec: Codec, value: str, level: int) -> str:
        alternatives = codec.untagged.values() if isinstance(codec, OneOf) else [codec]
        branches = [
            f"if type({value}) is {self._name(each.classes[0])}:\n"
            + _block(self._check_contents(each, value, level))
            for each in alternatives
            if each.classes
        ]
        return "el".join(branches) + "else:\n" + _block(GIVE_UP) if branches else GIVE_UP

    def _check_contents(self, codec: Codec, value: str, level: int) -> str:
        match codec:
            case Moment():
                zone = f"{value}.tzinfo"
                return _require(f"not {value}.fold and ({zone} is None or {zone} is UTC)")
            case Scalar():
                return ""
            case Enumeration(kind="enum"):
                return _require(f"{value}._value_ in {self._name(codec.members)}")
            case _ if level < MAX_LEVELS and self._containers < MAX_CONTAINERS:
                self._containers += 1
                return self._check_parts(codec, value, level + 1)
            case _:
                return GIVE_UP

    def _check_parts(self, codec: Codec, value: str, level: int) -> str:
        key, item = f"key_{level}", f"item_{level}"
        match codec:
            case Array():
                return f"for {item} in {value}:\n" + _block(self.check(codec.item, item, level))
            case Dictionary():
                body = self.check(codec.key, key, level) + self.check(codec.item, item, level)
                return f"for {key}, {item} in {value}.items():\n" + _block(body)
            case Record(may_rebuild=False):
                fields = codec.fields.items()
                checks = [self.check(field, f"{value}.{name}", level) for name, field in fields]
                return "".join(checks) + _require(codec.only_fields_test(value))
            case _:
                return GIVE_UP

    def _name(self, constant: object) -> str:
        name = f"constant_{len(self.names)}"
        self.names[name] = constant
        return name


def _require(test: str) -> str:
    return f"if not ({test}):\n" + _block(GIVE_UP)


def _block(statements: str) -> str:
    return indent(statements or "pass\n", "    ")
