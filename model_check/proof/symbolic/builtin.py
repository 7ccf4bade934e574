"""Symbolic versions of the built-in functions that the rules use."""

from __future__ import annotations

import builtins
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import GeneratorType
from typing import Any

import z3

from model_check.proof.symbolic.executor import EACH, Infeasible, Unmerged, Unsupported, path
from model_check.proof.symbolic.sequences import HIGHEST, Items, Seq, Table, for_all, on_items
from model_check.proof.symbolic.values import FOR_ALL, INT, SERVER, Id, Num, Set, Term, size, z


def truth(function: Callable[[], object]) -> Term:
    """Return the condition under which a pure function returns true."""
    outcomes = path().outcomes(lambda: bool(function()))
    return z3.simplify(z3.Or([condition for condition, is_true in outcomes if is_true]))


def merge_numbers(outcomes: list[tuple[Term, Any]]) -> Any:
    """Merge (condition, number) pairs into one symbolic number."""
    _, first = outcomes[0]
    if all(z3.eq(z(found), z(first)) for _, found in outcomes):
        return first
    number = path().fresh("number", INT)
    path().assume(*(z3.Implies(condition, number == z(found)) for condition, found in outcomes))
    return Num(number)


def symbolic_min_or_max(choose: Callable[..., Any], *numbers: Any, **options: Any) -> Any:
    if any(type(each) in (Seq, Set, Table) for each in numbers):
        instead = "compare two numbers, as in min(a, b), or use is_quorum() or agreed_index()"
        raise Unsupported("min() or max() of a collection of unknown size", instead)
    if path().outer is not None or len(numbers) != 2 or Num not in map(type, numbers):
        return choose(*numbers, **options)
    a, b = numbers
    is_first = z(a) <= z(b) if choose is builtins.min else z(a) >= z(b)
    known = path().settled(is_first)
    if known is not None:
        return a if known else b
    return merge_numbers([(is_first, a), (z3.Not(is_first), b)])


def symbolic_next(generator: Any, otherwise: Any) -> Any:
    """Implement ``next``: return a generator's first result over a symbolic sequence."""
    found = on_items(generator)
    if found is None:
        return builtins.next(generator, otherwise)
    (items, made_of), now = found, path()
    if now.outer is not None:
        raise Unmerged
    low = z(0 if items.start is None else items.start)
    high = z3.simplify(low + items.seq.count)

    def finds(at: Term) -> bool:
        path().assume(low <= at, high > at)
        return bool(made_of(items.at(at)))

    known, is_found = (len(now.rules), now.names.total()), None
    with suppress(Unmerged):
        is_found = truth(partial(finds, EACH))
    if known != (len(now.rules), now.names.total()):
        is_found = None  # the new symbols depend on the item, so assume nothing
    is_last = now.either("nothing is found")
    index = high if is_last else now.fresh("index", INT)
    if is_found is not None:
        now.assume(z3.Or(is_last, z3.substitute(is_found, (EACH, index))))
        now.define(for_all(EACH, low, index, z3.Not(is_found)))
        just_before = z3.substitute(is_found, (EACH, z3.simplify(index - 1)))
        now.assume(z3.Implies(low < index, z3.Not(just_before)))  # no trigger matches this
    else:
        with suppress(Unmerged):
            now.assume(z3.Implies(low < index, z3.Not(truth(partial(finds, low)))))
    if is_last:
        now.check_feasible()
        return otherwise
    now.assume(low <= index, index < high)
    now.check_feasible()
    for each in made_of(items.at(index)):
        return each
    if is_found is None:
        now.assume(z3.BoolVal(False))  # the index was assumed to yield a result
    raise Infeasible


def symbolic_len(items: Any) -> Any:
    of_unknown = type(items) in (set, frozenset) and any(type(each) is not int for each in items)
    if of_unknown or type(items) is Set:
        return Num(size(Set.of(items).term))
    return Num(items.count) if type(items) is Seq else builtins.len(items)


