"""From a node of the search to a run of the model itself, without reductions or renamings.

Parent pointers yield a sequence of tuples, each in canonical form. A depth-first search in the
model follows them. So every step of a counterexample is one that the model has really taken.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, NamedTuple

from model_check.core.calls import actions_of
from model_check.core.model import AnyCoreModel
from model_check.core.properties import AnyFact, AnyStep, Now, Property
from model_check.core.state_space import StateSpace
from model_check.core.trace import (
    CheckerFault,
    TraceStep,
    Violation,
    steps_of,
    violation_in_state,
    violation_in_step,
)
from model_check.core.values import Content


class Counterexample(NamedTuple):
    """The steps from an initial state to a violation, or just to a state."""

    initial: tuple[object, ...]
    steps: tuple[TraceStep, ...]
    violation: Violation | None


@dataclass(frozen=True)
class Run:
    """A run of the model, in which one property is checked."""

    model: AnyCoreModel
    prop: Property | None
    states: tuple[Any, ...]
    tokens: dict[Content, None] = field(default_factory=dict)
    """Each ``(source, target, message)`` and ``(fact,)``, in order of first occurrence."""
    last: TraceStep | None = None
    before: Run | None = None

    def now(self) -> Now:
        facts = [token.value[0] for token in self.tokens if len(token.value) == 1]
        return Now(dict(zip(self.model.processes, self.states, strict=True)), facts)

    @cached_property
    def violation(self) -> Violation | None:
        """The violation of the property by the last step or in the present state, if any."""
        if self.prop is None:
            return None
        if self.prop.speaks_of(AnyStep):
            return violation_in_step(self.prop, self.last) if self.last else None
        return violation_in_state(self.model, self.prop, self.now())

    def after(self, step: TraceStep) -> Run:
        """Return this run, extended by a step."""
        states = list(self.states)
        if step.outcome:
            states[self.model.processes.index(step.process)] = step.outcome.state
        tokens = self.tokens | dict.fromkeys(_tokens_added_by(step))
        return replace(self, states=tuple(states), tokens=tokens, last=step, before=self)

    def enabled(self, known: dict[Content, list[TraceStep]]) -> list[TraceStep]:
        """Return the enabled steps: actions, then deliveries. ``known`` caches them."""
        model, state_of, found = self.model, self.now().states, list[TraceStep]()
        messages = [token.value for token in self.tokens if len(token.value) > 1]
        for source, process, message in [(None, p, None) for p in model.processes] + messages:
            state = state_of[process]
            if (key := Content((source, process, message, state))) not in known:
                causes = actions_of(model, process, state) if source is None else [message]
                known[key] = [s for c in causes for s in steps_of(model, process, state, source, c)]
            found += known[key]
        return found

    def history(self) -> list[Run]:
        """Return all prefixes of this run, the shortest first."""
        runs = [self]
        while runs[-1].before:
            runs.append(runs[-1].before)
        return runs[::-1]


def run_to(space: StateSpace, node: int, prop: Property | None = None) -> Counterexample | None:
    """Return a run through the tuples that led to a node, or ``None`` if the model has none.

    With a property, the run violates it: at the latest in that node, or by a step from there.
    """
    model, tuples = space.transitions.model, _tuples_before(space, node)
    known, tried = dict[Content, list[TraceStep]](), set[Content]()
    stack: list[Iterator[Run]] = [(Run(model, prop, (*s,)) for s in model.initial_states())]
    while stack:
        run, depth = next(stack[-1], None), len(stack) - 1
        if run is None:
            stack.pop()
        elif run.violation:
            return _trimmed(run)
        elif depth < len(tuples) and space.tuple_of(run.states) == tuples[depth]:
            run = _saturated(run, known)
            if run.violation or (prop is None and depth == len(tuples) - 1):
                return _trimmed(run)
            if (key := Content((depth, run.states, frozenset(run.tokens)))) not in tried:
                tried.add(key)
                stack.append(map(run.after, [step for step in run.enabled(known) if step.moves]))
    return None


def _tuples_before(space: StateSpace, node: int) -> list[int]:
    """Return the tuple at each depth on the way to a node."""
    nodes, by_depth = space.nodes(), {}
    while node:
        number, depth, node = nodes[node].item()
        by_depth[depth] = number
    return [*by_depth.values()][::-1]


def _saturated(run: Run, known: dict[Content, list[TraceStep]]) -> Run:
    """Take send-only steps until they add nothing, or the property is violated."""
    before = None
    while run is not before:
        before = run
        for step in run.enabled(known):
            if step.moves:
                continue
            is_new = any(token not in run.tokens for token in _tokens_added_by(step))
            is_checked = run.prop and run.prop.speaks_of(AnyStep)
            if is_new or (is_checked and run.after(step).violation):
                run = run.after(step)
            if run.violation:
                return run
    return run


def _trimmed(run: Run) -> Counterexample:
    """Replay a run without the send-only steps that nothing depends on."""
    first, *others = run.history()
    steps = _needed([one.last for one in others if one.last], run)
    replayed = first
    for step in steps:
        replayed = replayed.after(step)
    if run.prop and not replayed.violation:
        raise CheckerFault(f"the violation of {run.prop.name} does not replay")
    return Counterexample(first.states, steps, replayed.violation)


def _needed(steps: Sequence[TraceStep], run: Run) -> tuple[TraceStep, ...]:
    """Return the steps that change a state or cause the violation, and those they depend on."""
    origin, prop = dict[Content, int](), run.prop
    for i, step in enumerate(steps):
        for token in _tokens_added_by(step):
            origin.setdefault(token, i)
    needed = {i for i, step in enumerate(steps) if step.moves}
    if prop and prop.speaks_of(AnyStep):
        needed.add(len(steps) - 1)
    elif prop:
        values = next(v for v in run.now().combinations(prop.over) if prop.verdict(*v) is False)
        facts = [v for q, v in zip(prop.over, values, strict=True) if isinstance(q, AnyFact)]
        needed |= {origin[Content((fact,))] for fact in facts}
    for i, step in reversed([*enumerate(steps)]):
        if i in needed and step.source is not None:
            needed.add(origin[Content((step.source, step.process, step.message))])
    return tuple(step for i, step in enumerate(steps) if i in needed)


def _tokens_added_by(step: TraceStep) -> list[Content]:
    if step.outcome is None:
        return []
    messages = [Content((step.process, *send)) for send in step.outcome.sends]
    return messages + [Content((fact,)) for fact in step.outcome.facts]
