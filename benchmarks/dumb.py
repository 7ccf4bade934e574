"""The search that a designer would write: a set of tuples, and the functions of the model.

It judges the properties of states in each state, and nothing else: no step, no goal, no deadlock.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import permutations, starmap
from typing import Any

from model_check.channels.network import arrivals, losses, with_sent
from model_check.core.properties import Now
from model_check.model import (
    AllMessages,
    AllStates,
    AnyModel,
    AnyState,
    AnyStep,
    Outcome,
    Quantifier,
    Sent,
)

State = tuple[tuple[Any, ...], tuple[tuple[tuple[int, int], tuple[int, ...]], ...], frozenset[Any]]
"""The processes, each line that has messages, and the facts."""


class Dumb:
    """A model as a function from a state to its successors."""

    def __init__(self, model: AnyModel) -> None:
        self.model = model
        self.channels = {way: model.channel(*way) for way in permutations(model.processes, 2)}
        self.claims = [claim for claim in model.properties() if not claim.speaks_of(AnyStep)]
        self.initial: list[State] = [(tuple(s), (), frozenset()) for s in model.initial_states()]
        self._numbers: dict[Any, int] = {}
        self._messages: list[Any] = []

    def successors(self, now: State) -> Iterator[State]:
        """By each action, each message that arrives, and each that is lost."""
        (states, lines, facts), model = now, self.model
        for i, (process, own) in enumerate(zip(model.processes, states, strict=True)):
            for action in model.actions(process, own):
                yield from self._after(now, i, model.act(process, own, action))
        for place, (way, line) in enumerate(lines):
            i, others = model.processes.index(way[1]), (*lines[:place], *lines[place + 1 :])
            for number, rest in arrivals(self.channels[way], line):
                left = (*others[:place], (way, rest), *others[place:]) if rest else others
                found = model.deliver(way[1], states[i], way[0], self._messages[number])
                yield from self._after((states, left, facts), i, found)
            for rest in losses(self.channels[way], line):
                left = (*others[:place], (way, rest), *others[place:]) if rest else others
                yield states, left, facts

    def _after(self, now: State, i: int, found: Any) -> Iterator[State]:
        for outcome in [found] if isinstance(found, Outcome) else found:
            states, lines, facts = now
            for target, message in outcome.sends:
                way, held = (self.model.processes[i], target), dict(lines)
                if self._numbers.setdefault(message, len(self._numbers)) == len(self._messages):
                    self._messages.append(message)
                line = with_sent(self.channels[way], held.get(way, ()), self._numbers[message])
                if line is None:
                    break
                lines = tuple(sorted({**held, way: line}.items()))
            else:
                after = (*states[:i], outcome.state, *states[i + 1 :])
                yield after, lines, facts.union(outcome.facts) if outcome.facts else facts

    def holds(self, state: State) -> bool:
        """Is no property of states false?"""
        return all(
            False not in starmap(claim.predicate, self._values(claim.over, *state))
            for claim in self.claims
        )

    def _values(
        self, over: Sequence[Quantifier], states: Any, lines: Any, facts: Any
    ) -> Iterable[Any]:
        """What a predicate is called with, in the examples."""
        match over:
            case [AnyState()] | [AnyState(), AnyState()]:
                return permutations(states, len(over))
            case [AllStates()]:
                return [(states,)]
            case AllStates(), AllMessages():
                sent = [Sent(p, q, self._messages[n]) for (p, q), line in lines for n in line]
                return [(states, tuple(sent))]
            case _:
                return Now(
                    dict(zip(self.model.processes, states, strict=True)), [*facts]
                ).combinations(over)

    def explore(self) -> int:
        """How many states there are."""
        met, waiting = {*self.initial}, [*self.initial]
        for state in waiting:
            assert self.holds(state)
            for after in self.successors(state):
                if after not in met:
                    met.add(after)
                    waiting.append(after)
        return len(met)
