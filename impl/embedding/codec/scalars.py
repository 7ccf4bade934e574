"""The codecs of values without parts: numbers, strings, times, enums and literals."""

import reprlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum, Flag
from types import NoneType
from typing import Any, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec

from impl.embedding.codec.base import Codec, Packing, Refused, Unreadable, serialize

MIN_INT, MAX_INT = -(2**63), 2**64 - 1
MINUTE, MICROSECOND = timedelta(minutes=1), timedelta(microseconds=1)
CASTS: dict[type, Callable[[Any], Any]] = {
    int: int.__int__,
    float: lambda value: int.__int__(value) if isinstance(value, int) else float.__float__(value),
    str: str.__str__,
    bytes: lambda value: bytes(memoryview(value)),
    bytearray: lambda value: bytearray(memoryview(value)),
    Decimal: lambda value: Decimal(str(value) if isinstance(value, float) else value),
    UUID: lambda value: UUID(int=value.int),
    date: lambda value: date(value.year, value.month, value.day),
    time: lambda value: datetime.combine(date.min, value).timetz(),
    datetime: lambda value: datetime.combine(value, datetime.timetz(value)),
    timedelta: lambda value: timedelta(value.days, value.seconds, value.microseconds),
}
"""How a value of another class, such as a subclass, becomes one of exactly this class."""


class Scalar(Codec):
    """A class whose values msgspec writes exactly, as values of the classes ``wire``."""

    def __init__(self, kind: type, wire: tuple[type, ...] | None = None) -> None:
        self.hint = self.verbatim = kind
        self.name = self.kind = "None" if kind is NoneType else kind.__name__
        self.classes, self.wire = (kind,), (kind,) if wire is None else wire
        self._decode_typed: Callable[[bytes], Any] = msgspec.msgpack.Decoder(kind).decode

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        return value if type(value) is self.hint else self.convert(value, packing)

    def cast(self, value: Any) -> Any:
        return CASTS[self.hint](value)

    def unpack(self, plain: Any) -> Any:
        if type(plain) is self.hint:
            return plain
        if type(plain) not in self.wire:
            raise self.unreadable(plain)
        try:  # only msgspec's typed decoder reads all the texts that it writes, as for a timedelta
            return self._decode_typed(serialize(plain))
        except msgspec.ValidationError:
            raise self.unreadable(plain) from None


class Integer(Scalar):
    """An integer of at most 64 bits."""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not int:
            value = self.convert(value, packing)
        if not MIN_INT <= value <= MAX_INT:
            raise Refused("the int has more than 64 bits; use a Decimal")
        return value


class Float(Scalar):
    """A float, or an int in its place, as type checkers allow."""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) not in (float, int):
            value = self.convert(value, packing)
        if type(value) is int:
            SCALARS[int].pack(value, packing, levels)  # refuses more than 64 bits
        return float(value) if packing.for_checksum else value  # format 1 has restored 0 as 0.0

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in (float, int):
            raise self.unreadable(plain)
        return plain


class Text(Scalar):
    """A string that UTF-8 can encode."""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not str:
            value = self.convert(value, packing)
        if not value.isascii():
            try:
                value.encode()
            except UnicodeEncodeError:
                raise Refused("the str has a lone surrogate; use bytes") from None
        return value


class Moment(Scalar):
    """A ``datetime`` or a ``time``, with its zone.

    A datetime in UTC is a MessagePack timestamp. Other values are in RFC 3339 if that can express
    them, and are otherwise ``LOCAL|FOLD``, ``LOCAL|FOLD|ZONE`` or ``LOCAL|FOLD|OFFSET|NAME``. A
    zone of another library is converted to the offset that it has at that moment.
    """

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not self.hint:
            value = self.convert(value, packing)
        if not value.fold and (value.tzinfo is None or value.tzinfo is UTC):
            return value  # msgspec writes it exactly
        if is_foreign := _words_of(value.tzinfo) is None:
            packing.converted |= {type(value.tzinfo)}
        elif type(value.tzinfo) is ZoneInfo:
            packing.has_zone_rules = True  # so a checksum must not ask for the instant
            return _with_zone(value)
        if is_foreign or packing.for_checksum:
            offset = value.utcoffset()
            value = value.replace(tzinfo=None if offset is None else timezone(offset), fold=0)
            if not offset:  # it has become naive, or UTC
                return value
        if packing.for_checksum and self.hint is datetime:
            with suppress(OverflowError):  # in the first and the last hours of the calendar
                return value.astimezone(UTC)  # as format 1 has restored it
        is_unnamed_offset = (_words_of(value.tzinfo) or [])[1:] == [""]
        if is_unnamed_offset and not value.fold and not value.utcoffset() % MINUTE:
            return value.isoformat()  # RFC 3339 has neither folds nor seconds in an offset
        return _with_zone(value)

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not str or "|" not in plain:
            return super().unpack(plain)
        local, fold, *words = plain.split("|", 3)
        return super().unpack(local).replace(fold=int(fold), tzinfo=_zone_of(words))


