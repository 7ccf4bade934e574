"""The codecs of values without parts: numbers, strings, times, enums and literals."""

from __future__ import annotations

import reprlib
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum, Flag
from types import NoneType
from typing import Any, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec

from impl.embedding.codec.base import Codec, Packing, Refused, Unreadable

MIN_INT, MAX_INT = -(2**63), 2**64 - 1
MINUTE, MICROSECOND = timedelta(minutes=1), timedelta(microseconds=1)


class Scalar(Codec):
    """A class whose values msgspec writes exactly, as values of the class ``wire``."""

    def __init__(self, kind: type, wire: type | None = None) -> None:
        self.hint = kind
        self.name = self.kind = "None" if kind is NoneType else kind.__name__
        self.classes, self.wire = (kind,), (wire or kind,)

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not self.hint:
            raise self.wrong_class(value)
        return value

    def unpack(self, plain: Any) -> Any:
        if type(plain) is self.hint:
            return plain
        if type(plain) not in self.wire:
            raise self.unreadable(plain)
        try:
            return msgspec.convert(plain, self.hint)
        except msgspec.ValidationError:
            raise self.unreadable(plain) from None


class Integer(Scalar):
    """An integer of at most 64 bits."""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not int:
            raise self.wrong_class(value)
        if not MIN_INT <= value <= MAX_INT:
            raise Refused("the int has more than 64 bits; use a Decimal")
        return value


class Float(Scalar):
    """A float, or an int in its place, as type checkers allow."""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is float:
            return value
        if type(value) is not int:
            raise self.wrong_class(value)
        SCALARS[int].pack(value, packing, levels)
        return float(value) if packing.for_checksum else value  # format 1 has restored 0 as 0.0

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in (float, int):
            raise self.unreadable(plain)
        return plain


class Text(Scalar):
    """A string that UTF-8 can encode."""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not str:
            raise self.wrong_class(value)
        if not value.isascii():
            try:
                value.encode()
            except UnicodeEncodeError:
                raise Refused("the str has a lone surrogate; use bytes") from None
        return value


class Moment(Scalar):
    """A ``datetime`` or a ``time``, with its zone.

    A datetime in UTC is a MessagePack timestamp. Other values are in RFC 3339 if that can express
    them, and are otherwise ``LOCAL|FOLD``, ``LOCAL|FOLD|ZONE`` or ``LOCAL|FOLD|OFFSET|NAME``.
    """

    def __init__(self, kind: type) -> None:
        super().__init__(kind)
        self.wire = (str, datetime) if kind is datetime else (str,)

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not self.hint:
            raise self.wrong_class(value)
        zone = value.tzinfo
        if not value.fold:
            if zone is None or zone is UTC:
                return value
            if type(zone) is timezone and not (_name_of(zone) or value.utcoffset() % MINUTE):
                return value.isoformat()
        packing.needs_format_2 = True
        local = value.replace(tzinfo=None).isoformat()
        return "|".join([local, str(value.fold), *_words_of(zone)])

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not str or "|" not in plain:
            return super().unpack(plain)
        local, fold, *words = plain.split("|", 3)
        return super().unpack(local).replace(fold=int(fold), tzinfo=_zone_of(words))


def _name_of(zone: timezone) -> str:
    """Return ``=`` and the name that a fixed offset was given; nothing if it was given none."""
    is_named = repr(zone) != repr(timezone(zone.utcoffset(None)))
    return f"={zone.tzname(None)}" if is_named else ""


def _words_of(zone: tzinfo | None) -> list[str]:
    if zone is None:
        return []
    if type(zone) is timezone:
        return [str(zone.utcoffset(None) // MICROSECOND), _name_of(zone)]
    if type(zone) is ZoneInfo and zone.key:
        with suppress(Unreadable):
            if repr(_zone_of([zone.key])) == repr(zone):  # it was not read from some other file
                return [zone.key]
    raise Refused(f"the time zone {zone!r} has no encoding; use ZoneInfo(key) or datetime.timezone")


def _zone_of(words: list[str]) -> tzinfo | None:
    match words:
        case [key]:
            try:
                return ZoneInfo(key)
            except (KeyError, ValueError, OSError):
                raise Unreadable(f"this host lacks the time zone {key}; install tzdata") from None
        case [offset, ""]:
            return timezone(int(offset) * MICROSECOND)
        case [offset, name]:
            return timezone(int(offset) * MICROSECOND, name[1:])
        case _:
            return None


SCALARS: dict[type, Codec] = {
    codec.hint: codec
    for codec in (
        Scalar(NoneType),
        Scalar(bool),
        Integer(int),
        Float(float),
        Text(str),
        Scalar(bytes),
        Scalar(bytearray, bytes),
        Scalar(Decimal, str),
        Scalar(UUID, str),
        Scalar(date, str),
        Scalar(timedelta, str),
        Moment(datetime),
        Moment(time),
    )
}


class Enumeration(Codec):
    """An enum: by its values if all are strings or all are integers, and otherwise by its names."""

    def __init__(self, kind: type[Enum]) -> None:
        self.hint, self.name, self.classes = kind, kind.__name__, (kind,)
        members = kind.__members__.values()
        classes = {type(member._value_) for member in members}
        self._is_by_name = classes not in ({int}, {str})
        self._scalar = SCALARS[str if self._is_by_name else classes.pop()]
        self.wire = self._scalar.wire
        self.is_flag = issubclass(kind, Flag)
        self.kind = "flag" if self.is_flag else "enum by name" if self._is_by_name else "enum"
        self.members = {m._name_ if self._is_by_name else m._value_: m for m in members}

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not self.hint:
            raise self.wrong_class(value)
        if self._is_by_name:
            packing.needs_format_2 = True
        plain = value._name_ if self._is_by_name else value._value_
        if plain not in self.members and not self.is_flag:
            raise Refused(f"{value!r} is not declared in {self.name}; add it")
        return self._scalar.pack(plain, packing, levels)

    def unpack(self, plain: Any) -> Any:
        if type(plain) in self.wire:
            if plain in self.members:
                return self.members[plain]
            with suppress(ValueError):
                if self.is_flag and getattr(self.hint(plain), "value", None) == plain:
                    return self.hint(plain)
        raise self.unreadable(plain)


class Choice(Codec):
    """The values of a ``Literal`` that have one class."""

    def __init__(self, inner: Codec, values: Sequence[Any]) -> None:
        self._inner, self.values = inner, values
        self.hint = Literal[tuple(values)]
        self.name, self.kind = inner.name, inner.kind
        self.classes, self.wire = inner.classes, inner.wire

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        plain = self._inner.pack(value, packing, levels)
        if value not in self.values:
            raise Refused(f"{reprlib.repr(value)} is not in the Literal; use one of {self.values}")
        return plain

    def unpack(self, plain: Any) -> Any:
        if (value := self._inner.unpack(plain)) not in self.values:
            raise Unreadable(f"the Literal lacks {reprlib.repr(value)}")
        return value
