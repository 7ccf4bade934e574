"""Interning by content: two values are the same only if all their parts have the same types.

Python calls ``1`` and ``True`` equal, and two records of different ``NamedTuple`` classes with the
same fields, and two mappings with their keys in another order. A model can distinguish them, so
every cache of its values must too. This module also formats values for traces.
"""

import builtins
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from operator import eq
from typing import Any

from model_check.core.errors import ModelError

PLAIN = frozenset({int, str, bytes, type(None)})
"""Types whose values are the same if they are equal."""
FROZEN_DICTS: tuple[type[Any], ...] = ()
"""``frozendict``, where Python has it."""
if sys.version_info >= (3, 15):
    FROZEN_DICTS = (builtins.frozendict,)


class Content:
    """A value as a dictionary key, compared by ``same``."""

    __slots__ = ("value",)

    def __init__(self, value: Any) -> None:
        """Wrap a hashable value."""
        self.value = value

    def __hash__(self) -> int:
        return hash(self.value)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Content) and same(self.value, other.value)


_EXACT = PLAIN | {Content}


def same(one: Any, other: Any) -> bool:
    """Return whether two values are equal, and all their parts are of the same types.

    Raises ``ModelError`` if they differ only in what their ``__eq__`` ignores.
    """
    if one is other:
        return True
    kind = one.__class__
    if kind is not other.__class__:
        return False
    return (_COMPARERS.get(kind) or _comparer(kind))(one, other)


def among(value: Any, others: Iterable[Any]) -> bool:
    """Return whether one of the others is the ``same`` as the value."""
    return any(same(value, other) for other in others)


class Numbering[T]:
    """Interned values, numbered in the order in which they were first seen."""

    def __init__(self) -> None:
        self.all: list[T] = []
        self._first: dict[int, int] = {}
        """For each hash, the number of the first value that has it."""
        self._others: dict[Content, int] = {}

    def of(self, value: T) -> int:
        """Return the number of a value; a new one gets the next."""
        new = len(self.all)
        number = self._first.setdefault(hash(value), new)
        if number != new and not same(self.all[number], value):
            number = self._others.setdefault(Content(value), new)
        if number == new:
            self.all.append(value)
        return number

    def find(self, value: T) -> int | None:
        """Return the number of a value, if it has one."""
        number = self._first.get(hash(value))
        if number is None or same(self.all[number], value):
            return number
        return self._others.get(Content(value))


class Numbered[T](dict[T, int]):
    """Interns keys that are made of numbers, in the order in which they are looked up."""

    def __init__(self, *first: T) -> None:
        super().__init__({key: number for number, key in enumerate(first)})
        self.all = [*first]

    def __missing__(self, key: T) -> int:
        number = self[key] = len(self.all)
        self.all.append(key)
        return number


def numbered(values: Iterable[Any]) -> list[int]:
    """Return a number for each value; values that are the ``same`` share one."""
    return [*map(Numbering[Any]().of, values)]


def _comparer(kind: Any) -> Callable[[Any, Any], bool]:
    """Return the comparison for values of a type. For a dataclass it is generated here."""
    found: Any = _are_tuples_same if issubclass(kind, tuple) else _are_others_same
    if is_dataclass(kind) and kind.__eq__ is not object.__eq__ and fields(kind):
        each = " and ".join(
            f"(a.{f.name} is b.{f.name} or same(a.{f.name}, b.{f.name}))" for f in fields(kind)
        )
        found = eval(f"lambda a, b: {each} or others(a, b)", {"same": same, "others": found})
    _COMPARERS[kind] = found
    return _COMPARERS[kind]


def _are_tuples_same(one: tuple[Any, ...], other: tuple[Any, ...]) -> bool:
    for left, right in zip(one, other):  # noqa: B905 (passing strict= is slower)
        if left is not right and not same(left, right):
            return False
    return len(one) == len(other)


def _are_sets_same(one: frozenset[Any], other: frozenset[Any]) -> bool:
    return one == other and (
        {*map(type, one), *map(type, other)} <= _EXACT or _are_others_same(one, other)
    )


def _are_mappings_same(one: Mapping[Any, Any], other: Mapping[Any, Any]) -> bool:
    """Compare the items in their order, which ``==`` ignores and a step can read."""
    return _are_tuples_same(tuple(one.items()), tuple(other.items()))


def _are_others_same(one: Any, other: Any) -> bool:
    return _are_equal(one, other) and _have_same_parts(one, other)


_COMPARERS: dict[type, Callable[[Any, Any], bool]] = {
    **dict.fromkeys((*PLAIN, bool), eq),
    frozenset: _are_sets_same,
}


