"""Refuse code whose result depends on the order of a set that it gets.

That order differs between runs of Python, and between equal sets. So once a search has met a set
with several orders, each call of the model is repeated with its sets reversed. If it iterates over
one, it is also repeated with each member as the first. Earlier calls had no such set.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from copy import deepcopy
from operator import is_
from typing import Any

from model_check.core.errors import FAULTS, ModelError, definition_of
from model_check.core.values import MET, PLAIN, contents, has_one_order, is_unique, parts_of

REMEMBERED = 1 << 18
OPERATIONS = (
    *("__or__", "__and__", "__sub__", "__xor__", "__ror__", "__rand__", "__rsub__", "__rxor__"),
    *("union", "intersection", "difference", "symmetric_difference", "copy"),
)
"""They make a set out of another one."""
_copies: dict[int, Any] = {}
"""The reordered copy of each recent value, by its ``id``. Arguments share most of their parts."""
_originals: list[object] = []
"""Those values, which keep their ``id`` only while they are alive."""


class _Order:
    """The order of the present call."""

    first = 0
    """The place of the first member in the reversed set."""
    longest = 0
    """The size of the largest set that was iterated over."""


def _reordered(base: Any) -> type:
    """Return a class of sets that pass for those of a built-in one, but iterate in ``_Order``."""

    def iterate(self: Any) -> Iterator[Any]:
        if has_one_order(members := [*base.__iter__(self)]):
            return iter(members)
        _Order.longest, first = max(_Order.longest, len(members)), _Order.first % len(members)
        members.reverse()
        return iter(members[first:] + members[:first])

    def operation(name: str) -> Callable[..., Any]:
        def apply(*sets: Any) -> Any:
            found = getattr(base, name)(*sets)
            return found if found is NotImplemented else kind(found)

        return apply

    methods = {name: operation(name) for name in OPERATIONS}
    kind = type(base.__name__, (base,), {"__class__": base, "__iter__": iterate, **methods})
    return kind


REORDERED = {kind: _reordered(kind) for kind in (set, frozenset)}


def require_any_order(
    function: Callable[..., Any],
    arguments: Sequence[Any],
    key: Callable[[Any], Hashable] = contents,
) -> None:
    """Raise ``ModelError`` if the ``key`` of a call's result depends on the order of a set.

    The caller asks ``MET.sets`` first, so that a model without such sets pays nothing.
    """
    others = [*map(_remembered, arguments)]
    if all(map(is_, others, arguments, strict=True)):
        return

    def result(given: Sequence[Any], first: int) -> Hashable:
        _Order.first = first
        try:
            return key(function(*given))
        except ModelError:
            raise
        except FAULTS:  # the caller reports it
            return Exception

    _Order.longest = 0
    found = {result(others, 0)}
    if members := _Order.longest:
        found |= {result(arguments, 0), *(result(others, first) for first in range(1, members))}
    if len(found) > 1:
        name = getattr(function, "__name__", "a function")
        problem = f"{name}() of the model depends on the order of a set: use min() or sorted()"
        raise ModelError(problem).at(definition_of(function))


def in_any_order(items: Any) -> Hashable:
    """Return a key for a result whose order has no meaning, such as a list of actions.

    Two calls never make the same ``partial``, so functions only count as some function.
    """
    return frozenset(None if callable(item) else contents(item) for item in items)


def _remembered(value: Any) -> Any:
    if type(value) in PLAIN:
        return value
    if id(value) in _copies:
        return _copies[id(value)]
    if len(_originals) > REMEMBERED:
        _copies.clear()
        _originals.clear()
    return deepcopy(value, _copies) if _has_set(value, _copies, _originals) else value


def _has_set(value: Any, memo: dict[int, Any], alive: list[object]) -> bool:
    """Tell ``deepcopy`` through its memo to reorder each set, and to copy only what holds one."""
    if type(value) in PLAIN or id(value) in memo:
        return memo.get(id(value), value) is not value
    alive.append(memo.setdefault(id(value), value))
    if is_unique(value) or callable(value) or id(value) in MET.constants:
        return False
    parts: Any = ()
    with suppress(Exception):  # then it is the same only as itself
        parts = value if type(value) in (tuple, *REORDERED) else parts_of(value)
    has_inner = [_has_set(part, memo, alive) for part in parts]
    if type(value) in REORDERED:
        memo[id(value)] = REORDERED[type(value)](deepcopy(member, memo) for member in value)
        return True
    if any(has_inner):
        del memo[id(value)]
    return any(has_inner)
