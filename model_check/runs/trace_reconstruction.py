"""From a node of the search with reductions to a run of the model itself.

Parent pointers yield a sequence of tuples, each in canonical form. A depth-first search in the
model follows them. So every step of a counterexample is one that the model has really taken.
"""

from collections.abc import Iterator
from itertools import chain

from model_check.core.errors import CheckerFault
from model_check.core.properties import AnyFact, AnyStep, Property
from model_check.core.state_space import StateSpace
from model_check.core.values import Content
from model_check.model import AnyModel
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import TraceStep
from model_check.runs.step_evaluation import violation_in_step
from model_check.runs.stepper import Stepper


def trace_to(
    model: AnyModel,
    space: StateSpace,
    node: int,
    prop: Property | None = None,
    length: int | None = None,
) -> Trace | None:
    """Rebuild a concrete run to a state that the search stored; ``None`` if the model has none.

    With a property, the run violates it within ``length`` steps that change a process: at the
    latest in that node, or by a step from there. The search's tables are only read, since Ctrl-C
    may have interrupted a change to them.
    """
    tuples = [space.renamings_of(number) for number in space.path_to(node)]
    last = len(tuples) - 1
    tried, checked = set[Content](), [prop] if prop else []
    stack: list[Iterator[Stepper]] = [(Stepper(model, s, checked) for s in model.initial_states())]
    taken: list[list[TraceStep]] = []
    """The steps at each depth. A path holds only its own, so that a copy of it stays small."""
    while stack:
        path, depth = next(stack[-1], None), len(stack) - 1
        if path is None:
            stack.pop()
            continue
        if not path.violation:
            if depth > last or tuples[depth].isdisjoint(space.stored_forms(path.states)):
                continue
            _saturate(path, prop)
        taken[depth:], path.steps = [path.steps], []
        if path.violation or (prop is None and depth == last):
            path.steps = [*chain(*taken)]
            return _trimmed(path, prop)
        if depth != length and (key := Content((depth, path.content()))) not in tried:
            tried.add(key)
            moves = [step for step, _ in path.choices() if step.moves]
            stack.append(map(path.after, moves))
    return None


def _saturate(path: Stepper, prop: Property | None) -> None:
    """Take send-only steps until they add nothing, or the property is violated."""
    length = None
    while length != len(path.steps):
        length = len(path.steps)
        for step in (step for step, _ in path.choices() if not step.moves):
            violates = prop and prop.speaks_of(AnyStep) and violation_in_step(prop, step)
            if violates or path.does_something(step) or path.records(step):
                path.take(step)
            if path.violation:
                return


def _trimmed(path: Stepper, prop: Property | None) -> Trace:
    """Replay a run without the send-only steps that nothing depends on."""
    replayed = Stepper(path.model, path.initial, path.properties)
    for step in _needed(path, prop):
        replayed.take(step)
    if prop and not replayed.violation:
        raise CheckerFault(f"the violation of {prop.name} does not replay")
    return replayed.trace()


def _needed(path: Stepper, prop: Property | None) -> tuple[TraceStep, ...]:
    """Return the steps that change a state or cause the violation, and those they depend on."""
    origin, steps = dict[Content, int](), path.steps
    for i, step in enumerate(steps):
        for token in _tokens_added_by(step):
            origin.setdefault(token, i)
    needed = {i for i, step in enumerate(steps) if step.moves}
    if prop and prop.speaks_of(AnyStep):
        needed.add(len(steps) - 1)
    elif prop:
        now = next(path.global_states(prop))
        values = next(v for v in now.combinations(prop.over) if prop.verdict(*v) is False)
        facts = [v for q, v in zip(prop.over, values, strict=True) if isinstance(q, AnyFact)]
        initial = Stepper(path.model, path.initial, []).facts
        needed |= {origin[Content((fact,))] for fact in facts if Content(fact) not in initial}
    for i, step in reversed([*enumerate(steps)]):
        if i in needed and step.source is not None:
            needed.add(origin[Content((step.source, step.process, step.message))])
    return tuple(step for i, step in enumerate(steps) if i in needed)


def _tokens_added_by(step: TraceStep) -> list[Content]:
    if step.outcome is None:
        return []
    messages = [Content((step.process, *send)) for send in step.outcome.sends]
    return messages + [Content((fact,)) for fact in step.outcome.facts]