def _are_equal(one: Any, other: Any) -> bool:
    """Compare two values with ``==``, or unhashable ones, such as lists, by their ``repr``."""
    if None in (type(one).__hash__, type(other).__hash__):
        return repr(one) == repr(other)
    return bool(one == other)


def _have_same_parts(one: Any, other: Any) -> bool:
    """Return whether two equal values of one type, other than tuple, have the same parts."""
    names = names_in(one) or ()
    match one:
        case Mapping() if not names:
            return _are_mappings_same(one, other)
        case _ if names or type(one).__hash__ is None:
            pass
        case Set():
            return len({*numbered([*one, *other])}) == len(one)
        case Sequence() if not isinstance(one, str | bytes | range):
            return all(map(same, one, other, strict=False))
        case _:
            names = attributes_in(one)
    for name in names:
        left = getattr(one, name, None)
        right = getattr(other, name, None)
        if _are_equal(left, right):
            if not same(left, right):
                return False
        elif isinstance(left, dict) and isinstance(right, dict) and left == right:
            if not _are_mappings_same(left, right):
                return False
        elif not name.startswith("_"):  # else it may be a hash that was computed before
            problem = f"two values of {type(one).__name__} compare equal but differ in {name}"
            raise ModelError(f"{problem}: compare that field in __eq__, or remove it")
    kind: Any = type(one)
    has_trivial_repr = kind.__repr__ is object.__repr__ or issubclass(kind, int)
    return bool(names) or has_trivial_repr or repr(one) == repr(other)


# --- Formatting -----------------------------------------------------------------------------------

CONTROL_CHARACTERS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
"""Characters that end a line, control a terminal or reverse the direction of text."""


def show(value: object) -> str:
    """Format a value on one line: with the names of its fields, sets sorted, bytes as text."""
    if isinstance(value, Enum) and type(value).__str__ in (Enum.__str__, int.__repr__):
        return value.name or str(value)  # without its type, unless it defines __str__
    if type(value).__str__ is object.__str__:  # it does not define __str__
        names = attributes_in(value) if type(value).__repr__ is object.__repr__ else names_in(value)
        if names is not None:
            inner = ", ".join(f"{name}={show(getattr(value, name))}" for name in names)
            return f"{type(value).__name__}({inner})" if inner else type(value).__name__
        if isinstance(value, frozenset):
            return "{" + ", ".join(sorted(map(show, value))) + "}"
        if isinstance(value, tuple):
            return "[" + ", ".join(map(show, value)) + "]"
        if isinstance(value, FROZEN_DICTS):
            pairs = (f"{show(key)}: {show(item)}" for key, item in value.items())
            return "{" + ", ".join(pairs) + "}"
    if isinstance(value, str | bytes) and not value:
        return "''"
    try:
        text = value.decode("utf-8", "backslashreplace") if isinstance(value, bytes) else str(value)
    except ValueError:  # Python writes no integer of more than 4,300 digits in decimal
        text = f"{value:#x}" if isinstance(value, int) else type(value).__name__
    return CONTROL_CHARACTERS.sub(lambda found: repr(found[0])[1:-1], text)


def written(value: object) -> str:
    """Return the ``repr`` of a value on one line, even that of a NumPy array."""
    try:
        return " ".join(repr(value).split())
    except ValueError:  # there is an integer in it that is too long
        return show(value)


def kind_of(value: object) -> str:
    """Return the kind under which a value is counted.

    That is the string or ``Enum`` member that the value is or begins with, or else its type's name.
    """
    first = value
    if isinstance(value, tuple) and value and names_in(value) is None:
        first = value[0]
    return show(first) if isinstance(first, str | Enum) else type(value).__name__


def names_in(value: object) -> tuple[str, ...] | None:
    """Return the field names of a dataclass or a ``NamedTuple``; ``None`` for other values."""
    kind: Any = type(value)
    return _names_in(kind)


@cache
def _names_in(kind: type[Any]) -> tuple[str, ...] | None:
    if is_dataclass(kind):
        return tuple(field.name for field in fields(kind))
    return getattr(kind, "_fields", None) if issubclass(kind, tuple) else None


def attributes_in(value: object) -> tuple[str, ...]:
    """Return the names of a value's attributes, whether in slots or in a dictionary."""
    slots = [vars(kind).get("__slots__", ()) for kind in type(value).__mro__]
    names = [name for some in slots for name in ([some] if isinstance(some, str) else some)]
    names = [name for name in names if not name.startswith("__") and hasattr(value, name)]
    return (*names, *getattr(value, "__dict__", ()))
