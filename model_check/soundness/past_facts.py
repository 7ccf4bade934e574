"""Verify the conditions under which a search may forget facts.

For every state s that a process p ever had, and every fact f ever recorded, if p in s is past f:

* p stays past f along every step, and no fact that p records on it conflicts with f;
* s does not conflict with f, and no property quantifies over f and more than one other value;
* all this commutes with renaming.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import permutations

import numpy as np

from model_check.core.arrays import Words
from model_check.core.properties import AnyFact, AnyState, Property, Witness
from model_check.core.reductions import SideConditionFailure
from model_check.core.transitions import NONE, STOPPED, Transitions


class FactCheck:
    """Verifies that a finished search was right to forget facts."""

    def __init__(
        self, transitions: Transitions, properties: Iterable[Property], poll: Callable[[], None]
    ) -> None:
        """``properties`` are those that the search has checked; ``poll`` enforces its limits."""
        self.transitions, self._poll = transitions, poll
        self.properties = [prop for prop in properties if prop.speaks_of(AnyFact)]
        self.pairs = 0
        """The number of pairs of a fact and a state or fact that were verified."""
        self.hidden: dict[str, SideConditionFailure] = {}
        """For each witness that is true of a past fact, what fails if the search has missed it."""

    def failures(self) -> Iterator[SideConditionFailure]:
        """Verify that no fact that the search has dropped could still violate a property."""
        transitions = self.transitions
        facts = transitions.facts()
        if not facts:
            return
        column = {fact: j for j, fact in enumerate(facts)}
        past, is_asymmetric = self._past(facts, column)
        self.pairs += past.size

        def failures(condition: str, violated: Words) -> Iterator[SideConditionFailure]:
            for state, j in np.argwhere(violated)[:1].tolist():
                yield SideConditionFailure("obsolete", condition, state, facts[j])

        used = np.zeros_like(past)
        for state, fact, kept in transitions.answers_about(facts).tolist():
            used[state, column[fact]] = past[state, column[fact]] != (kept == NONE)
        condition = "past facts are the same after renaming the processes"
        yield from failures(condition, used | is_asymmetric)
        if not past.any():
            return
        before, after = transitions.moves()
        lost = np.zeros_like(past)
        np.logical_or.at(lost, before, past[before] & ~past[after])
        yield from failures("a fact that is past stays past", lost)
        violated = self._fact_conflicts(self.properties, False, facts, past)
        yield from failures("no recorded fact violates a property with a past one", violated)
        for member, form in transitions.frozen.items():  # the search has asked only the form
            past[member] |= past[form]
        violated = self._state_conflicts(self.properties, False, facts, past)
        yield from failures("no state violates a property with a past fact", violated)
        for witness in (prop for prop in self.properties if isinstance(prop, Witness)):
            needed = self._fact_conflicts([witness], True, facts, past)
            needed |= self._state_conflicts([witness], True, facts, past)
            for failure in failures(f"the witness {witness.name} needs no past fact", needed):
                self.hidden[witness.name] = failure

    def _past(self, facts: list[int], column: dict[int, int]) -> tuple[Words, Words]:
        """Return a table of whether the model lets each state forget each history record (fact).

        The model is called for only one renaming of each state. A second table marks the answers
        that differ under a renaming that fixes the state.
        """
        transitions = self.transitions
        images, names = transitions.state_orbits.images(), transitions.token_orbits.images()
        columns = np.array([[column[fact] for fact in some] for some in names[facts].T.tolist()])
        past = np.zeros((len(images), len(facts)), bool)
        is_asymmetric = np.zeros_like(past)
        for state in np.flatnonzero(images.min(axis=1) == np.arange(len(images))).tolist():
            self._poll()
            if transitions.state(state) is STOPPED:
                continue
            answers = np.array([transitions.is_past(state, fact) for fact in facts])
            past[images[state, :, None], columns] = answers
            is_asymmetric[state] = (answers[columns[images[state] == state]] != answers).any(axis=0)
        return past, is_asymmetric

    def _fact_conflicts(
        self, properties: list[Property], wanted: bool, facts: list[int], past: Words
    ) -> Words:
        """Return [state, past fact] -> whether it has the verdict with a fact of the next step."""
        conflicts, found = self._conflicts(properties, wanted, facts), np.zeros_like(past)
        column = {fact: j for j, fact in enumerate(facts)}
        steps = self.transitions.steps.items()
        recorded = {(s, t) for (s, _), some in steps for step in some for t in step.added}
        for pair in recorded:
            for state, fact in self.transitions.images(*pair) if pair[1] in column else ():
                found[state] |= past[state] & conflicts[:, column[fact]]
        return found

    def _conflicts(self, properties: list[Property], wanted: bool, facts: list[int]) -> Words:
        """Return [fact, other fact] -> whether the pair has the verdict, in either order."""
        violations, values = (
            np.zeros((len(facts), len(facts)), bool),
            self.transitions.values_of(facts),
        )
        for prop in properties:
            match prop.over:
                case AnyFact() as first, AnyFact() as second:
                    for (i, f), (j, g) in permutations(enumerate(values), 2):
                        self._poll()
                        if first.takes(f) and second.takes(g):
                            self.pairs += 1
                            violations[i, j] |= prop.verdict(f, g) is wanted
        return violations | violations.T

    def _state_conflicts(
        self, properties: list[Property], wanted: bool, facts: list[int], past: Words
    ) -> Words:
        """Return [state, past fact] -> whether the two may have the verdict together."""
        violated, values = np.zeros_like(past), self.transitions.values_of(facts)
        for prop in properties:
            kinds = tuple(q.kind for q in prop.over if isinstance(q, AnyFact))
            about = past & [isinstance(value, kinds) for value in values]
            match prop.over:
                case [AnyFact()] | [AnyFact(), AnyFact()]:
                    pass
                case AnyFact(), AnyState():
                    for state, j in np.argwhere(about).tolist():
                        self.pairs += 1
                        verdict = prop.verdict(values[j], self.transitions.state(state))
                        violated[state, j] |= verdict is wanted
                case _:
                    violated |= about
        return violated
