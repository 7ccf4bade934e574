"""Processes that the model calls interchangeable are: that is verified, never assumed.

Every renaming of every step is taken and compared, and claims must say the same after renaming.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any

import numpy as np

from model_check.complaints import outcomes_of
from model_check.content import Content, same
from model_check.engine.reductions import SideConditionFailure
from model_check.engine.tables import Asked, Came, Entry, Tables
from model_check.engine.values import FACT
from model_check.engine.visited import Words
from model_check.judge.combinations import FAILS, HOLDS
from model_check.judge.properties import Judge
from model_check.model import (
    AllStates,
    AllWhere,
    AnyOutcome,
    AnyState,
    Property,
    Quantifier,
    Witness,
)

ALL_RENAMED = 1 << 14
"""So many combinations are compared under all renamings, further ones under some."""
ALL_STEPS = 1 << 11
"""Claims are judged of so many renamed steps, and then of one in sixteen."""


class Symmetry:
    """The renamings of one exploration; what is wrong with them goes to ``tables.failures``."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self.evaluations = self._steps = 0
        """Renamed outcomes that were compared; and steps, all actions of a state as one."""
        self.compared = 0
        """Combinations that were compared with their renamings, if all of these were."""
        groups = [sorted(tables.position[p] for p in g) for g in tables.model.interchangeable()]
        swaps = {pair for group in groups for pair in pairwise(group)}
        self._generators = [
            number
            for number, renaming in enumerate(tables.renamings)
            if tuple(p for p, to in enumerate(renaming) if p != to) in swaps
        ]

    def renamings(self, count: int) -> Sequence[int]:
        """Those under which to compare so many combinations: all, at first, then generators."""
        every = range(1, len(self._tables.renamings))
        self.compared += count * len(every)
        return every if self.compared <= ALL_RENAMED else self._generators

    def _fail(self, what: str, state: int, message: int | None = None) -> None:
        claim = f"{what} is the same after renaming the processes"
        self._tables.failures.append(SideConditionFailure("symmetry", claim, state, message))

    def _odd(self, claim: Property, state: int) -> None:
        self._fail(f"property {claim.name}", state)

    # --- Claims about states --------------------------------------------------------------------

    def images(self, over: Sequence[Quantifier], parts: Sequence[Words]) -> Iterator[Words]:
        """Combinations, given by the columns of each quantifier, under some renamings."""
        for number in self.renamings(len(parts[0])):
            each = zip(over, parts, strict=True)
            yield np.column_stack([self._renamed(*one, number) for one in each])

    def _renamed(self, over: Quantifier, part: Words, number: int) -> Words:
        renaming: Words = np.array(self._tables.renamings[number])
        states, tokens = self._tables.images_of_states(), self._tables.images_of_tokens()
        match over:
            case AnyState():
                return states[:, number].take(part)
            case AllStates():
                return states[:, number].take(part[:, renaming.argsort()])
            case AllWhere():
                return (part >> np.arange(len(renaming)) & 1) @ (1 << renaming)
            case _:
                return tokens[:, number].take(part)

    def compare_states(self, judge: Judge) -> None:
        """Note each claim that has said something else after a renaming."""
        for combinations, tallies in judge.groups:
            for one in filter(None, [combinations, combinations.relation]):
                has_state = isinstance(one.over[-1], AnyState | AllStates)
                for question, row in one.odd:
                    self._odd(tallies[question].property, int(row[-1]) if has_state else 0)
                one.odd.clear()

    # --- Steps ----------------------------------------------------------------------------------

    def compare_steps(self, judge: Judge, steps: Sequence[Asked], verdicts: Words) -> None:
        """Compare steps with their renamings; ``verdicts`` are on all their outcomes."""
        judged: list[tuple[int, int, Came]] = []
        """Renamings of which claims are judged: of which step, in which state, and what comes."""
        wrong = _for_each([step.came for step in steps], verdicts == FAILS)
        for i, (step, is_wrong) in enumerate(zip(steps, map(any, wrong.tolist()), strict=True)):
            for state, came in self._images(step):
                self.evaluations += len(came)
                self._steps += 1
                is_sampled = self.evaluations <= ALL_STEPS or self._steps % 16 == 0
                if is_sampled or is_wrong or str in map(type, came):
                    judged.append((i, state, came))
        says = judge.verdicts_on([outcome for *_, came in judged for outcome in came])
        each = [came for *_, came in judged]
        odd = _for_each(each, says == FAILS) != wrong[[i for i, *_ in judged]]
        unseen = [t.holds and isinstance(t.property, Witness) for t in judge.of_steps]
        odd |= _for_each(each, says == HOLDS) & unseen
        for row, claim in np.argwhere(odd)[:1].tolist():
            self._odd(judge.of_steps[claim].property, judged[row][1])

    def _images(self, step: Asked) -> Iterator[tuple[int, Came]]:
        """Each other state in which a renaming of a step is taken, and what comes of it there."""
        tables, token = self._tables, step.message
        yield from step.images
        first = {(step.state, token): 0}
        for number in range(1, len(tables.renamings)):
            state = tables.renamed_state(step.state, number)
            message = None if token is None else tables.renamed_token(token, number)
            if (state, message) == (step.state, token):  # so it must not tell them apart either
                if {tables.renamed_entry(e, number) for e in step.entries} != {*step.entries}:
                    what = "what it does by itself" if token is None else "the step"
                    self._fail(what, state, message)
            elif message is not None and first.setdefault((state, message), number) == number:
                found = outcomes_of(tables.processes, *tables.delivery(state, message))
                if not isinstance(found, str) and not self._do(found, step.entries, number):
                    self._fail("the step", state, message)
                yield state, [found] if isinstance(found, str) else found

    def _do(self, outcomes: list[AnyOutcome], entries: Sequence[Entry], number: int) -> bool:
        """Are these outcomes those entries, renamed? They may stand in another order."""
        if len(outcomes) == len(entries) == 1:
            return self._does(outcomes[0], entries[0], number)
        table = [[self._does(one, entry, number) for entry in entries] for one in outcomes]
        is_each = all(map(any, table)) and all(map(any, zip(*table, strict=True)))
        return is_each and len(outcomes) == len(entries)

    def _does(self, outcome: AnyOutcome, entry: Entry, number: int) -> bool:
        """Is this outcome that entry, renamed? Equality costs less than looking numbers up."""
        tables = self._tables
        position, after = tables.states[tables.renamed_state(entry.after, number)]
        if not same(outcome.state, after):
            return False
        facts = outcome.facts if tables.with_facts else ()
        if not (outcome.sends or facts or entry.sends or entry.facts):
            return True
        tokens = [tables.renamed_token(token, number) for token in (*entry.sends, *entry.facts)]
        sends = [(position, tables.position[to], message) for to, message in outcome.sends]
        added = [*sends, *((FACT, fact) for fact in facts)]
        return are_alike(added, [tables.tokens[token] for token in tokens])


def are_alike(some: list[Any], others: list[Any]) -> bool:
    """Are the same values in both lists, in any order? Mostly they are in the same one."""
    if len(some) == len(others) and all(map(same, some, others)):
        return True
    return {*map(Content, some)} == {*map(Content, others)}


def _for_each(steps: Sequence[Came], flags: Words) -> Words:
    """[step, claim] -> is it so of one of its outcomes? ``flags`` are those of all outcomes."""
    found = np.zeros((len(steps), flags.shape[1]), bool)
    outcome, claim = flags.nonzero()
    found[np.arange(len(steps)).repeat([*map(len, steps)])[outcome], claim] = True
    return found
