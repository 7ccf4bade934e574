"""A naive baseline search: a set of tuples, and direct calls to the model's functions.

It checks only state invariants: no action properties, goals or deadlocks.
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
"""The process states, the non-empty channels, and the facts (history variables)."""


class NaiveSearch:
    """A model as a function from a state to its successors."""

    def __init__(self, model: AnyModel) -> None:
        self.model = model
        self.channels = {pair: model.channel(*pair) for pair in permutations(model.processes, 2)}
        self.properties = [prop for prop in model.properties() if not prop.speaks_of(AnyStep)]
        self.initial: list[State] = [(tuple(s), (), frozenset()) for s in model.initial_states()]
        self._numbers: dict[Any, int] = {}
        self._messages: list[Any] = []

    def successors(self, now: State) -> Iterator[State]:
        """Yield the successors by each action, each delivery and each message loss."""
        (states, channels, facts), model = now, self.model
        for i, (process, own) in enumerate(zip(model.processes, states, strict=True)):
            for action in model.actions(process, own):
                yield from self._after(now, i, model.act(process, own, action))
        for place, (pair, contents) in enumerate(channels):
            i, others = model.processes.index(pair[1]), (*channels[:place], *channels[place + 1 :])
            for number, rest in arrivals(self.channels[pair], contents):
                left = (*others[:place], (pair, rest), *others[place:]) if rest else others
                found = model.deliver(pair[1], states[i], pair[0], self._messages[number])
                yield from self._after((states, left, facts), i, found)
            for rest in losses(self.channels[pair], contents):
                left = (*others[:place], (pair, rest), *others[place:]) if rest else others
                yield states, left, facts

    def _after(self, now: State, i: int, found: Any) -> Iterator[State]:
        for outcome in [found] if isinstance(found, Outcome) else found:
            states, channels, facts = now
            for target, message in outcome.sends:
                pair, held = (self.model.processes[i], target), dict(channels)
                if self._numbers.setdefault(message, len(self._numbers)) == len(self._messages):
                    self._messages.append(message)
                contents = with_sent(
                    self.channels[pair], held.get(pair, ()), self._numbers[message]
                )
                if contents is None:
                    break
                channels = tuple(sorted({**held, pair: contents}.items()))
            else:
                after = (*states[:i], outcome.state, *states[i + 1 :])
                yield after, channels, facts.union(outcome.facts) if outcome.facts else facts

    def holds(self, state: State) -> bool:
        """Return whether all invariants hold in a state."""
        return all(
            False not in starmap(prop.predicate, self._values(prop.over, *state))
            for prop in self.properties
        )

    def _values(
        self, over: Sequence[Quantifier], states: Any, channels: Any, facts: Any
    ) -> Iterable[Any]:
        """Return a predicate's argument tuples, for the quantifiers that the examples use."""
        match over:
            case [AnyState()] | [AnyState(), AnyState()]:
                return permutations(states, len(over))
            case [AllStates()]:
                return [(states,)]
            case AllStates(), AllMessages():
                sent = [
                    Sent(p, q, self._messages[n]) for (p, q), contents in channels for n in contents
                ]
                return [(states, tuple(sent))]
            case _:
                return Now(
                    dict(zip(self.model.processes, states, strict=True)), [*facts]
                ).combinations(over)

    def explore(self) -> int:
        """Search all states, and return their number."""
        visited, waiting = {*self.initial}, [*self.initial]
        for state in waiting:
            assert self.holds(state)
            for after in self.successors(state):
                if after not in visited:
                    visited.add(after)
                    waiting.append(after)
        return len(visited)
