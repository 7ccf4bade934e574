"""Compare the JSON values of a log with the values of a model."""

from collections.abc import Iterator, Mapping, Sequence, Set
from enum import Enum
from typing import Any

from model_check.core.values import names_in


def matches(logged: Any, value: Any) -> bool:
    """Return whether a JSON value can stand for a value of the model.

    A record is an object, which may leave fields out. A set is an array in any order.
    """
    if (names := names_in(value)) and isinstance(logged, dict):
        return all(key in names and matches(logged[key], getattr(value, key)) for key in logged)
    match value:
        case Enum():
            return matches(logged, value.value)
        case Mapping():
            items = {str(to_json(key)): inner for key, inner in value.items()}
            is_object = isinstance(logged, dict) and logged.keys() == items.keys()
            return is_object and all(matches(logged[key], items[key]) for key in items)
        case Set() | Sequence() if not isinstance(value, str | bytes):
            if not isinstance(logged, list) or len(logged) != len(value):
                return False
            if isinstance(value, Sequence):
                return all(map(matches, logged, value, strict=True))
            table = [[matches(one, member) for member in value] for one in logged]
            return all(map(any, table)) and all(map(any, zip(*table, strict=True)))
    # JSON has one type of numbers, but true is not one of them.
    return bool(logged == to_json(value)) and isinstance(logged, bool) == isinstance(value, bool)


def to_json(value: object) -> Any:
    """Return one of the JSON values that match a value of the model."""
    if names := names_in(value):
        return {name: to_json(getattr(value, name)) for name in names}
    match value:
        case Enum():
            return to_json(value.value)
        case Mapping():
            return {str(to_json(key)): to_json(inner) for key, inner in value.items()}
        case Set():
            return sorted(map(to_json, value), key=repr)
        case Sequence() if not isinstance(value, str | bytes):
            return [*map(to_json, value)]
    return value if isinstance(value, str | int | float | None) else str(value)


def scalars_in(logged: Any) -> Iterator[object]:
    """Yield the scalars of a JSON value. If it ``matches`` a value, ``to_json`` gives them all."""
    if isinstance(logged, dict | list):
        for part in logged.values() if isinstance(logged, dict) else logged:
            yield from scalars_in(part)
    else:
        yield logged
