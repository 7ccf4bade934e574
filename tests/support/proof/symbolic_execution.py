"""Symbolic execution of ``spec`` functions on integers, with a z3 condition for each path.

``Number`` is a symbolic integer. At a comparison that can go either way, execution takes one branch
and is repeated for the other, until all feasible paths are explored. The result of a path is valid
for all integers that satisfy its path condition; the integers are unbounded.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import z3


@dataclass
class Path:
    """The branch decisions of one execution, and its path condition."""

    decisions: list[bool]
    condition: list[Any] = field(default_factory=list)

    def decide(self, prop: Any) -> bool:
        """Choose the branch for a condition, and add it to the path condition."""
        position = len(self.condition)
        if position == len(self.decisions):
            self.decisions.append(_possible([*self.condition, prop]))
        truth = self.decisions[position]
        self.condition.append(prop if truth else z3.Not(prop))
        return truth


_path: list[Path] = []


class Number:
    """A symbolic integer."""

    def __init__(self, term: Any) -> None:
        """Wrap a z3 term."""
        self.term = term

    def _compare(self, other: object, prop: Callable[[Any, Any], Any]) -> bool:
        term = other.term if isinstance(other, Number) else other
        return _path[-1].decide(prop(self.term, term))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, int | Number) and self._compare(other, lambda a, b: a == b)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __lt__(self, other: object) -> bool:
        return self._compare(other, lambda a, b: a < b)

    def __le__(self, other: object) -> bool:
        return self._compare(other, lambda a, b: a <= b)

    def __gt__(self, other: object) -> bool:
        return self._compare(other, lambda a, b: a > b)

    def __ge__(self, other: object) -> bool:
        return self._compare(other, lambda a, b: a >= b)

    def __hash__(self) -> int:
        raise TypeError("a symbolic integer is not hashable")


def number(name: str) -> Any:
    """Return a symbolic integer, typed ``Any`` so that it can be used as a term or an index."""
    return Number(z3.Int(name))


def _possible(conditions: list[Any]) -> bool:
    solver = z3.Solver()
    solver.add(conditions)
    return bool(solver.check() == z3.sat)


def paths(run: Callable[[], Any]) -> Iterator[tuple[Any, Any]]:
    """Yield the condition and result of every feasible path of ``run``."""
    pending: list[list[bool]] = [[]]
    while pending:
        start = pending.pop()
        path = Path(list(start))
        _path.append(path)
        try:
            result = run()
        finally:
            _path.pop()
        yield z3.And(path.condition), result
        for position in range(len(start), len(path.decisions)):
            other = [*path.condition[:position], z3.Not(path.condition[position])]
            if _possible(other):
                pending.append([*path.decisions[:position], not path.decisions[position]])


def as_formula(run: Callable[[], bool]) -> Any:
    """Return the z3 formula that holds exactly when ``run`` returns true."""
    return z3.Or([condition for condition, result in paths(run) if result])


def as_term(value: Any) -> Any:
    """Return the z3 term of a symbolic integer, or any other value unchanged."""
    return value.term if isinstance(value, Number) else value


def is_valid(prop: Any) -> bool:
    """Return whether a formula holds for all integers."""
    return not _possible([z3.Not(prop)])
