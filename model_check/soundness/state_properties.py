"""Verify the properties of states and facts on the arguments that a search has skipped.

These are all renamings of the arguments that it has reached, with each member in the place of a
frozen form. The view of a state is made of the fields that the predicates are seen to read, so that
most states need no evaluation of their own.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Any

import numpy as np

from model_check.core.arrays import Indices, Objects, Words, distinct
from model_check.core.invariants import PropertyChecker
from model_check.core.quantifiers import Combinations
from model_check.core.reductions import FROZEN_FORMS, SideConditionFailure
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
        self._copies = Objects([])

    def states_of(self, numbers: Indices) -> list[Any]:
        self._poll()
        return self._copies.take(numbers)

    def failures(self, checker: PropertyChecker) -> Iterator[SideConditionFailure]:
        """Yield a failure for each group of properties in which a verdict differs."""
        values = self._transitions.state_orbits.values
        with ReadSets(is_recording=self._transitions.model.compares_by_content) as read_sets:
            states = read_sets.group(LEFT, range(len(values)), values).members
            self._copies = Objects([state.value for state in states])
            values_in = cache(lambda field: np.array([s.fields.get(field, -1) for s in states]))
            for group, tallies in checker.groups:
                for one in filter(None, [group, group.relation]):
                    if mismatch := self._settled_mismatch(one, one is group, read_sets, values_in):
                        failure, question, row = mismatch
                        state = int(row[one.state_columns[-1]]) if one.state_columns else 0
                        yield failure(tallies[question].property.name, state)

    def _settled_mismatch(
        self,
        combinations: Combinations,
        is_whole: bool,
        read_sets: ReadSets,
        values_in: Callable[[int], Words],
    ) -> Mismatch | None:
        """Compare the verdicts with ever finer views, until the predicates read nothing new."""
        if not len(combinations.reached):
            return None
        is_frozen = self._frozen_arguments(combinations, is_whole)
        fields = {LEFT}
        while True:
            views, _ = distinct(np.column_stack([*map(values_in, fields)]))
            read_sets.forget()
            mismatch = self._mismatch(combinations, is_frozen, views)
            if (read := read_sets.fields_read(LEFT)) <= fields:
                return mismatch
            fields |= read

    def _frozen_arguments(self, combinations: Combinations, is_whole: bool) -> Words:
        """Return [reached combination, state in it] -> whether it stands for its members.

        ``is_whole`` is false for a relation, which is only a part of a property. If a property is
        about states alone, those of the highest round were also checked before they were frozen.
        """
        transitions, (rows, _) = self._transitions, combinations.reached.all()
        states = rows[:, combinations.state_columns]
        is_frozen: Words = np.isin(states, [*transitions.members])
        if is_whole and is_frozen.any() and states.shape == rows.shape:
            rounds = np.array(transitions.state_orbits.rounds)[states]
            is_frozen &= rounds < rounds.max(axis=1, keepdims=True)
        return is_frozen

    def _mismatch(
        self, combinations: Combinations, is_frozen: Words, views: Words
    ) -> Mismatch | None:
        check = OrbitCheck(self._transitions, combinations, views)
        rows, expected = self._skipped(combinations, is_frozen, check.stand_in)
        on_copies = Combinations(combinations.over, self)
        on_copies.questions = combinations.questions
        differs = check.values(on_copies.verdicts_on, rows) != expected
        if check.mismatch:
            return asymmetry, *check.mismatch
        return next(((_changed, j, rows[i]) for i, j in np.argwhere(differs)[:1].tolist()), None)

    def _skipped(
        self, combinations: Combinations, is_frozen: Words, stand_in: Words
    ) -> list[Words]:
        """Return the distinct stand-ins of all combinations of members, and their verdicts."""
        choices = [[state] for state in stand_in.tolist()]
        for form, members in self._transitions.members.items():
            choices[form] = [*{*stand_in[[form, *members]].tolist()}]
        sizes = np.array([*map(len, choices)])
        first_choice, flat = sizes.cumsum() - sizes, np.concatenate(choices)

        rows, verdicts = combinations.reached.all()
        table, columns = np.column_stack([rows, verdicts, is_frozen]), combinations.state_columns
        table[:, columns] = np.where(is_frozen, rows[:, columns], stand_in[rows[:, columns]])
        for column, flag in zip(columns, range(-len(columns), 0), strict=True):
            table = table[distinct(table)[1]]
            counts = np.where(table[:, flag], sizes[table[:, column]], 1)
            nth = np.arange(counts.sum()) - (counts.cumsum() - counts).repeat(counts)
            table = table.repeat(counts, axis=0)
            chosen = flat[first_choice[table[:, column]] + nth]
            table[:, column], table[:, flag] = np.where(table[:, flag], chosen, table[:, column]), 0
        width = rows.shape[1]
        return np.hsplit(table[distinct(table)[1]], [width, width + verdicts.shape[1]])[:2]


def _changed(name: str, state: int) -> SideConditionFailure:
    claim = f"property {name} is the same for a state and its frozen form"
    return SideConditionFailure(FROZEN_FORMS, claim, state, suspect=name)
