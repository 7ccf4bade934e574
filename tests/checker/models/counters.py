"""A single-process counter model, and variants that each exercise one edge case."""

from typing import NamedTuple

from model_check import AllFacts, AnyState, Model, Outcome, Property


class Counter(Model):
    """One process that counts from 0 to 3."""

    processes = (0,)

    def initial_states(self):
        return [(0,)]

    def actions(self, process, x):
        return ["grow"] * (x < 3)

    def act(self, process, x, action):
        return Outcome(state=x + 1)


class Acks(NamedTuple):
    """A state with the set of processes that have acknowledged."""

    acks: frozenset
    rounds: int


class Acknowledges(Counter):
    """A model whose state has a set whose members sort differently as numbers and as strings."""

    def initial_states(self):
        return [(Acks(frozenset({2}), 0),)]

    def actions(self, process, state):
        return ["ack"]

    def act(self, process, state, action):
        return Outcome(state=Acks(state.acks | {10}, 1))


class Pays(Counter):
    """The first step has two outcomes that differ only in a fact."""

    paid_first = False

    def act(self, process, x, action):
        both = [Outcome(state=1), Outcome(state=1, facts=("paid",))]
        return Outcome(state=x + 1) if x else both[::-1] if self.paid_first else both

    def properties(self):
        def paid(x, facts):
            return bool(facts) if x == 2 else None

        return [Property(name="paid", over=(AnyState(), AllFacts(str)), predicate=paid)]
