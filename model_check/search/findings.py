"""What is wrong in the states and steps that a search with reductions has met, and where."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import numpy as np

from model_check.engine.expansion import CHUNK, Expansion
from model_check.engine.reductions import SideConditionFailure
from model_check.engine.tables import Asked
from model_check.engine.visited import Words, unique
from model_check.judge.combinations import FACTS, FAILS
from model_check.judge.properties import Judge
from model_check.judge.side_conditions import RelevanceCheck
from model_check.judge.symmetry import Symmetry
from model_check.model import Property
from model_check.search.aside import Aside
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

    def __init__(
        self, levels: Levels, expansion: Expansion, only: Collection[str], *, verifies: bool
    ) -> None:
        """Judge the properties named by ``only`` (all if empty)."""
        self._levels, self._expansion, self._verifies = levels, expansion, verifies
        self._tables = tables = expansion.tables
        self.symmetry = Symmetry(tables)
        renamings = self.symmetry if len(tables.renamings) > 1 else None
        self.judge = Judge(tables.model, tables, renamings, only=only, with_facts=tables.with_facts)
        self.violations: list[Violation] = []
        """In the order in which they were met."""
        self.judged = 0
        """So many states of the levels."""
        self.verified: int | None = None
        """Pairs for which it was verified that nothing is lost with what is forgotten."""
        self.aside: Aside | None = None
        self._told = 0, 0
        """So many questions to the model, and states, it was told of."""

    # --- Judging --------------------------------------------------------------------------------

    def judge_more(self) -> None:
        """Judge the steps and states that were met since the last call."""
        if self.aside:
            self.judge_aside(is_last=True)
            self._learn(self.aside.result())
            self.close()
        self._judge(self.rows(self.judged))

    def rows(self, first: int = 0) -> Iterator[Words]:
        """The states from a place on, in parts, as a judge takes them."""
        n = len(self._tables.processes)
        for vectors in map(self._expansion.vectors, self._levels.parts(first, CHUNK)):
            rows = np.zeros((len(vectors), n + 2), np.uint32)
            rows[:, :n], rows[:, FACTS] = vectors[:, :n], vectors[:, -1]
            yield rows

    def _judge(self, parts: Iterable[Words]) -> None:
        steps, self._tables.unjudged = self._tables.unjudged, []
        self._judge_steps(steps)
        for rows in parts:
            wrong = self.judge.judge_states(rows)
            self.violations += [Violation(claim, self.judged + row) for claim, row in wrong]
            self.judged += len(rows)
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
        if self._verifies and len(self._tables.renamings) > 1:
            self.symmetry.compare_steps(self.judge, steps, verdicts)

    def failed_side_condition(
        self, look: Callable[[], None] = lambda: None
    ) -> SideConditionFailure | None:
        """Verify what the reductions rest on; returns the first claim that is false.

        Raises what ``look`` raises, which is called from time to time.
        """
        tables, failure = self._tables, None
        if tables.reductions.obsolete and not tables.failures and self.verified is None:
            check = RelevanceCheck(tables, [t.property for t in self.judge.tallies.values()], look)
            failure = next(check.failures(), None)
            self.verified = check.pairs
        return failure or next(iter(tables.failures), None)

    @property
    def side_conditions(self) -> dict[str, int]:
        """How often those of each reduction were verified."""
        counts = {"symmetry": self.symmetry.evaluations, "obsolete": self.verified or 0}
        return {name: n for name, n in counts.items() if getattr(self._tables.reductions, name)}

    # --- On a second core -----------------------------------------------------------------------

    def go_aside(self) -> None:
        """Have another process judge from now on; it asks the model all that this one does.

        It only says that all is well. If it does not, all is judged here, as if it had never been.
        """
        with suppress(OSError):
            self.aside = Aside(self._judge_aside)
            self._told = len(self._tables.asked), self.judged

    def judge_aside(self, *, is_last: bool = False) -> bool:
        """Tell the other process what was met; is there one that has found nothing so far?"""
        if self.aside is None or self.aside.is_done:
            return False
        tables, (asked, judged) = self._tables, self._told
        parts = [*self.rows(judged)]
        sets = {n: tables.tokens_of(n) for rows in parts for n in unique(rows[:, FACTS]).tolist()}
        self.aside.tell((tables.asked[asked:], sets, parts))
        self._told = len(tables.asked), self._levels.count
        if is_last:
            self.aside.tell(None)
        return True

    def verify_aside(self, look: Callable[[], None]) -> None:
        """Have the side conditions verified by the other process; here, if it is still judging."""
        if self.aside and self.aside.is_done:
            self.verified = self.aside.result() if self._learn(self.aside.result()) else None
            self.close()
        elif failure := self.failed_side_condition(look):
            self._tables.failures.append(failure)

    def _judge_aside(self, told: Iterator[Any]) -> Iterator[object]:
        """What the other process does. Sets have numbers of its own there."""
        tables = self._tables
        for questions, sets, parts in told:
            tables.ask_all(questions)
            own = np.zeros(max(sets, default=0) + 1, np.uint32)
            own[[*sets]] = [*map(tables.set_id, sets.values())]
            for rows in parts:
                rows[:, FACTS] = own[rows[:, FACTS]]
            self._judge(parts)
            if self.violations or tables.failures:
                return
        counts = [(t.checked, t.non_vacuous, t.holds) for t in self.judge.tallies.values()]
        known = len(tables.states), len(tables.tokens)
        yield known, self._hash(*known), self.judged, self.symmetry.evaluations, counts
        if not self.failed_side_condition():
            yield self.verified

    def _hash(self, states: int, tokens: int) -> int:
        """Of the first values: the model must have given both processes the same."""
        return hash((*self._tables.states[:states], *self._tables.tokens[:tokens]))

    def _learn(self, found: Any) -> bool:
        """Take over what the other process has counted; does it say that all is well?"""
        if not found or self._hash(*found[0]) != found[1]:
            return False
        *_, self.judged, self.symmetry.evaluations, counts = found
        for tally, count in zip(self.judge.tallies.values(), counts, strict=True):
            tally.checked, tally.non_vacuous, tally.holds = count
        self._tables.unjudged = []
        return True

    def close(self) -> None:
        """Have no other process."""
        if self.aside:
            self.aside.end()
        self.aside = None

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
