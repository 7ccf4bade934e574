"""Random protocols with frozen forms: honest ones, and ones that read a frozen field.

A process forgets its ``vote`` when it enters a later round. The steps and verdicts are drawn from
generators that are seeded with what they read.
"""

from dataclasses import dataclass, replace
from functools import cache, partial
from random import Random

from model_check import (
    AllStates,
    AllWhere,
    AnyFact,
    AnyState,
    AnyStep,
    Goal,
    Model,
    Outcome,
    Property,
    Witness,
)

LAST_ROUND, STALE = 2, (-1, "request")
READERS = (
    "a step into a later round",
    "a quiet step",
    "a property of such a step",
    "a property of two states",
    "a property of all states",
    "a property of a fact",
    "a relation",
    "a witness",
    "a hint",
    "a goal",
)


@dataclass(frozen=True, slots=True)
class Voter:
    """The state of a process."""

    round: int
    phase: int
    vote: int


@cache
def is_rare(one_in, *seed):
    return Random(repr(seed)).randrange(one_in) == 0


class RandomFrozenForms(Model):
    """The protocol of a seed, in which ``reader`` reads the vote of a process that is behind."""

    def __init__(self, seed, reader=""):
        self.seed, self.reader = seed, reader
        random = Random(seed)
        self.processes = (0, 1, 2)[: random.choice((2, 2, 3))]
        self.is_symmetric, self.compares_by_content = (random.random() < 0.5 for _ in range(2))
        self.has_goal = reader in ("a goal", "a quiet step") or random.random() < 0.3
        self._draw = cache(self._draw)

    def seen_by(self, reader, state):
        """Return what a function reads of a state that may be behind."""
        return state.round, state.phase, state.vote if reader == self.reader else 0

    def initial_states(self):
        return [(Voter(0, 0, 0),) * len(self.processes)]

    def interchangeable(self):
        return [self.processes] * self.is_symmetric

    def actions(self, process, state):
        return ["work", "retry", *["advance"] * (state.round < LAST_ROUND)]

    def act(self, process, state, action):
        if action == "retry":
            is_silent = self.seen_by("a quiet step", state)[2] or state.phase
            others = [] if is_silent else [p for p in self.processes if p != process]
            return Outcome(state=state, sends=tuple((p, (state.round, "request")) for p in others))
        return self._step(process, state, None, action, state.round + (action == "advance"))

    def deliver(self, process, state, source, message):
        if message[0] < state.round:
            reply = (source, (state.round, "answer"))
            return Outcome(state=state, sends=(reply,) * (message[1] == "request"))
        return self._step(process, state, source, message, message[0])

    def _step(self, process, state, source, cause, after):
        if after > state.round:
            read = self.seen_by("a step into a later round", state)
        else:
            read = state.round, state.phase, state.vote
        outcome = self._draw(process, read, source, cause, after)
        return replace(outcome, state=outcome.state or state, step=(state, cause, after))

    def _draw(self, process, read, source, cause, after):
        random = Random(f"{self.seed} {self.is_symmetric or (process, source)} {read} {cause}")
        if random.random() < 0.3:
            return Outcome(state=None)
        message = after, random.choice(("answer", "request"))
        targets = [p for p in self.processes if p != process] if source is None else [source]
        state = Voter(after, random.randrange(2), random.randrange(3))
        if (state.round, state.phase, state.vote) == read:  # a quiet step must not read the vote
            return Outcome(state=None)
        return Outcome(
            state=state,
            sends=tuple((to, message) for to in targets) * (random.random() < 0.3),
            facts=((after, state.phase),) * (random.random() < 0.1),
        )

    def is_obsolete(self, process, state, source, message):
        if message[0] > state.round and self.seen_by("a hint", state) == (state.round, 1, 0):
            return self.reader == "a hint"
        return message[0] < state.round and message[1] == "answer"

    def representative(self, process, state, source, message):
        return STALE if message[0] < state.round else message

    def round_of_state(self, process, state):
        return state.round

    def round_of_message(self, message):
        return message[0]

    def expired_form(self, process, source, message):
        return STALE if message[1] == "request" else None

    def frozen_form(self, process, state):
        return replace(state, vote=0)

    def _of_states(self, reader, one_in, states):
        """Return a rare truth, which depends on the votes of the highest round."""
        highest = max(state.round for state in states)
        seen = [
            (s.round, s.phase, s.vote) if s.round == highest else self.seen_by(reader, s)
            for s in states
        ]
        return is_rare(one_in, self.seed, reader, *sorted(seen))

    def _of_step(self, state, cause, after):
        seen = self.seen_by("a property of such a step", state)
        return not (
            after > state.round and is_rare(self._odds("such a step", 15), self.seed, seen, cause)
        )

    def _odds(self, name, one_in):
        """Make the violations of the other properties so rare that they hide none of the reader."""
        return one_in if self.reader.endswith(name) else 30 * one_in

    def properties(self):
        def of_pair(*states):
            return not self._of_states(
                "a property of two states", self._odds("two states", 80), states
            )

        def of_all(states):
            return not self._of_states(
                "a property of all states", self._odds("all states", 200), states
            )

        def of_fact(fact, state):
            seen = self.seen_by("a property of a fact", state)
            return not is_rare(self._odds("a fact", 25), self.seed, fact, seen)

        def related(fact, state):
            seen = self.seen_by("a relation", state)
            return is_rare(self._odds("relation", 25), self.seed, "related", fact, seen)

        predicates = {
            (AnyStep(),): self._of_step,
            (AnyState(), AnyState()): of_pair,
            (AllStates(),): of_all,
            (AnyFact(tuple), AnyState()): of_fact,
            (AnyFact(tuple), AllWhere(related)): lambda _, who: not who,
        }
        return [
            Property(name=f"property_{n}", over=over, predicate=predicate)
            for n, (over, predicate) in enumerate(predicates.items())
        ]

    def witnesses(self):
        """Return none unless they are the reader: a search with witnesses freezes nothing."""

        def of_states(n, *states):
            return self._of_states("a witness", 100 + n, states)

        def of_step(n, state, _cause, after):
            return state == Voter(*divmod(n, 2), vote=0) and after > state.round

        kind, over = (
            (of_states, (AnyState(), AnyState())) if self.seed % 2 else (of_step, (AnyStep(),))
        )
        return [
            Witness(name=f"witness_{n}", over=over, predicate=partial(kind, n), expected=False)
            for n in range(4 if self.reader == "a witness" else 0)
        ]

    def goals(self):
        def asked(views):
            up = [*filter(None, views)]
            return is_rare(6, self.seed, *sorted(up)) and max(up)[0] < LAST_ROUND

        goal = Goal(
            name="together",
            allows=lambda action: action in ("retry", "advance" if self.seed % 2 else "work"),
            asked=asked,
            reached=lambda views: len({view[0] for view in views if view}) == 1,
            view=lambda state: self.seen_by("a goal", state),
            down=(frozenset(), *(frozenset({p}) for p in self.processes)),
        )
        return [goal] * self.has_goal
