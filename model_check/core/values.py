"""Two values are the same if ``pickle`` would save the same of them, with sets in any order.

So classes count, and the order of a mapping, and every attribute. ``==``, ``hash`` and ``repr`` are
never asked: they may ignore what a step can read. An object without ``__eq__`` is the same only as
itself, and so is a constant that the model compares with ``is``.

This module also formats values for traces.
"""

import builtins
import re
import sys
import types
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, cached_property, partial
from types import (
    CellType,
    FunctionType,
    MappingProxyType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
)
from typing import Any, cast

PLAIN = frozenset({int, str, bytes, type(None)})
"""Types whose values are their own contents."""
FROZEN_DICTS: tuple[type[Any], ...] = ()
"""``frozendict``, where Python has it."""
if sys.version_info >= (3, 15):
    FROZEN_DICTS = (builtins.frozendict,)


SMALL_NUMBERS = frozenset(range(8))


class Met:
    """What decides, in the present search, how values are compared and calls are checked."""

    def __init__(self) -> None:
        self.looks_for_sets = False
        self.sets = False
        """Whether a value has had a set with several orders; see ``set_orders``."""
        self.constants: dict[int, object] = {}
        """The values that differ from their equal copies, by their ``id``."""


MET = Met()


@contextmanager
def new_search(constants: Iterable[object]) -> Iterator[None]:
    """Begin without any set, and with these constants."""
    outer = MET.looks_for_sets, MET.sets, MET.constants
    MET.looks_for_sets, MET.sets, MET.constants = True, False, {id(c): c for c in constants}
    _READERS.clear()
    try:
        yield
    finally:
        MET.looks_for_sets, MET.sets, MET.constants = outer
        _READERS.clear()


def contents(value: Any, within: tuple[int, ...] = ()) -> Hashable:
    """Return all that a value holds now, as tuples that are equal only if the values are the same.

    ``within`` has the identities of the objects around it, to which it may refer back.
    """
    if (kind := value.__class__) in PLAIN:
        return value  # type: ignore[no-any-return]
    return _READERS[kind](value, within)


class Content:
    """A value as a dictionary key, compared by ``same``."""

    __slots__ = ("key", "value")

    def __init__(self, value: Any, key: Hashable = None) -> None:
        """Take the value apart, unless it comes with a ``key`` that does the same."""
        self.value, self.key = value, contents(value) if key is None else key

    def __hash__(self) -> int:
        return hash(self.key)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Content) and self.key == other.key


def same(one: Any, other: Any) -> bool:
    """Return whether two values have the same contents."""
    return one is other or contents(one) == contents(other)


def among(value: Any, others: Iterable[Any]) -> bool:
    """Return whether one of the others is the ``same`` as the value."""
    return contents(value) in map(contents, others)


class Numbering[T]:
    """Interned values, numbered in the order in which they were first seen."""

    def __init__(self) -> None:
        self.all: list[T] = []
        self._numbers: dict[Hashable, int] = {}

    def of(self, value: T) -> int:
        """Return the number of a value; a new one gets the next."""
        new = len(self.all)
        number = self._numbers.setdefault(contents(value), new)
        if number == new:
            self.all.append(value)
        return number

    def find(self, value: T) -> int | None:
        """Return the number of a value, if it has one."""
        return self._numbers.get(contents(value))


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


def _of_object(value: Any, within: tuple[int, ...]) -> Hashable:
    """Read any object as ``pickle`` does. One that it cannot read is the same only as itself."""
    if id(value) in within:
        return id, within[::-1].index(id(value))
    kind: Any = type(value)
    parts = None
    identity = id(value) if kind.__eq__ is object.__eq__ and kind is not FunctionType else None
    with suppress(TypeError):
        hash(value)  # it may keep its hash in an attribute
    try:
        parts = parts_of(value)
    except Exception:
        identity = id(value)
    return kind, identity, contents(parts, (*within, id(value)))


def recipe(value: Any) -> tuple[Any, Any, Any, tuple[Any, ...], tuple[Any, ...]]:
    """Return a function that makes an object; its arguments, state, items and pairs.

    These are what ``pickle`` saves, which lacks only functions, their cells and bound methods.
    """
    make: Any
    state: Any
    if isinstance(value, MethodType):
        return MethodType, (value.__func__, value.__self__), None, (), ()
    if isinstance(value, CellType):
        return CellType, (), (None, {"cell_contents": value.cell_contents}), (), ()
    if isinstance(value, FunctionType):
        make = _MAKERS.setdefault(
            (id(value.__code__), id(value.__globals__)),
            partial(FunctionType, value.__code__, value.__globals__),
        )
        state = vars(value), {"__kwdefaults__": value.__kwdefaults__}
        return make, (value.__name__, value.__defaults__, value.__closure__), state, (), ()
    if isinstance(reduced := value.__reduce_ex__(4), str):  # the name of a global
        return _MAKERS.setdefault(id(value), lambda: value), (), None, (), ()
    make, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
    if getattr(value.__getstate__, "__module__", "") == "dataclasses":  # it has only the fields
        state = object.__getstate__(value)
    return make, arguments, state, (*(items or ()),), (*(pairs or ()),)


_MAKERS: dict[object, Callable[..., object]] = {}
"""One function for each code or global, so that equal recipes have the same."""


