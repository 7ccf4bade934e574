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

A witness that is true of a dropped message may be *hidden*. That matters only if the search has not
reached it otherwise, so it is recorded for the caller.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import numpy as np

from model_check.core.arrays import Words, unique
from model_check.core.model_calls import outcomes_of
from model_check.core.properties import NO_EXCEPTION, AnyStep, Property, Witness
from model_check.core.reductions import SideConditionFailure
from model_check.core.transitions import MESSAGE_SIZE, NONE, OBSOLETE, STOPPED, Transitions
from model_check.core.values import Content, same
from model_check.soundness.read_set_cache import ReadSetCache

LOW = (1 << 32) - 1
PAIRS_AT_ONCE = 1 << 18
"""The batch size for verifying pairs of a step and a message."""
MAX_VERDICTS = 1 << 18
"""Up to this many verdicts, action properties are checked for every dropped or merged step."""
RENAMED = "obsolete and merged messages are the same after renaming the processes"


class MessageCheck:
    """Verifies that a finished search was right to drop or merge messages."""

    def __init__(
        self,
        transitions: Transitions,
        properties: Iterable[Property],
        poll: Callable[[], None] = lambda: None,
    ) -> None:
        """``properties`` are those that the search has checked; ``poll`` enforces its limits."""
        self.transitions, self._poll = transitions, poll
        self.of_steps = [c for c in properties if c.speaks_of(AnyStep) and c is not NO_EXCEPTION]
        checked = len(transitions.states) * len(transitions.tokens) * len(self.of_steps)
        self.stride = 1 if checked <= MAX_VERDICTS else 64
        """Steps that the search skips are checked in one out of this many states."""
        self.kept: Words | None = None
        """The table [state, message] -> its representative, once ``failures`` has built it."""
        self.pairs = 0
        """The number of (state, message) and (step, message) pairs that were verified."""
        self.hidden: dict[str, SideConditionFailure] = {}
        """For each witness that may be hidden, the condition that fails if it was not reached."""

    def failures(self) -> Iterator[SideConditionFailure]:
        """Yield every violated condition."""
        transitions = self.transitions
        if not self._all_messages():
            yield from transitions.failures
            return
        kept = self.kept = self._kept()
        column = np.full(len(transitions.tokens), -1, np.int64)
        for p in range(len(transitions.processes)):
            messages = self._messages(p)
            column[messages] = np.arange(len(messages))
        yield from transitions.failures
        for p, states in enumerate(self._states(range(len(transitions.states)))):
            messages = self._messages(p)
            if not messages:
                continue
            table = kept[np.ix_(states, messages)]
            yield from self._verify_cells(states, messages, table, column)
            yield from self._verify_steps(states, messages, table, column)

    def _states(self, numbers: Iterable[int]) -> list[list[int]]:
        """Group process states by their process."""
        states: list[list[int]] = [[] for _ in self.transitions.processes]
        for number in numbers:
            if self.transitions.state(number) is STOPPED:
                continue
            states[self.transitions.states[number][0]].append(number)
        return states

    def _cache_for(self, states: list[int]) -> ReadSetCache:
        return ReadSetCache(states, [self.transitions.state(state) for state in states])

    def _messages(self, p: int) -> list[int]:
        tokens = self.transitions.tokens
        return [t for t, value in enumerate(tokens) if len(value) == MESSAGE_SIZE and value[1] == p]

    def _all_messages(self) -> list[int]:
        return [t for t, value in enumerate(self.transitions.tokens) if len(value) == MESSAGE_SIZE]

    def _kept(self) -> Words:
        """Return the table [state, message] -> its canonical equivalent, or ``OBSOLETE``.

        The model is called for only one renaming of each state.
        """
        transitions = self.transitions
        images = transitions.state_orbits.images()
        states = self._states(np.flatnonzero(images.min(axis=1) == np.arange(len(images))).tolist())
        found: list[list[list[int]]] = [[] for _ in states]
        while sum(map(len, found)) < len(self._all_messages()):
            for p, columns in enumerate(found):  # a representative may be a message never sent
                everywhere = np.arange(len(states[p]))
                with self._cache_for(states[p]) as cache:
                    for message in self._messages(p)[len(columns) :]:
                        self._poll()
                        columns.append(cache.answers(everywhere, transitions.kept_for, message))
        names = transitions.token_orbits.images()
        table = np.full((len(images), len(names)), OBSOLETE, np.int32)  # it is large
        for p, columns in enumerate(found):
            kept = np.array(columns, np.int64).reshape(len(columns), len(states[p])).T
            for number in range(len(transitions.renamings)):
                cells = np.ix_(images[states[p], number], names[self._messages(p), number])
                table[cells] = np.where(kept == OBSOLETE, OBSOLETE, names[kept, number])
        self._compare_with_renamings(table, images, names)
        self._compare_with_search(table)
        return table

    def _compare_with_renamings(self, table: Words, images: Words, names: Words) -> None:
        """Report a message that a state treats otherwise after a renaming that fixes the state.

        All other rows of the table are renamings of the rows that are compared here.
        """
        is_first = images.min(axis=1) == np.arange(len(images))
        for number in range(1, images.shape[1]):
            states = np.flatnonzero(is_first & (images[:, number] == images[:, 0]))
            kept = table[states]
            renamed = np.where(kept == OBSOLETE, OBSOLETE, names[kept, number])
            for i, message in np.argwhere(kept[:, names[:, number]] != renamed)[:1].tolist():
                failure = SideConditionFailure("obsolete", RENAMED, int(states[i]), message)
                self.transitions.failures.append(failure)

    def _compare_with_search(self, table: Words) -> None:
        """Report each message that the search has dropped or merged otherwise than the table."""
        transitions = self.transitions
        used, asked, kept = transitions.answers_about(self._all_messages()).T
        for i in np.flatnonzero(
            table[used, asked] != np.where(kept == NONE, OBSOLETE, kept)
        ).tolist():
            transitions.failures.append(
                SideConditionFailure("obsolete", RENAMED, int(used[i]), int(asked[i]))
            )

    def _verify_cells(
        self, states: list[int], messages: list[int], table: Words, column: Words
    ) -> Iterator[SideConditionFailure]:
        """Verify in each state that dropping or replacing each message changes no effect."""
        self.pairs += table.size
        again = np.take_along_axis(table, column[np.where(table == OBSOLETE, messages, table)], 1)
        violated = [
            (states[i], messages[j], "a representative is its own representative")
            for i, j in np.argwhere((table != OBSOLETE) & (table != again)).tolist()
        ]
        with self._cache_for(states) as cache:
            for message, cells in zip(messages, table.T, strict=True):
                self._poll()
                for kept in set(cells.tolist()) - {message}:
                    positions = np.flatnonzero(cells == kept)
                    conditions = cache.answers(
                        positions, self._violated_condition, message, kept, cache
                    )
                    if any(conditions):
                        pairs = zip(positions.tolist(), conditions, strict=True)
                        violated += [
                            (states[i], message, condition) for i, condition in pairs if condition
                        ]
        for state, message, condition in sorted(violated):
            yield SideConditionFailure("obsolete", condition, state, message)

    def _violated_condition(self, state: int, message: int, kept: int, cache: ReadSetCache) -> str:
        """Return the condition violated if ``kept`` replaces a message, or an empty string."""
        effects, reached = self._effects(state, message)
        same_effects, also_reached = list[object](), set[str]()
        if kept != OBSOLETE:
            same_effects, also_reached = cache.once(self._effects, state, kept)
        for name in reached - also_reached:
            condition = f"no dropped or merged message reaches the witness {name}"
            self.hidden.setdefault(
                name, SideConditionFailure("obsolete", condition, state, message)
            )
        if kept == OBSOLETE:
            return "an obsolete message has no effect" if effects else ""
        if also_reached - reached or not _are_same_sets(same_effects, effects):
            return "a message and its representative have the same effect"
        return ""

    def _effects(self, state: int, message: int) -> tuple[list[object], set[str]]:
        """Return the effects of a delivery, and the witnesses that it reaches.

        An effect is the next state, the messages sent, the facts recorded, and the violated
        properties. Outcomes that do nothing are left out.
        """
        effects, reached = list[object](), set[str]()
        transitions = self.transitions
        (p, before), (source, _, value) = transitions.states[state], transitions.tokens[message]
        call = transitions.table.call_of(p, before, source, value)
        outcomes = outcomes_of(transitions.processes, *call)
        if isinstance(outcomes, str):
            return [outcomes], reached
        for outcome in outcomes:
            sends, facts = outcome.sends, outcome.facts if transitions.table.with_facts else ()
            checked = self.of_steps if outcome.step and state % self.stride == 0 else ()
            verdicts = [(prop, prop.verdict(*outcome.step)) for prop in checked]
            violated = (*(prop.name for prop, verdict in verdicts if verdict is False),)
            reached |= {p.name for p, verdict in verdicts if verdict and isinstance(p, Witness)}
            if sends or facts or violated or not same(outcome.state, transitions.state(state)):
                added = (frozenset(map(Content, values)) for values in (sends, facts))
                effects.append((outcome.state, *added, violated))
        return effects, reached

    def _verify_steps(
        self,
        states: list[int],
        messages: list[int],
        kept: Words,
        column: Words,
    ) -> Iterator[SideConditionFailure]:
        """Verify that no step revives an obsolete message, or separates two equivalent ones."""
        taken = self.transitions.steps.items()
        pairs = {(state, step.after) for (state, _), some in taken for step in some}
        images = self.transitions.state_orbits.images()
        first, last = images[np.array([*pairs], np.int64).reshape(-1, 2).T].reshape(2, -1)
        moves = unique((first << 32 | last)[np.isin(first, states) & (first != last)])
        ordered = np.searchsorted(states, np.column_stack([moves >> 32, moves & LOW]))
        identity = np.array(messages, np.int64)
        at_once = PAIRS_AT_ONCE // max(len(messages), 1) + 1
        for begin in range(0, len(ordered), at_once):
            self._poll()
            before, after = ordered[begin : begin + at_once].T
            old, new = kept[before], kept[after]
            self.pairs += old.size
            lost = (old == OBSOLETE) & (new != OBSOLETE)
            merged = (old != OBSOLETE) & (old != identity)
            representatives = column[np.where(merged, old, identity)]
            separated = merged & (new != np.take_along_axis(new, representatives, axis=1))
            for violated, condition in (
                (lost, "an obsolete message stays obsolete"),
                (separated, "messages that were merged stay merged"),
            ):
                for i, j in np.argwhere(violated)[:1].tolist():
                    yield SideConditionFailure("obsolete", condition, states[after[i]], messages[j])


def _are_same_sets(some: list[object], others: list[object]) -> bool:
    """Return whether two lists hold the same values. Try the same order first, as it is usual."""
    if len(some) == len(others) and all(map(same, some, others)):
        return True
    return {*map(Content, some)} == {*map(Content, others)}
