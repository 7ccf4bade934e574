"""Find the user's classes and objects by their names, and the names of objects."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from importlib import import_module
from threading import Thread
from types import MappingProxyType, ModuleType
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from impl.embedding.codec.base import Unreadable

SCRIPT = "__main__"
IMPORT_S = 10.0
"""How long a reader waits for the import of a module that its data names."""
MAX_TABLE = 1000
"""A dict, list or tuple with more items is data, and gives them no names."""


class Binding(NamedTuple):
    """A name of an object, such as ``UNSET``, ``Shop.UNSET`` or ``MARKERS['unset']``."""

    module: str
    path: str
    value: Any


def is_in_capitals(path: str) -> bool:
    """Return whether a path ends with a name that is written as that of a constant."""
    return path.partition("[")[0].rpartition(".")[2].isupper()


def of_module(name: str) -> Mapping[str, Any]:
    """Return the globals of a loaded module. No code of it runs, even if it is a lazy one."""
    module = sys.modules.get(name)
    if not issubclass(type(module), ModuleType):
        return MappingProxyType({})
    scope: Mapping[str, Any] = object.__getattribute__(module, "__dict__")
    return scope


def in_module(name: str, *, only_capitals: bool = False) -> Iterator[Binding]:
    """Yield the globals of a module, the attributes of its classes, and the items of its tables."""
    scope = of_module(name)
    yield from _in_scope(scope, name, "", only_capitals)
    for value in [*scope.values()]:
        if issubclass(type(value), type) and vars(value).get("__module__") == name:
            yield from in_class(value, only_capitals=only_capitals)


def in_class(kind: type, *, only_capitals: bool = False) -> Iterator[Binding]:
    return _in_scope(vars(kind), kind.__module__, f"{kind.__qualname__}.", only_capitals)


def _in_scope(
    scope: Mapping[str, Any], module: str, prefix: str, only_capitals: bool
) -> Iterator[Binding]:
    # ``isinstance`` would make a proxy load what it stands for.
    for name, value in [*scope.items()]:
        has_capitals = type(name) is str and name.isupper()
        is_table = type(value) in (dict, MappingProxyType, list, tuple)
        if has_capitals and is_table and len(value) <= MAX_TABLE:
            items = enumerate(value) if type(value) in (list, tuple) else value.items()
            for key, item in [*items]:
                if not _is_built_in(item):
                    yield Binding(module, f"{prefix}{name}[{key!r}]", item)
        elif (has_capitals or not only_capitals) and not _is_built_in(value):
            yield Binding(module, f"{prefix}{name}", value)


def _is_built_in(value: object) -> bool:
    return type(value).__module__ == "builtins"


# --- The whole program ----------------------------------------------------------------------------

_searched: WeakKeyDictionary[ModuleType, tuple[int, list[Binding]]] = WeakKeyDictionary()
"""For each module, how many globals it had when it was searched, and what was found."""


def unfinished() -> list[Mapping[str, Any]]:
    """Return the globals of the script, and of the modules whose import has not ended."""
    return _unfinished(len(sys.modules))


@lru_cache(1)
def _unfinished(_loaded_modules: int) -> list[Mapping[str, Any]]:
    scopes = map(of_module, [*sys.modules])
    running = [each for each in scopes if getattr(each.get("__spec__"), "_initializing", False)]
    return [of_module(SCRIPT), *running]


def in_capitals(kind: type) -> list[Binding]:
    """Return the names in capitals that any loaded module has for instances of a class."""
    return _by_class(len(sys.modules), sum(map(len, unfinished()))).get(id(kind), [])


@lru_cache(1)
def _by_class(_loaded_modules: int, _unfinished_names: int) -> dict[int, list[Binding]]:
    found: dict[int, list[Binding]] = {}
    for name, module in sorted(sys.modules.copy().items()):
        is_standard = name.partition(".")[0] in sys.stdlib_module_names
        if is_standard or not (size := len(of_module(name))):
            continue
        if _searched.get(module, (0, []))[0] != size:
            _searched[module] = size, [*in_module(name, only_capitals=True)]
        for binding in _searched[module][1]:
            found.setdefault(id(type(binding.value)), []).append(binding)
    return found


def load(module: str) -> None:
    """Import a module that data names, if it exists and is not loaded."""

    def run() -> None:
        with suppress(ImportError):
            import_module(module)

    if module not in sys.modules:
        # The import waits for ever if it needs a module that is itself waiting for this start.
        importing = Thread(target=run, daemon=True)
        importing.start()
        importing.join(IMPORT_S)


def loaded_class(module: str, name: str, base: type) -> type:
    """Find a subclass of ``base`` without importing anything. Raises ``Unreadable``.

    The class may be local to a function, and its module may be ``__main__`` on one side.
    """
    found = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    if isinstance(found, type) and issubclass(found, base):
        return found
    kinds = [base]
    for kind in kinds:
        kinds += type.__subclasses__(kind)
    candidates = [kind for kind in kinds if kind.__qualname__ == name]
    same = [kind for kind in candidates if kind.__module__ == module]
    moved = [kind for kind in candidates if "__main__" in (module, kind.__module__)]
    if not (same or moved):
        raise Unreadable(f"{module}.{name} is not loaded in this process")
    return (same or moved)[-1]
