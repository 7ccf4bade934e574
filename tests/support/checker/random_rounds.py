"""Random protocols with rounds: honest ones, and ones that break one condition of the reduction.

A state is (round, phase), and a message (round, kind). The steps are drawn when they are first
needed, from a generator that is seeded with their arguments.
"""

from functools import cache
from random import Random

from model_check import AllStates, AnyFact, AnyState, AnyStep, Model, Outcome, Property, Witness
from tests.support.checker.notes import notes

LAST_ROUND, PHASES = 2, 3
ANSWER, REQUEST, ALIAS = "answer", "request", "alias"
"""A stale answer is ignored, and all stale requests have one effect. An alias acts as a request."""
STALE = (-1, REQUEST)
FLAWS = (
    "a step lowers the round",
    "a message has a lower round than its sender",
    "a receiver acts without entering the round",
    "a receiver passes the round",
    "a representative has a lower round",
    "an expired message is dropped",
    "an expired form has another effect",
)


class RandomRounds(Model):
    """The protocol of a seed. It adds what the search checks to ``seen``."""

    def __init__(self, seed, flaw=""):
        self.seed, self.flaw, self.seen = seed, flaw, notes(set)
        random = Random(seed)
        self.processes = (0, 1, 2)[: random.choice((2, 3, 3))]
        self.is_symmetric = random.random() < 0.5
        self.first = [not self.is_symmetric and random.random() < 0.1 for _ in self.processes]
        self.has_hints = "expired" in flaw or "representative" in flaw or random.random() < 0.7
        self.expired = random.choice((STALE, (-2, REQUEST)))  # it need not be the representative
        self._outcome = cache(self._draw)

    def initial_states(self):
        return [tuple((int(first), 0) for first in self.first)]

    def interchangeable(self):
        return [self.processes] * self.is_symmetric

    def actions(self, process, state):
        return ["work", *["advance"] * (state[0] < LAST_ROUND)]

    def act(self, process, state, action):
        return self._outcome(process, state, None, action, state[0] + (action == "advance"))

    def deliver(self, process, state, source, message):
        if message[1] == ALIAS:
            message = message[0], REQUEST
        if self.is_obsolete(process, state, source, message):
            return Outcome(state=state)
        if self.has_hints and message[0] < state[0]:
            message = STALE
        return self._outcome(process, state, source, message, max(state[0], message[0]))

    def _draw(self, process, state, source, cause, after):
        random = Random(f"{self.seed} {self.is_symmetric or (process, source)} {state} {cause}")
        if random.random() < 0.45:
            return Outcome(state=state, step=(state, cause))
        flaw = self.flaw if random.random() < 0.3 else ""
        if flaw == "a step lowers the round" and cause == "work":
            after = max(after - 1, 0)
        if flaw == "a receiver acts without entering the round" and source is not None:
            after = state[0]
        if flaw == "a receiver passes the round" and source is not None:
            after = min(after + 1, LAST_ROUND)
        sent = after - (flaw == "a message has a lower round than its sender")
        message = sent, random.choice((ANSWER, REQUEST))
        others = [p for p in self.processes if p != process]
        targets = others if source is None else [source]
        phase = random.randrange(PHASES) if random.random() < 0.7 else state[1]
        return Outcome(
            state=(after, phase),
            sends=tuple((to, message) for to in targets) * (random.random() < 0.4),
            facts=((after, phase),) * (random.random() < 0.08),
            step=(state, cause),
        )

    def is_obsolete(self, process, state, source, message):
        return self.has_hints and message[0] < state[0] and message[1] == ANSWER

    def representative(self, process, state, source, message):
        if self.has_hints and message[0] < state[0]:
            return STALE
        if self.flaw == "a representative has a lower round" and message[1] == REQUEST:
            return message[0], ALIAS
        return message

    def round_of_state(self, process, state):
        return state[0]

    def round_of_message(self, message):
        return 0 if message[1] == ALIAS else message[0]

    def expired_form(self, process, source, message):
        if not self.has_hints:
            return message
        if self.flaw == "an expired form has another effect":
            return self.expired
        return None if message[1] == ANSWER or "dropped" in self.flaw else self.expired

    def _is_rare(self, name, one_in, *values):
        return Random(f"{self.seed} {name} {values}").randrange(one_in) == 0

    def _see(self, *values):
        self.seen.add(values)
        return True

    def properties(self):
        return [
            Property(name="tuples", over=(AllStates(),), predicate=self._see),
            Property(name="facts", over=(AnyFact(tuple), AllStates()), predicate=self._see),
            Property(
                name="of_states",
                over=(AllStates(),),
                predicate=lambda states: not self._is_rare("states", 250, sorted(states)),
            ),
            Property(
                name="of_steps",
                over=(AnyStep(),),
                predicate=lambda *step: not self._is_rare("steps", 150, step),
            ),
        ]

    def witnesses(self):
        quantifiers = [(AnyStep(),), (AnyState(), AnyState()), (AnyFact(tuple), AnyFact(tuple))]
        return [
            Witness(
                name=f"witness_{n}",
                over=over,
                predicate=lambda *values, n=n: self._is_rare(n, 40, values),
                expected=False,
            )
            for n, over in enumerate(3 * quantifiers)
        ]
