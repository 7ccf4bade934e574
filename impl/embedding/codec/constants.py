"""Constants: the unchangeable objects that a program has a name for, such as ``UNSET = Unset()``.

A command may compare them with ``is``. So data has their name beside their value, and a reader
takes its own object of that name.
"""

from __future__ import annotations

import builtins
import sys
from collections.abc import Collection, Iterator
from copy import copy
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache, reduce
from typing import NamedTuple
from uuid import UUID

from msgspec import Struct

from impl.embedding.codec.comparison import attributes_of, fields_of, is_identical

SCALARS = type(None), int, float, str, bytes, Decimal, UUID, date, time, timedelta, Enum


class Constant(NamedTuple):
    """The name is bare if the value's class or its module has it, or else ``MODULE PATH``."""

    name: str
    value: object


Constants = dict[int, Constant]
"""By the ``id`` of the value."""


def constants_of(kinds: Collection[type], home: type = object) -> Constants:
    """Find the constants of some classes, in them, in the class ``home``, and in their modules."""
    found: Constants = {}
    for prefix, owner, wanted in _owners(kinds, home):
        for name, value in dict(getattr(owner, "__dict__", {})).items():
            if type(value) in wanted and id(value) not in found and is_constant(value):
                found[id(value)] = Constant(prefix + name, value)
    return found


def _owners(kinds: Collection[type], home: type) -> Iterator[tuple[str, object, Collection[type]]]:
    """Yield where to look. The first name counts, so those of a script come last."""
    for kind in kinds:
        yield "", sys.modules.get(kind.__module__), (kind,)
        yield "", kind, (kind,)
    bases = home.__mro__[:-1] if kinds else ()
    modules = dict.fromkeys(kind.__module__ for kind in (*bases, *kinds))
    for module in sorted(modules, key="__main__".__eq__):
        yield f"{module} ", sys.modules.get(module), kinds
    for base in bases:
        yield f"{base.__module__} {base.__qualname__}.", base, kinds


def constant_for(value: object, name: str) -> object:
    """Return the constant that a decoded value is a copy of, or else the value.

    The name may be a variable of the writer's script, or may have another value by now. Then the
    data is still whole, and nothing here can be compared with it.
    """
    kind: type = type(value)
    try:
        candidates = [_named(kind, name)]
    except LookupError:
        is_renamed = name.rpartition(" ")[2].isupper()
        candidates = [each.value for each in constants_of([kind]).values() if is_renamed]
    for constant in candidates:
        pairs = ((getattr(value, n), getattr(constant, n)) for n in fields_of(kind) or ())
        if all(is_identical(*pair) for pair in pairs):
            return constant
    return value


@lru_cache(1024)
def _named(kind: type, name: str) -> object:
    module, _, path = name.rpartition(" ")
    for owner in [sys.modules.get(module)] if module else [kind, sys.modules.get(kind.__module__)]:
        found = reduce(lambda outer, step: getattr(outer, step, None), path.split("."), owner)
        if type(found) is kind and is_constant(found):
            return found
    raise LookupError(name)


def is_constant(value: object) -> bool:
    """Return whether nothing in a value can change. A sentinel without attributes counts."""
    if isinstance(value, (*SCALARS, type)):
        return True
    if isinstance(value, tuple | frozenset):
        return all(map(is_constant, value))
    if sys.version_info >= (3, 15) and type(value) is builtins.frozendict:
        return all(map(is_constant, value.items()))
    if not (parts := attributes_of(value)):
        is_bare = type(value).__new__ is object.__new__ or isinstance(value, Struct)
        return is_bare or _is_its_own_copy(value)
    is_container = isinstance(value, list | dict | set)
    return not is_container and _is_frozen(value) and all(map(is_constant, parts.values()))


def _is_its_own_copy(value: object) -> bool:
    """Return whether Python takes a built-in object for unchangeable, as it does ``...``."""
    try:
        return copy(value) is value
    except Exception:  # a lock, for example, cannot be copied
        return False


def _is_frozen(value: object) -> bool:
    """Return whether a record refuses assignments, as frozen dataclasses, structs and attrs do."""
    try:  # it assigns the value that the attribute has
        setattr(value, *next(iter(attributes_of(value).items())))
    except AttributeError:
        return True
    except Exception:  # of a built-in class, or of the user's setter
        pass
    return False
