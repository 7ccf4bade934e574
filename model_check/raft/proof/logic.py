"""Logical operators for writing actions and lemmas.

Each works on both Python values and z3 terms: it evaluates Python booleans, and builds a formula
from z3 terms. Equality, order, ``+`` and ``-`` are Python's own operators, which z3 overloads.
Quantifiers inside formulas are bounded, so that Python can evaluate them.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import z3


@dataclass(frozen=True, slots=True)
class Sort:
    """The type of a variable; ``is_number`` marks the ordered ones."""

    name: str
    is_number: bool = False


Server = Annotated[Any, Sort("Server")]
ServerSet = Annotated[Any, Sort("ServerSet")]
Configuration = Annotated[Any, Sort("Configuration")]
Value = Annotated[Any, Sort("Value")]
Request = Annotated[Any, Sort("Request")]
Read = Annotated[Any, Sort("Read")]
Term = Annotated[Any, Sort("Term", is_number=True)]
Index = Annotated[Any, Sort("Index", is_number=True)]
Truth = Annotated[Any, Sort("Truth")]
type Formula = Any
"""A Python bool, or a z3 formula."""

UNCLEAR = z3.Bool("unclear")
"""An unknown truth value; a formula that depends on it is not ``True``."""


def all_of(*parts: Formula) -> Formula:
    if any(part is False for part in parts):
        return False
    unclear = [part for part in parts if part is not True]
    return z3.And(unclear) if unclear else True


def any_of(*parts: Formula) -> Formula:
    if any(part is True for part in parts):
        return True
    unclear = [part for part in parts if part is not False]
    return z3.Or(unclear) if unclear else False


def same(one: Sequence[Any], other: Sequence[Any]) -> Formula:
    """Return whether two sequences are equal, element by element."""
    return all_of(*(a == b for a, b in zip(one, other, strict=True)))


def between(low: Any, number: Any, high: Any) -> Formula:
    """Return whether ``low <= number <= high``."""
    return all_of(low <= number, number <= high)


def negation(part: Formula) -> Formula:
    return not part if isinstance(part, bool) else z3.Not(part)


def implies(premise: Formula, conclusion: Callable[[], Formula]) -> Formula:
    """Return the implication; a false Python ``premise`` skips evaluating ``conclusion``."""
    if isinstance(premise, bool):
        return conclusion() if premise else True
    return z3.Implies(premise, conclusion())


def choose(condition: Formula, then: Any, otherwise: Any) -> Any:
    """Return ``then`` if the condition holds, else ``otherwise``."""
    if isinstance(condition, bool):
        return then if condition else otherwise
    return z3.If(condition, then, otherwise)


def larger(a: Any, b: Any) -> Any:
    return choose(a >= b, a, b)


def smaller(a: Any, b: Any) -> Any:
    return choose(a <= b, a, b)


type Predicate = Callable[[Any], Formula]


def every(
    first: Any, last: Any, holds: Predicate, trigger: Callable[[Any], list[Any]] | None = None
) -> Formula:
    """Quantify universally from ``first`` to ``last`` inclusive; only z3 uses ``trigger``."""
    if isinstance(first, int) and isinstance(last, int):
        return all_of(*(holds(i) for i in range(first, last + 1)))
    i = z3.FreshInt("i")
    body = z3.Implies(z3.And(first <= i, i <= last), holds(i))
    return z3.ForAll([i], body, patterns=_patterns(i, trigger))


def some(
    first: Any, last: Any, holds: Predicate, trigger: Callable[[Any], list[Any]] | None = None
) -> Formula:
    """Quantify existentially from ``first`` to ``last`` inclusive; only z3 uses ``trigger``."""
    if isinstance(first, int) and isinstance(last, int):
        return any(holds(i) for i in range(first, last + 1))
    i = z3.FreshInt("t")
    body = z3.And(first <= i, i <= last, holds(i))
    return z3.Exists([i], body, patterns=_patterns(i, trigger))


def _patterns(i: Any, trigger: Callable[[Any], list[Any]] | None) -> list[Any]:
    """Return the trigger's patterns, looking inside the ``if`` terms that actions add."""
    open_terms = [] if trigger is None else list(trigger(i))
    found = []
    for term in open_terms:
        if z3.is_app(term) and term.decl().kind() == z3.Z3_OP_UNINTERPRETED:
            if any(z3.eq(i, argument) for argument in term.children()):
                found.append(term)
        elif z3.is_app(term):
            open_terms.extend(term.children())
    return found


def every_member(servers: Any, holds: Predicate) -> Formula:
    if isinstance(servers, frozenset):
        return all(holds(k) for k in servers)
    k = z3.FreshConst(z3.DeclareSort("Server"), "k")
    return z3.ForAll([k], z3.Implies(member(k, servers), holds(k)), patterns=[member(k, servers)])


def member(server: Any, servers: Any) -> Formula:
    if isinstance(servers, frozenset):
        return server in servers
    return z3.Function("member", server.sort(), servers.sort(), z3.BoolSort())(server, servers)


def subterms(*terms: Any) -> Iterator[Any]:
    """Yield each distinct subterm of the z3 terms, including the terms themselves."""
    waiting, seen = list(terms), set[int]()
    while waiting:
        term = waiting.pop()
        if term.get_id() not in seen:
            seen.add(term.get_id())
            waiting += [term.body()] if z3.is_quantifier(term) else term.children()
            yield term


def occurs(part: Any, term: Any) -> bool:
    """Return whether ``part`` is a subterm of ``term``."""
    return any(z3.eq(part, other) for other in subterms(term))


def put(function: Callable[..., Any], *place: Any) -> Callable[..., Any]:
    """Return ``function`` updated at one point: ``put(f, x, y, value)`` maps (x, y) to it.

    If the place has fewer arguments than the function, ``value`` may be a function of the others.
    """
    *key, value = place

    def changed(*at: Any) -> Any:
        here = all_of(*(a == k for a, k in zip(at, key, strict=False)))
        others = at[len(key) :]
        return choose(here, value(*others) if others and callable(value) else value, function(*at))

    return changed
