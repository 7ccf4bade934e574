"""Verify the properties of states and facts on the arguments that a search has skipped.

These are all renamings of the arguments that it has reached. The view of a state is made of the
fields that the predicates are seen to read, so that most states need no evaluation of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Any

import numpy as np

from model_check.core.arrays import Words, distinct
from model_check.core.invariants import PropertyChecker
from model_check.core.quantifiers import Combinations
from model_check.core.reductions import SideConditionFailure
from model_check.core.transitions import Transitions
from model_check.soundness.orbits import OrbitCheck
from model_check.soundness.read_sets import LEFT, ReadSets
from model_check.soundness.symmetry import asymmetry

Mismatch = tuple[Callable[[str, int], SideConditionFailure], int, Words]
"""What makes the failure, the position of the predicate in its group, and its arguments."""


class StatePropertyCheck:
    """Verifies a finished search. As ``Numbers``, it gives predicates copies that record reads."""

    def __init__(self, transitions: Transitions, poll: Callable[[], None]) -> None:
        self._transitions, self._poll = transitions, poll
        self.processes = transitions.processes
        self.tokens_of, self.values_of = transitions.tokens_of, transitions.values_of
        self._copies: list[Any] = []

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        self._poll()
        return [*map(self._copies.__getitem__, numbers)]

    def failures(self, checker: PropertyChecker) -> Iterator[SideConditionFailure]:
        """Yield a failure for each group of properties in which a verdict differs."""
        values = self._transitions.state_orbits.values
        with ReadSets(is_recording=self._transitions.model.compares_by_content) as read_sets:
            states = read_sets.group(LEFT, range(len(values)), values).members
            self._copies = [state.value for state in states]
            values_in = cache(lambda field: np.array([s.fields.get(field, -1) for s in states]))
            for group, tallies in checker.groups:
                for one in filter(None, [group, group.relation]):
                    if mismatch := self._settled_mismatch(one, read_sets, values_in):
                        failure, question, row = mismatch
                        state = int(row[one.state_columns[-1]]) if one.state_columns else 0
                        yield failure(tallies[question].property.name, state)

    def _settled_mismatch(
        self, combinations: Combinations, read_sets: ReadSets, values_in: Callable[[int], Words]
    ) -> Mismatch | None:
        """Compare the verdicts with ever finer views, until the predicates read nothing new."""
        fields = {LEFT}
        while True:
            views, _ = distinct(np.column_stack([*map(values_in, fields)]))
            read_sets.forget()
            mismatch = self._mismatch(combinations, views)
            if (read := read_sets.fields_read(LEFT)) <= fields:
                return mismatch
            fields |= read

    def _mismatch(self, combinations: Combinations, views: Words) -> Mismatch | None:
        if not len(combinations.reached):
            return None
        check = OrbitCheck(self._transitions, combinations, views)
        rows, expected = combinations.reached.all()
        rows, columns = rows.copy(), combinations.state_columns
        rows[:, columns] = check.stand_in[rows[:, columns]]
        _, first = distinct(np.column_stack([rows, expected]))
        rows, expected = rows[first], expected[first]
        on_copies = Combinations(combinations.over, self)
        on_copies.questions = combinations.questions
        check.values(on_copies.verdicts_on, rows)
        return (asymmetry, *check.mismatch) if check.mismatch else None
