"""Constants: the unchangeable objects that a program has a name for, such as ``UNSET = Unset()``.

A command may compare them with ``is``. So data has their name beside their value, and a reader
takes its own object of that name. A name is bare if the value's class or the module of that has
it, and otherwise ``MODULE PATH``.
"""

import builtins
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from copy import copy
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any, NamedTuple, Self
from uuid import UUID

from msgspec import Struct

from impl.embedding.codec import namespaces
from impl.embedding.codec.base import Unreadable
from impl.embedding.codec.comparison import attributes_of, fields_of, is_identical
from impl.embedding.codec.namespaces import SCRIPT, Binding

SCALARS = type(None), int, float, str, bytes, Decimal, UUID, date, time, timedelta, Enum
LIBRARY = "impl.embedding."


class Constant(NamedTuple):
    """An object with its name."""

    name: str
    value: object


class Constants(dict[type, dict[int, Constant]]):
    """The constants that the code of a replicated class can see: by class, and then by ``id``."""

    def __init__(self, home: type = object) -> None:
        self._homes = home.__mro__[:-1]
        self._watched: list[Mapping[str, Any]] = []
        """Where a name may still be added, apart from the modules that are yet to be imported."""
        self._size = 0

    def current(self) -> Self:
        """Return this table, after forgetting it if the program has gained a name meanwhile."""
        if self._measure() != self._size:
            self.clear()
            self._watched = []
            self._size = self._measure()
        return self

    def _measure(self) -> int:
        return len(sys.modules) + sum(map(len, self._watched))

    def __missing__(self, kind: type) -> dict[int, Constant]:
        found: dict[int, Constant] = {}
        if may_have_constants(kind):
            near = [*dict.fromkeys(each.__module__ for each in (*self._homes, kind))]
            self._watch([vars(kind), *map(namespaces.of_module, near), *namespaces.unfinished()])
            bindings = [*_bindings(kind, near, self._homes)]
            for binding in sorted(bindings, key=lambda each: _is_in_script(each, near)):
                if id(binding.value) not in found and is_constant(binding.value):
                    module = SCRIPT if _is_in_script(binding, near) else binding.module
                    name = f"{module} {binding.path}".lstrip()
                    found[id(binding.value)] = Constant(name, binding.value)
        self[kind] = found
        return found

    def _watch(self, scopes: Iterable[Mapping[str, Any]]) -> None:
        for scope in scopes:
            if not any(scope is each for each in self._watched):
                self._watched.append(scope)
                self._size += len(scope)


def _is_in_script(binding: Binding, near: list[str]) -> bool:
    """Return whether a reader must not import the module of a name, since it may start a member."""
    if binding.module in ("", SCRIPT, *near):
        return binding.module == SCRIPT
    return any(map(_can_start_member, [*namespaces.of_module(binding.module).values()]))


def _can_start_member(value: object) -> bool:
    """Return whether a global is the library, one of its classes, or an instance of one."""
    kind = value if issubclass(type(value), type) else type(value)
    is_library = value is not None and value is sys.modules.get("checked_raft")
    return is_library or str(vars(kind).get("__module__")).startswith(LIBRARY)


def may_have_constants(kind: type) -> bool:
    """Return whether a class is a record that refuses assignments, or has no field to assign."""
    if (fields := fields_of(kind)) is None:
        return False
    if issubclass(kind, Struct):
        return not fields or kind.__struct_config__.frozen
    return not fields or any("__setattr__" in vars(base) for base in kind.__mro__[:-1])


def _bindings(kind: type, modules: Iterable[str], classes: Iterable[type]) -> Iterator[Binding]:
    """Yield the names of the instances of a class, the nearest first.

    In the given modules and classes any name counts, and elsewhere one in capitals.
    """
    for scope in namespaces.of_module(kind.__module__), vars(kind):
        yield from (Binding("", name, v) for name, v in [*scope.items()] if type(v) is kind)
    near = [binding for module in modules for binding in namespaces.in_module(module)]
    near += [binding for each in classes for binding in namespaces.in_class(each)]
    yield from (binding for binding in near if type(binding.value) is kind)
    yield from namespaces.in_capitals(kind)


def constant_for(value: object, name: str) -> object:
    """Return the constant that a decoded value is a copy of, or else the value.

    The name may be a variable of the writer's script, or may have another value by now. Then the
    data is still whole, and nothing here can be compared with it.
    """
    kind: type = type(value)
    try:
        candidates = _named(kind, name, len(sys.modules))
    except LookupError:
        is_renamed = namespaces.is_in_capitals(name.partition(" ")[2] or name)
        candidates = [each.value for each in Constants()[kind].values()] if is_renamed else []
    for constant in candidates:
        if all(
            is_identical(getattr(value, n), getattr(constant, n)) for n in fields_of(kind) or ()
        ):
            return constant
    return value


@lru_cache(1024)
def _named(kind: type, name: str, _loaded_modules: int) -> list[object]:
    """Return the constants of a name. Raises ``LookupError``, which is not cached."""
    module, _, path = name.partition(" ") if " " in name else ("", "", name)
    found = _bound_to(kind, module, path)
    if not found and module and namespaces.is_in_capitals(path):
        namespaces.load(module)  # a command may import it only when it runs
        found = _bound_to(kind, module, path)
    if not found:
        raise LookupError(name)
    return found


def _bound_to(kind: type, module: str, path: str) -> list[object]:
    classes = []
    if "<locals>" in path:
        with suppress(Unreadable):
            classes = [namespaces.loaded_class(module, path.rpartition(".")[0], object)]
    bindings = _bindings(kind, [module, SCRIPT], classes)
    alike = [each for each in bindings if each.path == path and is_constant(each.value)]
    exact = [each.value for each in alike if each.module == module]
    # One member's script may be a module of another, which imports it.
    return exact or [each.value for each in alike if SCRIPT in (module, each.module)]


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
