"""Verify the conditions under which a search may take the steps of a run in the order of rounds.

The round of a step is that of the process state after it. Under these conditions no step depends on
one of a higher round, so any run can be sorted; docs/internals/reductions.md has the theorem.
"""

from collections.abc import Callable, Iterator
from itertools import islice

import numpy as np

from model_check.core.arrays import Words
from model_check.core.reductions import SideConditionFailure
from model_check.core.transitions import ACTIONS, LATER, MESSAGE_SIZE, NONE, STOPPED, Transitions

RISES = "no step lowers the round, or sends a message of a lower one"
ADOPTS = "a delivery that has an effect leads to the higher round of the state and the message"
MERGED = "a message and its representative lead to the same round"
EXPIRES = "in later rounds, a message and its expired form have the same representative"


class RoundCheck:
    """Verifies the steps and the answers of a search as they arrive, and expiry at its end."""

    def __init__(self, transitions: Transitions) -> None:
        self._transitions = transitions
        self._steps = self._questions = 0
        """How many of each have been verified."""

    @property
    def count(self) -> int:
        """The number of verified inputs: a message or the actions, in one process state."""
        return self._steps

    def new_failures(self) -> Iterator[SideConditionFailure]:
        """Yield the conditions that fail for what the search has evaluated since the last call."""
        yield from self._verify_steps()
        yield from self._verify_representatives()

    def _verify_steps(self) -> Iterator[SideConditionFailure]:
        transitions = self._transitions
        of_state, of_token = transitions.state_orbits.rounds, transitions.token_orbits.rounds
        first, self._steps = self._steps, len(transitions.steps)
        for (state, token), steps in islice(transitions.steps.items(), first, None):
            message = None if token == ACTIONS else token
            for after, added, *_ in steps:
                reached = of_state[after]
                sent = (of_token[t] for t in added if len(transitions.tokens[t]) == MESSAGE_SIZE)
                if reached < of_state[state] or min(sent, default=reached) < reached:
                    yield SideConditionFailure("rounds", RISES, state, message)
                has_effect = bool(added) or after != state
                if message and has_effect and reached != max(of_state[state], of_token[message]):
                    yield SideConditionFailure("rounds", ADOPTS, state, message)

    def _verify_representatives(self) -> Iterator[SideConditionFailure]:
        questions = self._transitions.answers()
        new, self._questions = questions[self._questions :], len(questions)
        states, tokens, kept = new[(new[:, 0] != LATER) & (new[:, 1:] != NONE).all(axis=1)].T
        of_state, of_token = self._rounds()
        now = of_state[states]
        differs = np.maximum(now, of_token[tokens]) != np.maximum(now, of_token[kept])
        for i in np.flatnonzero(differs).tolist():
            yield SideConditionFailure("rounds", MERGED, int(states[i]), int(tokens[i]))

    def expiry_failures(
        self, kept: Callable[[Words, int], Words], expired_forms: dict[int, int]
    ) -> Iterator[SideConditionFailure]:
        """Compare these messages, and all that have expired, with their forms in later rounds.

        ``kept`` returns the representative of a message in some states; ``NONE`` is obsolete.
        """
        transitions = self._transitions
        of_state, of_token = self._rounds()
        owner = np.array([-1 if state is STOPPED else p for p, state in transitions.states])
        asked = transitions.answers()
        for token, expired in [*asked[asked[:, 0] == LATER, 1:].tolist(), *expired_forms.items()]:
            states = np.flatnonzero(owner == transitions.tokens[token][1])
            is_later = of_state[states] > of_token[token]
            differs = is_later & (kept(states, token) != kept(states, expired))
            # An expired form of a higher round would be delivered to a process that is behind.
            for state in states[differs | (of_token[expired] > of_token[token])][:1].tolist():
                yield SideConditionFailure("rounds", EXPIRES, state, token)

    def _rounds(self) -> tuple[Words, Words]:
        transitions = self._transitions
        return np.array(transitions.state_orbits.rounds), np.array(transitions.token_orbits.rounds)