def parts_of(value: Any) -> tuple[Any, ...]:
    """Return all that an object holds. Raises if ``pickle`` could not save it."""
    if type(value) in (list, dict, MappingProxyType):
        return tuple(value if type(value) is list else value.items())
    make, arguments, state, *more = recipe(value)
    if type(state) is dict:
        state = tuple(pair for pair in state.items() if not _is_cache(value, *pair)) or None
    is_ours = type(make) is partial or getattr(make, "__module__", "") == __name__
    return id(make) if is_ours else getattr(make, "__name__", ""), arguments, state, *more


def _is_cache(value: object, name: str, held: object) -> bool:
    """Return whether an attribute is a ``cached_property`` that holds what it would compute."""
    declared = getattr(type(value), name, None)
    return type(declared) is cached_property and same(held, declared.func(value))


def _of_tuple(value: tuple[Any, ...], within: tuple[int, ...]) -> Hashable:
    if type(value) is tuple:
        for item in value:  # for short tuples, a loop is twice as fast as ``all`` or ``map``
            if type(item) not in PLAIN:
                break
        else:
            return value
    return type(value), *[
        v if type(v) in PLAIN else _READERS[v.__class__](v, within) for v in value
    ]


def _of_set(value: Any, within: tuple[int, ...]) -> Hashable:
    if MET.looks_for_sets and not (value <= SMALL_NUMBERS or has_one_order(value)):
        MET.looks_for_sets, MET.sets = False, True
    if type(value) is frozenset and PLAIN.issuperset(map(type, value)):
        return value
    members = [*value.__class__.__iter__(value)]  # ``set_orders`` must not count this
    if value.__class__ is frozenset and PLAIN.issuperset(map(type, members)):
        return frozenset(members)
    return value.__class__, len(value), frozenset([contents(v, within) for v in members])


def resolved(variable: Any) -> Any:
    """Return what a ``lazy`` import stands for, and any other value of a module as it is."""
    if sys.version_info >= (3, 15) and type(variable) is types.LazyImportType:
        with suppress(ImportError):  # no code can use it either
            return variable.resolve()
    return variable


def is_unique(value: object) -> bool:
    """Return whether a value has no equal copy."""
    kind: Any = type(value)
    return value is None or issubclass(kind, Enum | bool) or kind.__eq__ is object.__eq__


def has_one_order(members: Collection[Any]) -> bool:
    """Return whether all sets of these members have the same order, in every run of Python.

    A number is its own place in a set's table, which has at least eight, and is at most 3/5 full.
    """
    places = max(8, 5 * len(members) // 3)
    return len(members) < 2 or all(isinstance(m, int) and 0 <= m < places for m in members)


Reader = Callable[[Any, tuple[int, ...]], Hashable]
_OF_CLASSES: dict[type, Reader] = {
    bool: lambda value, _: (bool, value),
    float: lambda value, _: (float, value.hex()),
    Content: lambda value, _: (Content, value.key),
    set: _of_set,
    frozenset: _of_set,
}


class _Readers(dict[type, Reader]):
    """Those of the present search. The quick readers look here, to save a call of ``contents``."""

    def __missing__(self, kind: type) -> Reader:
        """Make a reader. Only that of a class with constants looks for those."""
        plain = _OF_CLASSES.get(kind) or _OF_CLASSES.setdefault(kind, _new_reader(kind))

        def of_constant(value: Any, within: tuple[int, ...]) -> Hashable:
            found = plain(value, within)
            return (id(value), found) if id(value) in MET.constants else found

        has_constants = kind in map(type, MET.constants.values())
        return self.setdefault(kind, of_constant if has_constants else plain)


_READERS = _Readers()


def _new_reader(kind: Any) -> Reader:
    """Return a reader. All but ``_of_object`` are only its quicker forms."""
    found: Any = _of_object
    if issubclass(kind, type | Enum | ModuleType):
        found = lambda value, _: (kind, id(value))  # noqa: E731
    elif issubclass(kind, tuple) and not kind.__dictoffset__:
        found = _of_tuple
    elif _holds_only_fields(kind):
        names = [field.name for field in fields(kind)]
        read = "v if type(v := a.{}) in plain else readers[v.__class__](v, within), "
        each = "".join(map(read.format, names))
        has_more = f"[*a.__dict__] != {names}" if kind.__dictoffset__ else "False"
        scope = {"kind": kind, "plain": PLAIN, "readers": _READERS, "any": _of_object}
        found = eval(f"lambda a, within: any(a, within) if {has_more} else (kind, {each})", scope)
    return cast("Reader", found)


def _holds_only_fields(kind: Any) -> bool:
    """Return whether a class is a frozen dataclass with ``__eq__``, and no slots but its fields."""
    if not (hasattr(kind, "__dataclass_params__") and kind.__dataclass_params__.frozen):
        return False
    if any(type(getattr(kind, name, None)) is cached_property for name in dir(kind)):
        return False
    slots = {name for base in kind.__mro__ for name in vars(base).get("__slots__", ())}
    has_own_state = getattr(kind.__getstate__, "__module__", "dataclasses") != "dataclasses"
    names = set() if kind.__dictoffset__ else {field.name for field in fields(kind)}
    return slots == names and kind.__eq__ is not object.__eq__ and not has_own_state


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
    members = (
        each
        for kind in type(value).__mro__
        if "__slots__" in vars(kind)
        for each in vars(kind).items()
    )
    names = [n for n, slot in members if type(slot) is MemberDescriptorType and hasattr(value, n)]
    return (*names, *getattr(value, "__dict__", ()))