def _with_zone(value: datetime | time) -> str:
    words = _words_of(value.tzinfo) or []
    return "|".join([value.replace(tzinfo=None).isoformat(), str(value.fold), *words])


def _words_of(zone: tzinfo | None) -> list[str] | None:
    """Return the encoding of a zone, if it has one."""
    if zone is None:
        return []
    if type(zone) is timezone:
        offset = zone.utcoffset(None)
        is_named = repr(zone) != repr(timezone(offset))
        return [str(offset // MICROSECOND), f"={zone.tzname(None)}" if is_named else ""]
    if type(zone) is ZoneInfo and zone.key:
        with suppress(Unreadable):
            if repr(_zone_of([zone.key])) == repr(zone):  # it was not read from some other file
                return [zone.key]
    return None


def _zone_of(words: list[str]) -> tzinfo | None:
    match words:
        case [key]:
            try:
                return ZoneInfo(key)
            except KeyError, ValueError, OSError:
                raise Unreadable(f"this host lacks the time zone {key}; install tzdata") from None
        case [offset, ""]:
            return timezone(int(offset) * MICROSECOND)
        case [offset, name]:
            return timezone(int(offset) * MICROSECOND, name[1:])
        case _:
            return None


class Sentinel(Codec):
    """The type of one object. It has no plain form of its own, so a union always tags it."""

    wire = ()

    def __init__(self, hint: Any, value: object) -> None:
        self.hint, self.value, self.classes = hint, value, (type(value),)
        self.name = self.kind = hint.__name__

    def pack(self, value: Any, packing: Packing, levels: int) -> None:
        if value is not self.value:
            raise Refused(f"Expected `{self.name}`, got {reprlib.repr(value)}; change the type")

    def unpack(self, plain: Any) -> Any:
        return self.value


SCALARS: dict[type, Codec] = {
    codec.hint: codec
    for codec in (
        Scalar(NoneType),
        Scalar(bool),
        Integer(int),
        Float(float),
        Text(str),
        Scalar(bytes),
        Scalar(bytearray, (bytes,)),
        *(Scalar(kind, (str,)) for kind in (Decimal, UUID, date, timedelta)),
        Moment(datetime, (str, datetime)),
        Moment(time, (str,)),
        Sentinel(msgspec.UnsetType, msgspec.UNSET),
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
        is_flag = issubclass(kind, Flag)
        self.kind = "flag" if is_flag else "enum by name" if self._is_by_name else "enum"
        self.members = {self._plain(member): member for member in members}
        self.stored_as = {name: repr(self._plain(m)) for name, m in kind.__members__.items()}
        self.values = sorted(map(repr, self.members))

    def _plain(self, member: Enum) -> Any:
        return member._name_ if self._is_by_name else member._value_

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not self.hint:
            value = self.convert(value, packing)
        if (plain := self._plain(value)) not in self.members and self._undeclared(plain) != value:
            raise Refused(f"{value!r} is not declared in {self.name}; add it")
        return self._scalar.pack(plain, packing, levels)

    def cast(self, value: Any) -> Any:
        return self.hint(value)

    def unpack(self, plain: Any) -> Any:
        if type(plain) in self.wire:
            if plain in self.members:
                return self.members[plain]
            if (member := self._undeclared(plain)) is not None:
                return member
        raise self.unreadable(plain)

    def _undeclared(self, plain: Any) -> Any:
        """Return a combination of flags, or a member that ``_missing_`` makes, with this value."""
        with suppress(ValueError):
            if getattr(member := self.hint(plain), "value", None) == plain:
                return member
        return None


class Choice(Codec):
    """The values of a ``Literal`` that have one class."""

    def __init__(self, inner: Codec, values: Sequence[Any]) -> None:
        self._inner, self.choices = inner, values
        self.hint = Literal[tuple(values)]
        self.name, self.kind = inner.name, inner.kind
        self.classes, self.wire = inner.classes, inner.wire
        self.values = sorted(repr(inner.pack(value, Packing(), 0)) for value in values)

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        plain = self._inner.pack(value, packing, levels)
        if value not in self.choices:
            raise Refused(f"{reprlib.repr(value)} is not in the Literal; use one of {self.choices}")
        return plain

    def cast(self, value: Any) -> Any:
        return self._inner.cast(value)

    def unpack(self, plain: Any) -> Any:
        if (value := self._inner.unpack(plain)) not in self.choices:
            raise Unreadable(f"the Literal lacks {reprlib.repr(value)}")
        return value
