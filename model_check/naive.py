"""The reference model checker: a breadth-first search on one page, without optimisations.

A global state consists of the state of each process, every message ever sent, and every fact
(history variable) ever recorded. Any message may arrive at any time, repeatedly, or never. A model
has bounds, so its state space is finite, and an invariant can be checked in every state.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, starmap
from typing import Any

from model_check.core.properties import Now
from model_check.model import AnyModel, AnyOutcome, AnyStep, Outcome, Property, Sent

GlobalState = tuple[tuple[Any, ...], frozenset[Sent], frozenset[Any]]
"""The states of all processes, the messages, and the facts."""


def initial(model: AnyModel, states: tuple[Any, ...]) -> GlobalState:
    """Return the initial global state that has these process states."""
    sent = starmap(Sent, model.initial_messages(states))
    return states, frozenset(sent), frozenset(model.initial_facts(states))


def steps(model: AnyModel, state: GlobalState) -> Iterator[tuple[AnyOutcome, GlobalState]]:
    """Yield every transition from a state: an action of a process, or a message delivery."""
    states, sent, facts = state
    for position, (process, own) in enumerate(zip(model.processes, states, strict=True)):
        outcomes = [model.act(process, own, action) for action in model.actions(process, own)]
        outcomes += [model.deliver(process, own, q, m) for q, to, m in sent if to == process]
        for outcome in chain(*([one] if isinstance(one, Outcome) else one for one in outcomes)):
            after = (*states[:position], outcome.state, *states[position + 1 :])
            messages = {Sent(process, to, message) for to, message in outcome.sends}
            yield outcome, (after, sent | messages, facts | {*outcome.facts})


def explore(model: AnyModel) -> tuple[list[GlobalState], Property | None, list[GlobalState]]:
    """Search the state space breadth-first, until a property is violated.

    Returns the visited states, the violated property, and a shortest path to the violation.
    """
    parents: dict[GlobalState, GlobalState | None] = {
        initial(model, tuple(states)): None for states in model.initial_states()
    }
    queue = deque(parents)
    while queue:
        state = queue.popleft()
        successors, (states, sent, facts) = [*steps(model, state)], state
        view = Now(dict(zip(model.processes, states, strict=True)), [*facts], [*sent])
        for prop in model.properties():
            arguments: Iterable[Sequence[object]] = view.combinations(prop.over)
            if isinstance(prop.over[0], AnyStep):
                arguments = [outcome.step for outcome, _ in successors if outcome.step]
            if any(prop.verdict(*values) is False for values in arguments):
                path = [state]
                while (parent := parents[path[0]]) is not None:
                    path.insert(0, parent)
                return [*parents], prop, path
        for _, after in successors:
            if after not in parents:
                parents[after] = state
                queue.append(after)
    return [*parents], None, []
