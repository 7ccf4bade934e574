"""What is wrong in the states and steps that a search with reductions has met, and where."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from typing import NamedTuple

import numpy as np

from model_check.engine.expansion import CHUNK, Expansion
from model_check.engine.reductions import SideConditionFailure
from model_check.engine.tables import Asked
from model_check.engine.visited import Words, unique
from model_check.judge.combinations import FAILS
from model_check.judge.properties import Judge
from model_check.judge.side_conditions import RelevanceCheck
from model_check.judge.symmetry import Symmetry
from model_check.model import Property
from model_check.search.levels import Generation, Levels

ALIKE = 16
"""Steps that violate one property and are looked for: thousands may be met at once."""


class Violation(NamedTuple):
    """A property that is false: in a state, or of a step."""

    property: Property
    place: int | None = None
    """Of the state, among those of all levels."""
    state: int = 0
    """That of the process that takes the step."""
    message: int | None = None
    moves: bool = False
    """Does the step change its process, or fail to?"""


class Findings:
    """Judges what one search meets."""

    def __init__(self, levels: Levels, expansion: Expansion, only: Collection[str]) -> None:
        """Judge the properties named by ``only`` (all if empty)."""
        self._levels, self._expansion = levels, expansion
        self._tables = tables = expansion.tables
        self.symmetry = Symmetry(tables)
        renamings = self.symmetry if len(tables.renamings) > 1 else None
        self.judge = Judge(tables.model, tables, renamings, only=only, with_facts=tables.with_facts)
        self.violations: list[Violation] = []
        """In the order in which they were met."""
        self.judged = 0
        """So many states of the levels."""
        self.side_conditions: dict[str, int] = {}
        """How often those of each reduction were verified."""

    # --- Judging --------------------------------------------------------------------------------

    def judge_more(self) -> None:
        """Judge the steps and states that were met since the last call."""
        steps, self._tables.unjudged = self._tables.unjudged, []
        self._judge_steps(steps)
        n = len(self._tables.processes)
        for keys in self._levels.parts(self.judged, CHUNK):
            vectors = self._expansion.vectors(keys)
            rows = np.column_stack([vectors[:, :n], vectors[:, -1], np.zeros_like(keys)])
            wrong = self.judge.judge_states(rows)
            self.violations += [Violation(claim, self.judged + row) for claim, row in wrong]
            self.judged += len(keys)
        self.symmetry.compare_states(self.judge)

    def _judge_steps(self, steps: list[Asked]) -> None:
        came = [(step, *one) for step in steps for one in zip(step.came, step.entries, strict=True)]
        if not came:
            return
        verdicts = self.judge.judge_steps([outcome for _, outcome, _ in came])
        for row, claim in np.argwhere(verdicts == FAILS).tolist():
            step, outcome, entry = came[row]
            moves = isinstance(outcome, str) or entry.after != step.state
            wrong = self.judge.of_steps[claim].property
            self.violations.append(Violation(wrong, None, step.state, step.message, moves))
        self.symmetry.compare_steps(self.judge, steps, verdicts)

    def failed_side_condition(
        self, look: Callable[[], None] = lambda: None
    ) -> SideConditionFailure | None:
        """Verify what the reductions rest on; returns the first claim that is false.

        Raises what ``look`` raises, which is called from time to time.
        """
        tables = self._tables
        failure = next(iter(tables.failures), None)
        if tables.reductions.symmetry:
            self.side_conditions["symmetry"] = self.symmetry.evaluations
        if tables.reductions.obsolete and not failure:
            check = RelevanceCheck(tables, [t.property for t in self.judge.tallies.values()], look)
            failure = next(check.failures(), None)
            self.side_conditions["obsolete"] = check.pairs
        return failure

    # --- Where it is ----------------------------------------------------------------------------

    def first_violation(self, complete: int, *, by_rank: bool) -> Violation | None:
        """The violation of least depth, if none of less depth can still be found.

        All levels up to ``complete`` are. In a search ``by_rank``, the violation met first.
        """
        order = list(self.judge.tallies)
        candidates = []
        alike: Counter[tuple[str, bool]] = Counter()
        for violation in self.violations:
            kind = violation.property.name, violation.moves
            at = self.locate(violation) if alike[kind] < ALIKE else None
            if at is None:
                continue
            if by_rank:
                return violation
            alike[kind] += 1
            generation, position = at
            depth = generation.level + violation.moves
            if depth <= complete:
                candidates.append((depth, order.index(kind[0]), position, violation))
        return min(candidates, key=lambda c: c[:3])[-1] if candidates else None

    def locate(self, violation: Violation) -> tuple[Generation, int] | None:
        """The generation, and the position in it, of the first state that shows a violation."""
        if violation.place is not None:
            return self._levels.at(violation.place)
        before = 0
        for keys in self._levels.parts(0, CHUNK):
            hits = self._hits(violation.state, violation.message, self._expansion.vectors(keys))
            if hits.any():
                return self._levels.at(before + int(hits.argmax()))
            before += len(keys)
        return None

    def _hits(self, state: int, message: int | None, vectors: Words) -> Words:
        """In which of these states is a step possible, perhaps renamed?"""
        tables, hits = self._tables, np.zeros(len(vectors), bool)
        for number in range(len(tables.renamings)):
            image = tables.renamed_state(state, number)
            hit = vectors[:, tables.process_of(image)] == image
            if message is not None:
                token = tables.renamed_token(message, number)
                channel = tables.channels.index(tables.channel_of(token))
                sets = vectors[:, len(tables.processes) + channel]
                there = [s for s in unique(sets[hit]).tolist() if token in tables.tokens_of(s)]
                hit &= np.isin(sets, there)
            hits |= hit
        return hits
