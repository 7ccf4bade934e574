"""Merge the paths of a pure function, so that its caller takes one decision instead of many.

Merging only saves time. Each wrapper checks the results that it merges, and otherwise calls the
function as it is. So a wrong return type cannot change what is proved.
"""

from annotationlib import Format, get_annotations
from collections.abc import Callable
from contextlib import suppress
from functools import partial, reduce, wraps
from operator import or_
from typing import Any

import z3

from model_check.raft.proof.symbolic.execution.executor import Unmerged, path
from model_check.raft.proof.symbolic.execution.sequences import Many, Unseen
from model_check.raft.proof.symbolic.execution.values import INT, Num, Set, Term, z
from spec.state import Server

Rule = Callable[..., Any]
Outcomes = list[tuple[Term, Any]]
"""Each possible result of a function, with its condition."""


def truth(function: Callable[[], object]) -> Term:
    """Return the condition under which a pure function returns true."""
    return condition_of(path().outcomes(lambda: bool(function())), bool)


def condition_of(outcomes: Outcomes, test: Callable[[Any], bool]) -> Term:
    """Return the condition under which the result passes a test."""
    return z3.simplify(z3.Or([condition for condition, result in outcomes if test(result)]))


def merge_numbers(outcomes: Outcomes) -> Any:
    """Merge (condition, number) pairs into one symbolic number."""
    _, first = outcomes[0]
    if all(z3.eq(z(found), z(first)) for _, found in outcomes):
        return first
    number = path().fresh("number", INT)
    path().assume(*(z3.Implies(condition, number == z(found)) for condition, found in outcomes))
    return Num(number)


def extreme_of_two(choose: Rule, a: Any, b: Any) -> Any:
    """Return ``min`` or ``max`` of two numbers, if possible without a decision."""
    if path().outer is not None or Num not in (type(a), type(b)):  # see merged_number
        return choose(a, b)
    is_first = z(a) <= z(b) if choose is min else z(a) >= z(b)
    known = path().settled(is_first)
    if known is not None:
        return a if known else b
    return merge_numbers([(is_first, a), (z3.Not(is_first), b)])


def merged_by(merge: Callable[[Outcomes], Any], rule: Rule) -> Rule:
    """Wrap a function so that ``merge`` makes its result, unless that raises ``Unmerged``."""

    @wraps(rule)
    def merged(*arguments: Any, **named: Any) -> Any:
        try:
            return merge(path().outcomes(partial(rule, *arguments, **named)))
        except Unmerged:
            return rule(*arguments, **named)

    return merged


def require_classes(outcomes: Outcomes, *classes: type) -> None:
    """Raise ``Unmerged`` unless there are results, and each has one of these classes."""
    if not outcomes or any(type(result) not in classes for _, result in outcomes):
        raise Unmerged


def merged_predicate(rule: Rule) -> Rule:
    """Wrap a predicate so that its paths merge into one decision."""

    def merge(outcomes: Outcomes) -> bool:
        require_classes(outcomes, bool)
        return path().decide(condition_of(outcomes, bool))

    return merged_by(merge, rule)


def merged_number(rule: Rule) -> Rule:
    """Wrap a function that returns a number or ``None``, to take at most one decision."""

    def merge(outcomes: Outcomes) -> Any:
        require_classes(outcomes, int, Num, type(None))
        known = [(condition, found) for condition, found in outcomes if found is not None]
        if len(known) < len(outcomes) and not path().decide(z3.Or([c for c, _ in known])):
            return None
        return merge_numbers(known)

    merged = merged_by(merge, rule)

    @wraps(rule)
    def number(*arguments: Any, **named: Any) -> Any:
        # merge_numbers assumes facts about a fresh symbol. Inside another merge, these would
        # become part of the condition of a result.
        return (merged if path().outer is None else rule)(*arguments, **named)

    return number


def merged_servers(rule: Rule) -> Rule:
    """Wrap a function that returns servers, so that it takes no decision."""

    def merge(outcomes: Outcomes) -> Set:
        require_classes(outcomes, Set)
        kind, *others = {servers.kind for _, servers in outcomes}
        if others:
            raise Unmerged
        either_set = Set(lambda k: z3.Or([z3.And(c, servers.has(k)) for c, servers in outcomes]))
        return either_set.of_class(kind)

    return merged_by(merge, rule)


def written_result(function: Callable[..., Any]) -> str:
    """Return the annotation of a function's result as its source spells it."""
    return get_annotations(function, format=Format.STRING).get("return", "")


def unless_idle(rule: Rule) -> Rule:
    """Wrap a rule so that all paths on which it does nothing merge into one decision."""
    result = written_result(rule)

    @wraps(rule)
    def called(*arguments: Any, **named: Any) -> Any:
        server = next((each for each in arguments if isinstance(each, Server)), None)
        idle, now = IDLE.get(result, (server, ())), path()
        if now.outer is None:
            with suppress(Unmerged):
                outcomes = now.outcomes(lambda: unseen_if_idle(rule(*arguments, **named), idle))
                if now.decide(condition_of(outcomes, lambda unseen: unseen is not None)):
                    unseen = reduce(or_, (each for _, each in outcomes if each), Unseen(0))
                    return Many((), unseen, has_items=False) if unseen else idle
        return rule(*arguments, **named)

    return called


IDLE: dict[str, Any] = {"Effects": (), "Configuration | None": None}
"""The result of doing nothing, by return type. Other rules return their server and no effects."""


def unseen_if_idle(result: Any, idle: Any) -> Unseen | None:
    """Return what may be unseen of a result in which nothing is seen, and else ``None``."""
    if type(result) is Many and result.kind is tuple and not result and idle is IDLE["Effects"]:
        return result.unseen
    if type(result) is tuple and type(idle) is tuple and len(result) == len(idle):
        is_idle = all(one is other for one, other in zip(result, idle, strict=True))
    else:
        is_idle = result is idle
    return Unseen(0) if is_idle else None
