"""The functions with which an invariant goes through a log, or through a set of servers.

As in ``subset``, each result is exact, or nondeterministic with Python's among the choices.
"""

from collections.abc import Callable
from functools import reduce
from typing import Any

import z3

from model_check.raft.proof.logic import larger, smaller
from model_check.raft.proof.symbolic.execution.executor import (
    EACH,
    Unmerged,
    path,
)
from model_check.raft.proof.symbolic.execution.sequences import Items, Range, Seq, for_all, same
from model_check.raft.proof.symbolic.execution.values import INT, SERVER, Id, Num, Set, z
from model_check.raft.proof.symbolic.subset import functions
from model_check.raft.proof.symbolic.subset.iteration import (
    Generator,
    mapped,
    opened,
)
from model_check.raft.proof.symbolic.subset.operands import refuse, refuse_operands
from model_check.raft.proof.symbolic.subset.operators import (
    are_entries,
    is_equal,
    is_record,
    is_true,
)

# --- Sequences ----------------------------------------------------------------------------------


def any_range(*bounds: Any) -> range | Range:
    """Implement ``range``. With a symbolic bound, its step must be 1 or -1."""
    if all(type(bound) is int for bound in bounds):
        return range(*bounds)
    start, stop, step = {1: (0, *bounds, 1), 2: (*bounds, 1)}.get(len(bounds), bounds)
    if not {type(start), type(stop)} <= {int, Num} or type(step) is not int or abs(step) != 1:
        refuse("range() from {} to {} by {}", start, stop, step, instead="count by 1 or -1")
    count = z3.simplify(larger(step * (z(stop) - z(start)), 0))
    return Range(count, lambda i: Num(z(start) + step * i))


def zipped(*sequences: Any, strict: Any = False) -> Generator:
    """Implement ``zip`` of sequences of unknown length."""
    for each in sequences:
        if type(each) not in (Seq, Range):
            refuse("zip() with {}", each, instead="use range() and indices")
    count = z3.simplify(reduce(smaller, (each.count for each in sequences)))
    if is_true(strict) and path().decide(z3.Or([each.count != count for each in sequences])):
        raise ValueError("zip() of sequences of different lengths")
    return opened(Seq(count, lambda i: tuple(each.item(i) for each in sequences)))


def pairs(sequence: Any, /) -> Generator:
    """Implement ``itertools.pairwise`` of a sequence of unknown length."""
    if type(sequence) not in (Seq, Range):
        refuse("pairwise() of {}", sequence, instead="pass the entries, or a slice of them")
    count = z3.simplify(larger(sequence.count - 1, 0))
    return opened(Seq(count, lambda i: (sequence.item(i), sequence.item(z3.simplify(i + 1)))))


def common_length(a: Any, b: Any) -> Num:
    """Implement ``in_common``: the first place at which one sequence ends, or the two differ."""
    if not ({type(a), type(b)} <= {Seq, tuple} and are_entries(a) and are_entries(b)):
        refuse("in_common() of {} and {}", a, b)
    now, a, b = path(), Seq.of(a), Seq.of(b)
    if now.outer is not None:  # the facts below hold only on this path
        raise Unmerged
    n = now.fresh("in common", INT)
    now.assume(n >= 0, n <= a.count, n <= b.count)
    now.assume(z3.Or(n == a.count, n == b.count, z3.Not(same(a.item(n), b.item(n)))))
    now.define(for_all(EACH, z3.IntVal(0), n, same(a.item(EACH), b.item(EACH))))
    return Num(n)


def is_identical(a: Any, b: Any) -> bool:
    """Implement ``is`` between records. Equal ones may or may not be one object."""
    if a is None or b is None:
        return a is b
    if not (is_record(a) and is_record(b)):
        refuse_operands("is", a, b)
    return path().either("they are one object") and is_equal(a, b)


# --- Searches -----------------------------------------------------------------------------------


def has_unknown_size(generated: Generator) -> bool:
    return type(generated.source) in (Items, Set)


def as_generator(iterable: Any) -> Generator:
    """Return a generator of the items of an iterable, which has not been opened."""
    return functions.reopened(opened(iterable))


def first_true(iterable: Any, function: Callable[[Any], Any]) -> Any:
    """Return the function's first true result for an item, or ``None``.

    The function must return concrete values. In a set of servers, any item may be the first.
    """
    return _first_result(mapped(iterable, function))


def _first_result(iterable: Generator) -> Any:
    generated = opened(iterable)

    def results(item: Any) -> list[Any]:
        for each in generated.body(item):
            if found := _first_result(each) if generated.is_nested else each:
                return [found]
        return []

    search = Generator(generated.source, results, filters=True)
    return _any_result(search) if type(search.source) is Set else functions.first_item(search, None)


def _any_result(search: Generator) -> Any:
    """Return the result for one arbitrary server. If any server has one, so has some path."""
    now = path()
    server = now.fresh("server", SERVER)
    if now.decide(search.source.has(server)) and (results := search.body(Id(server))):
        return results[0]
    return None


def has_verdict(verdict: bool, iterable: Any, /) -> bool:
    """Return whether some item has this truth value, for ``all`` and ``any``."""
    generated = as_generator(iterable)
    if not has_unknown_size(generated):
        return functions.has_verdict(verdict, generated)
    return bool(first_true(generated, lambda item: is_true(item) is verdict))