def symbolic_enumerate(items: Any, start: Any = 0) -> Any:
    if type(items) is Seq and not items.is_counted:
        return Items(items, start)
    return builtins.enumerate(items, start)


def symbolic_reversed(items: Any) -> Any:
    if type(items) is not Seq:
        return builtins.reversed(items)
    return Seq(items.count, lambda i: items.item(z3.simplify(items.count - 1 - i)))


def symbolic_tuple(items: Any = ()) -> Any:
    """Implement ``tuple``; a generator over a symbolic sequence gives the mapped sequence."""
    if type(items) in (Seq, Set):
        return items
    found = on_items(items)
    if found is None:
        return builtins.tuple(items)
    source, made_of = found
    return Seq(source.seq.count, lambda i: made_of(source.at(i))[0])


class _IsSet(type):
    """A metaclass that makes ``isinstance`` test for ``frozenset``."""

    def __instancecheck__(cls, value: Any) -> bool:
        return isinstance(value, builtins.frozenset)


class Frozenset(metaclass=_IsSet):
    """The replacement for ``frozenset`` and ``set``."""

    def __new__(cls, items: Any = ()) -> Any:
        """Return a symbolic set unchanged, and anything else as a ``frozenset``."""
        return items if type(items) is Set else builtins.frozenset(items)


def symbolic_sorted(items: Any, **options: Any) -> Any:
    """Implement ``sorted``; the order of symbolic servers stays unknown."""
    if type(items) is Seq:
        falling = Seq(items.count, lambda i: Num(HIGHEST(i)))
        return falling if options == {"reverse": True} else symbolic_reversed(falling)
    is_known = type(items) in (builtins.set, builtins.frozenset)
    return builtins.sorted(items, **options) if is_known else items


def symbolic_all(items: Any) -> bool:
    """Implement ``all`` over a symbolic collection, by testing one arbitrary item.

    True implies that this item passes; false may be due to another.
    """
    found = on_items(items)
    if found is not None:
        (source, made_of), at = found, path().fresh("place", INT)
        return not path().decide(source.has(at)) or all(made_of(source.at(at)))
    is_known = type(items.gi_frame.f_locals[".0"]) is not GeneratorType
    return builtins.all(items) and (is_known or path().either("all others, too"))


def as_server_set(choose: Callable[..., Any]) -> Callable[..., Set]:
    """Wrap a function that filters servers one by one, so that it returns a symbolic set."""

    def chosen(*arguments: Any) -> Set:
        each = z3.Const("each_server", SERVER)
        FOR_ALL.append(each)
        try:
            condition = truth(lambda: Id(each) in choose(*arguments))
        finally:
            FOR_ALL.pop()
        return Set(lambda k: z3.substitute(condition, (each, k)))

    return chosen


class Dict(dict[Any, Any]):
    """A ``dict`` whose ``fromkeys`` builds a table of symbolic servers."""

    @staticmethod
    def fromkeys(keys: Any, value: Any = None) -> Any:
        """Return a table with the same index for every server."""
        return Table(keys.has, lambda k: z(value))


UNCHANGED = (
    "isinstance hasattr getattr int bool bytes str range object property __build_class__ "
    "AssertionError KeyError ValueError"
)
BUILTINS = {
    **{name: vars(builtins)[name] for name in UNCHANGED.split()},
    "len": symbolic_len,
    "min": partial(symbolic_min_or_max, min),
    "max": partial(symbolic_min_or_max, max),
    "enumerate": symbolic_enumerate,
    "reversed": symbolic_reversed,
    "tuple": symbolic_tuple,
    "frozenset": Frozenset,
    "set": Frozenset,
    "sorted": symbolic_sorted,
    "all": symbolic_all,
    "dict": Dict,
    "next": symbolic_next,
}
"""The built-ins that rules may use. Any other raises ``NameError``, which is reported."""
