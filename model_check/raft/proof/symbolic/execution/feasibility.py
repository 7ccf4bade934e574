"""Ask z3 whether a branch is feasible. No proof trusts the answer: pruning is proved again."""

from itertools import islice
from typing import Any

import z3

type Facts = dict[int, Any]
"""Formulas without quantifiers, by z3 term ID."""


class Feasibility:
    """A solver for many queries. Facts with which consecutive queries begin stay in it."""

    def __init__(self) -> None:
        self.solver = z3.SimpleSolver()
        self.solver.set("rlimit", 2_000_000)  # deterministic, unlike a time limit
        self.solver.set("ctrl_c", False)  # or z3 would take the signal, and only give up
        self._asserted: tuple[int, ...] = ()
        """The facts that the solver has, each in a scope of its own."""
        self._answers: dict[tuple[int, ...], bool] = {}
        self._terms: Facts = {}
        """Keeps the facts of all answers alive, or z3 would reuse their IDs."""

    def may_hold(self, facts: Facts) -> bool:
        """Return false only if z3 refutes the facts."""
        key = tuple(facts)
        if key not in self._answers:
            self._terms |= facts
            self._assert(facts)
            self._answers[key] = self.solver.check() != z3.unsat
        return self._answers[key]

    def _assert(self, facts: Facts) -> None:
        kept = 0
        for asserted, wanted in zip(self._asserted, facts, strict=False):
            if asserted != wanted:
                break
            kept += 1
        self.solver.pop(len(self._asserted) - kept)
        self._asserted = tuple(facts)
        for fact in islice(facts.values(), kept, None):
            self.solver.push()
            self.solver.add(fact)
