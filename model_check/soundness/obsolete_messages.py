"""Verify the conditions under which a search may drop and merge messages.

For every receiver p, every state s that p ever had, and *every* message m to p ever sent, those
dropped and those sent later included:

* if m is obsolete in s, receiving it changes nothing, sends nothing, records nothing and violates
  no property of steps;
* if m is represented by another message in s, both have the same effect, and the representative
  is its own representative;
* along every step s -> s' of p: obsolete messages stay obsolete, and a message and its
  representative still have one representative or are both obsolete;
* all this commutes with renaming.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

import numpy as np

from model_check.core.arrays import Words, distinct
from model_check.core.properties import NO_EXCEPTION, AnyStep, Property
from model_check.core.reductions import SideConditionFailure
from model_check.core.transitions import NONE, OBSOLETE, STOPPED, Transitions
from model_check.soundness.read_sets import LEFT, RIGHT, Group, Pairs, ReadSets
from model_check.soundness.skipped_deliveries import SkippedDeliveries

PAIRS_AT_ONCE = 1 << 18
"""The batch size for verifying pairs of a step and a message."""
RENAMED = "obsolete and merged messages are the same after renaming the processes"


class MessageCheck:
    """Verifies that a finished search was right to drop or merge messages."""

    def __init__(
        self, transitions: Transitions, properties: Iterable[Property], poll: Callable[[], None]
    ) -> None:
        """``properties`` are those that the search has checked; ``poll`` enforces its limits."""
        self._transitions, self._poll = transitions, poll
        of_steps = [p for p in properties if p.speaks_of(AnyStep) and p is not NO_EXCEPTION]
        self._skipped = SkippedDeliveries(transitions, of_steps, poll)
        self.hidden = self._skipped.hidden
        self._blocks: list[tuple[list[int], list[int], Words, Words]] = []
        """Parts of the table: states, messages, the row of each state, and the distinct rows."""
        self._row_of: Words = np.zeros(0, np.int32)
        self._rows: Words = np.zeros((0, 0), np.int32)
        """The table [state, message] -> what is kept of it. Most states have equal rows."""
        self.pairs = 0
        """The number of (state, message) and (step, message) pairs that were verified."""

    def kept(self, states: Words, tokens: Words | int) -> Words:
        """Return the representative of each message, or ``OBSOLETE``, after ``failures``."""
        found: Words = self._rows[self._row_of[states], tokens]
        return found

    def failures(self, generators: Sequence[int]) -> Iterator[SideConditionFailure]:
        """Yield every violated condition. All renamings are products of the ``generators``."""
        messages: list[int] = []
        while new := self._transitions.messages()[
            len(messages) :
        ]:  # a representative may never be sent
            messages += new
            for p in range(len(self._transitions.processes)):
                self._verify_deliveries(p, new)
                yield from self._skipped.failures.values()
        self._join_blocks()
        yield from self._verify_representatives(messages)
        yield from self._verify_renamings(generators)
        yield from self._verify_steps()

    # --- Deliveries -------------------------------------------------------------------------------

    def _verify_deliveries(self, p: int, tokens: list[int]) -> None:
        """Verify the deliveries to one process that are skipped, and add its rows to the table."""
        transitions, model = self._transitions, self._transitions.model
        states = [n for n, (q, s) in enumerate(transitions.states) if q == p and s is not STOPPED]
        by_source = defaultdict(list)
        for token in tokens:
            if transitions.tokens[token][1] == p:
                by_source[transitions.tokens[token][0]].append(token)
        if not by_source:
            return
        with ReadSets(is_recording=model.compares_by_content) as read_sets:
            values = transitions.states_of(states)
            left = read_sets.group(LEFT, states, values, model.derived_states)
            for messages in by_source.values():
                right = read_sets.group(RIGHT, messages, transitions.values_of(messages))
                self._add_block(
                    left, right, self._skipped.verify(read_sets, Pairs([(left, right)]))
                )

    def _add_block(self, states: Group, messages: Group, kept: Iterable[tuple[Pairs, int]]) -> None:
        row_of, column_of = np.array(states.numbers), np.array(messages.numbers)
        table = np.tile(column_of.astype(np.int32), (len(row_of), 1))
        for case, token in kept:
            for left, right in case.products:
                rows = row_of.searchsorted(left.numbers)
                table[rows[:, None], column_of.searchsorted(right.numbers)] = token
        self.pairs += table.size
        numbers, first = distinct(table)
        self._blocks.append((states.numbers, messages.numbers, numbers, table[first]))

    def _join_blocks(self) -> None:
        """Build the table, with one row for all states that treat all messages alike."""
        transitions = self._transitions
        keys = np.zeros((len(transitions.states), 1 + len(self._blocks)), np.int32)
        for column, (states, _, numbers, _) in enumerate(self._blocks, 1):
            keys[states, column] = 1 + numbers
        self._row_of, first = distinct(keys)
        self._rows = np.full((len(first), len(transitions.tokens)), OBSOLETE, np.int32)
        for numbers, (_, messages, _, block) in zip(keys[first].T[1:], self._blocks, strict=True):
            rows = np.flatnonzero(numbers)
            self._rows[rows[:, None], messages] = block[numbers[rows] - 1]

    # --- The table --------------------------------------------------------------------------------

    def _verify_representatives(self, messages: list[int]) -> Iterator[SideConditionFailure]:
        """Verify that the search has kept what the table says, and that this is kept in turn."""
        states, tokens, kept = self._transitions.answers_about(messages).T
        for i in np.flatnonzero(
            self.kept(states, tokens) != np.where(kept == NONE, OBSOLETE, kept)
        ):
            claim = "equal states keep the same of equal messages"
            yield SideConditionFailure("obsolete", claim, int(states[i]), int(tokens[i]))
        everywhere = np.arange(len(self._row_of))
        for some, rows, _ in self._pairs_of_rows(everywhere, everywhere):
            is_other = (rows != OBSOLETE) & (rows != np.take_along_axis(rows, rows, axis=1))
            yield from _failures("a representative is its own representative", some, is_other)

    def _verify_renamings(self, generators: Sequence[int]) -> Iterator[SideConditionFailure]:
        transitions, everywhere = self._transitions, np.arange(len(self._row_of))
        for number in generators:
            names = transitions.token_orbits.renamed(np.arange(len(transitions.tokens)), number)
            images = transitions.state_orbits.renamed(everywhere, number)
            for some, rows, of_images in self._pairs_of_rows(everywhere, images):
                expected = np.where(rows == OBSOLETE, OBSOLETE, names[rows])
                yield from _failures(RENAMED, some, of_images[:, names] != expected)

    def _verify_steps(self) -> Iterator[SideConditionFailure]:
        """Verify that no step revives an obsolete message, or separates two equivalent ones."""
        before, after = self._transitions.moves()
        for some, new, old in self._pairs_of_rows(after, before):
            self.pairs += old.size
            lost = (old == OBSOLETE) & (new != OBSOLETE)
            separated = (old != OBSOLETE) & (new != np.take_along_axis(new, old, axis=1))
            yield from _failures("an obsolete message stays obsolete", some, lost)
            yield from _failures("messages that were merged stay merged", some, separated)

    def _pairs_of_rows(self, states: Words, others: Words) -> Iterator[tuple[Words, Words, Words]]:
        """Yield in batches each distinct pair of rows: a state that has the first, and both."""
        _, first = distinct(np.column_stack([self._row_of[states], self._row_of[others]]))
        at_once = PAIRS_AT_ONCE // self._rows.shape[1] + 1
        for begin in range(0, len(first), at_once):
            self._poll()
            some, other = (one[first[begin : begin + at_once]] for one in (states, others))
            yield some, self._rows[self._row_of[some]], self._rows[self._row_of[other]]


def _failures(claim: str, states: Words, is_violated: Words) -> Iterator[SideConditionFailure]:
    """Yield the first failure in a table [state, message]."""
    for i, message in np.argwhere(is_violated)[:1].tolist():
        yield SideConditionFailure("obsolete", claim, int(states[i]), message)
