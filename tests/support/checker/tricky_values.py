"""Pairs of values that code can tell apart although ``==`` or ``repr`` may not, and holders."""

import builtins
from collections import defaultdict, deque
from dataclasses import InitVar, dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np


def tagged(kind, content, tag):
    value = kind(content)
    value.tag = tag
    return value


class Text(str):
    """It can have attributes."""


class Row(tuple):
    """It can have attributes."""


class Group(frozenset):
    """It can have attributes."""


class Sentinel:
    """It is equal only to itself."""

    def __deepcopy__(self, memo):
        return self


@dataclass(frozen=True)
class Mode:
    """A constant of it is compared with ``is``."""

    name: str


IDLE, START = Mode("idle"), ("start", 0)
SENTINELS = Sentinel(), Sentinel()
NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)
PAIRS = {  # how to make the value number i, and how to read i again
    "texts": (lambda i: "ab"[i], "ab".index),
    "1 and True": (lambda i: (1, True)[i], lambda v: int(v is True)),
    "signed zero": (lambda i: (0.0, -0.0)[i], lambda v: int(str(v) != "0.0")),
    "decimals": (lambda i: Decimal(("1", "1.0")[i]), lambda v: int("." in str(v))),
    "zones": (lambda i: NOON.astimezone(timezone(timedelta(hours=i))), lambda v: v.hour - 12),
    "sentinels": (SENTINELS.__getitem__, SENTINELS.index),
    "a constant": (lambda i: (IDLE, Mode("idle"))[i], lambda v: int(v is not IDLE)),
    "a constant tuple": (
        lambda i: (START, START[:1] + START[1:])[i],
        lambda v: int(v is not START),
    ),
    "order of a dict": (
        lambda i: dict.fromkeys(("ab", "ba")[i]),
        lambda v: "ab".index(next(iter(v))),
    ),
    "list": (lambda i: [i], lambda v: v[0]),
    "bytearray": (lambda i: bytearray([i]), lambda v: v[0]),
    "limit of a deque": (lambda i: deque(maxlen=i + 1), lambda v: v.maxlen - 1),
    "factory": (lambda i: defaultdict((int, str)[i]), lambda v: int(v.default_factory is str)),
    "long array": (lambda i: np.eye(41)[[20] * 41] * np.eye(41) * i, lambda v: int(v[20, 20])),
    "close floats": (lambda i: np.array([1 + i * 1e-12]), lambda v: int(v[0] > 1)),
    "closure": (lambda i: lambda: i, lambda v: v()),
    "subclass of str": (lambda i: tagged(Text, "x", i), lambda v: v.tag),
    "subclass of tuple": (lambda i: tagged(Row, (), i), lambda v: v.tag),
    "subclass of frozenset": (lambda i: tagged(Group, (), i), lambda v: v.tag),
}

NAMES = "ann", "bob", "cy", "di"
ORDERS = {  # the same, where the order of a set decides what is read
    "first number": (lambda i: frozenset([(0, 8), (8, 0)][i]), lambda v: next(iter(v)) // 8),
    "first name": (lambda _: frozenset(NAMES), lambda v: int(next(iter(v)) == "cy")),
    "last name": (lambda _: frozenset(NAMES), lambda v: int([*v][-1] == "bob")),
    "first of the rest": (
        lambda _: frozenset(NAMES),
        lambda v: int(next(iter(v - {"di"})) == "ann"),
    ),
}


class Named(NamedTuple):
    """A named tuple."""

    item: Any


@dataclass(frozen=True, slots=True)
class Record:
    """A plain record."""

    item: Any


@dataclass(frozen=True)
class Uncompared:
    """Its ``==`` ignores its field."""

    item: Any = field(compare=False)


@dataclass(frozen=True)
class PrivateField:
    """Its field looks like a cache."""

    _item: Any = field(compare=False)


@dataclass(frozen=True)
class Unhashed:
    """Its hash ignores its field."""

    item: Any = field(hash=False)


@dataclass(frozen=True)
class NoField:
    """Its item is no field."""

    given: InitVar[Any]
    size: int = 0

    def __post_init__(self, given):
        object.__setattr__(self, "item", given)


@dataclass(frozen=True)
class Cached:
    """It gains an attribute when it is read."""

    item: Any

    @cached_property
    def view(self):
        return [self.item]


class ByHand:
    """A class whose ``__eq__`` compares too little."""

    __slots__ = ()

    def __eq__(self, other):
        return type(self) is type(other)

    def __hash__(self):
        return 0


class Private(ByHand):
    """It has a private attribute."""

    def __init__(self, item):
        self._item = item


class Mangled(ByHand):
    """It has a slot whose name is mangled."""

    __slots__ = ("__item",)

    def __init__(self, item):
        self.__item = item


class Stack:
    """A class whose ``__eq__`` compares all of its data."""

    def __init__(self, item):
        self._items = [item]

    def __eq__(self, other):
        return isinstance(other, Stack) and bool(np.all(self._items[0] == other._items[0]))

    def __hash__(self):
        return len(self._items)


HOLDERS = {  # how to put a value in, and how to take it out
    "tuple": (lambda v: (v,), lambda h: h[0]),
    "frozenset": (lambda v: frozenset([v]), lambda h: next(iter(h))),
    "named tuple": (Named, lambda h: h.item),
    "record": (Record, lambda h: h.item),
    "compare=False": (Uncompared, lambda h: h.item),
    "private field": (PrivateField, lambda h: h._item),
    "hash=False": (Unhashed, lambda h: h.item),
    "attribute beside the fields": (NoField, lambda h: h.item),
    "cached_property": (Cached, lambda h: h.view[0]),
    "private attribute": (Private, lambda h: h._item),
    "mangled slot": (Mangled, lambda h: h._Mangled__item),
    "private list": (Stack, lambda h: h._items[0]),
}
if hasattr(builtins, "frozendict"):
    HOLDERS["frozendict"] = (lambda v: builtins.frozendict(key=v), lambda h: h["key"])
