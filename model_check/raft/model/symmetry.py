"""Permute the process IDs in any value of ``spec``, guided by its types, for symmetry reduction."""

import typing
from collections.abc import Callable, Mapping
from dataclasses import fields, is_dataclass
from functools import cache
from types import UnionType
from typing import Any, get_args, get_origin, get_type_hints

from spec._util.fast_replace import replace
from spec.state import ClientId, IndexOf, ServerId

PROCESS_IDS = (ServerId, ClientId)
"""The types whose values are process ids."""
Renamer = Callable[[Mapping[int, int], Any], Any]


def rename(renaming: Mapping[int, int], kind: Any, value: Any) -> Any:
    """Rename every process id in ``value``, whose declared type is ``kind``."""
    renamer = _renamer(kind)
    return value if renamer is None else renamer(renaming, value)


@cache
def _renamer(kind: Any) -> Renamer | None:
    """Return the function that renames values of a type; ``None`` if they hold no process ID."""
    if kind in PROCESS_IDS:
        return lambda renaming, value: renaming[value]
    if kind is IndexOf:
        return lambda renaming, value: IndexOf.of(
            {ServerId(renaming[i]): n for i, n in value.items()}
        )
    if is_dataclass(kind):
        hints = get_type_hints(kind, include_extras=True)
        parts = [(f.name, _renamer(hints[f.name])) for f in fields(kind)]
        affected = [(name, renamer) for name, renamer in parts if renamer is not None]
        if not affected:
            return None

        def renamed_record(renaming: Mapping[int, int], value: Any) -> Any:
            if type(value) is not kind:  # a rule stored the wrong type; a property will report it
                return rename(renaming, type(value), value)
            changes = {name: renamer(renaming, getattr(value, name)) for name, renamer in affected}
            return _reuse_if_equal(value, replace(value, **changes))

        return renamed_record
    arguments = get_args(kind)
    if get_origin(kind) in (UnionType, typing.Union):
        if all(_renamer(option) is None for option in arguments):
            return None
        # At run time a process ID is an int, and a tuple does not carry its item type, so map each
        # run-time type back to the declared one.
        options = {
            int if option in PROCESS_IDS else get_origin(option) or option: option
            for option in arguments
        }
        return lambda renaming, value: rename(
            renaming, options.get(type(value), type(value)), value
        )
    renamed = _renamer(arguments[0]) if arguments else None
    collection = get_origin(kind)
    if renamed is not None and collection in (frozenset, tuple):
        return lambda renaming, value: _reuse_if_equal(
            value, collection(renamed(renaming, v) for v in value)
        )
    return None


def _reuse_if_equal[T](before: T, after: T) -> T:
    """Return ``before`` if renaming changed nothing, since identical objects compare fastest."""
    return before if after == before else after
