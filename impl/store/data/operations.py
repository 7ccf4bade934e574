"""Declares the operations on keys, with all that the rest of the server must know about each.

A method of ``Database`` becomes an operation by ``@read`` or ``@write``. Dispatch, version checks,
dry runs, batching, cache tracking and the flags in ``COMMAND`` follow from that. The defaults are
safe for any operation. A released operation never changes its arguments or its behaviour.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import IntEnum, auto
from typing import Any

from impl.machine import Result

FIRST = 3
"""The first wire version."""


class Stores(IntEnum):
    """The most that an operation can store. Each level includes those before it."""

    NOTHING = auto()
    ARGUMENTS = auto()
    """Its arguments or a 64-bit integer, so the command's size bounds its growth and its cost."""
    SAME_VALUE = auto()
    """An existing value under another name or expiry, which is copied for watchers."""
    LONGER_VALUE = auto()
    """An existing value with its arguments added, which may exceed ``max-value``."""
    ANYTHING = auto()
    """Far more than the command contains, so only a dry run shows how much."""


@dataclass(frozen=True, slots=True)
class Declaration:
    """One operation."""

    method: Callable[..., Result]
    since: int
    """The first wire version that has it."""
    writes: bool
    stores: Stores = Stores.NOTHING
    is_cheap: bool = False
    """Whether it is a read that copies no value, and so may share a log entry with writes."""
    reads_keys: bool = False
    """Whether it is a read whose arguments of type ``bytes`` are keys, which caches track."""


OPERATIONS: dict[str, Declaration] = {}
"""All operations on keys, by name. Importing ``impl.store.data.database`` fills it."""


def read[Method: Callable[..., Result]](
    since: int, *, is_cheap: bool = False, takes_keys: bool = True
) -> Callable[[Method], Method]:
    """Declare an operation that changes nothing. It has the method's name, without ``_``."""
    return _declare("", since=since, writes=False, is_cheap=is_cheap, reads_keys=takes_keys)


def write[Method: Callable[..., Result]](
    since: int, stores: Stores = Stores.ANYTHING, *, name: str = ""
) -> Callable[[Method], Method]:
    """Declare an operation that changes keys. By default it is named as by ``read``."""
    return _declare(name, since=since, writes=True, stores=stores)


def _declare[Method: Callable[..., Result]](name: str, **about: Any) -> Callable[[Method], Method]:
    def declare(method: Method) -> Method:
        OPERATIONS[name or method.__name__.removeprefix("_")] = Declaration(method, **about)
        return method

    return declare


def newest_version() -> int:
    """Return the first wire version that has all operations."""
    return max(declaration.since for declaration in OPERATIONS.values())


def stored_by(name: object) -> Stores:
    """Return what an operation can store; nothing, if it is not about the keys of one database."""
    declaration = OPERATIONS.get(str(name))
    return Stores.NOTHING if declaration is None else declaration.stores


def names_in(operation: object) -> set[str]:
    """Return the names and options in a nested operation."""
    parts = [operation]
    for part in parts:
        if isinstance(part, list | tuple):
            parts += part
    return {part for part in parts if isinstance(part, str)}


def keys_read(operation: object) -> Iterator[bytes]:
    """Yield the keys that the reads in an operation name."""
    match operation:
        case ["in", _, inner]:
            yield from keys_read(inner)
        case [str(name), *arguments] if name in OPERATIONS and OPERATIONS[name].reads_keys:
            yield from (argument for argument in arguments if isinstance(argument, bytes))
