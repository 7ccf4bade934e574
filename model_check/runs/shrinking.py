"""Replay the steps of a run, and shrink a run that violates a property."""

from collections.abc import Iterable
from typing import Any

from model_check.core.errors import CheckerFault
from model_check.core.properties import Property, Sent
from model_check.core.values import same
from model_check.model import AnyModel
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import TraceStep
from model_check.runs.stepper import Stepper


def replay_steps(
    model: AnyModel, prop: Property | None, initial: tuple[Any, ...], steps: Iterable[TraceStep]
) -> Stepper:
    """Replay steps. Raise ``CheckerFault`` if an outcome differs from the original."""
    walk = Stepper(model, initial, [prop] if prop else [])
    for step in steps:
        again = walk.again(step)
        if not again or not same(again, step):
            raise CheckerFault(
                "a step of the trace does not replay: taken again, it has another outcome"
            )
        walk.take(again)
    if prop and not walk.violation:
        raise CheckerFault(f"the violation of {prop.name} does not replay")
    return walk


def not_arrived(trace: Trace) -> list[Sent]:
    """Return the messages that a run has sent and that may still arrive for the first time."""
    network = replay_steps(trace.model, None, trace.initial, trace.steps).network
    return [Sent(*envelope) for *envelope, has_arrived in network.arriving() if not has_arrived]


def minimised(walk: Stepper) -> Trace:
    """Return a shortened walk that violates the same property.

    The result is minimal: no single step can be left out.
    """
    assert walk.violation is not None, "only a violation is minimised"
    prop = walk.violation.property
    best = walk
    size = max(len(best.steps) // 2, 1)
    while True:
        shorter = _without_some(best, prop, size)
        if len(shorter.steps) < len(best.steps):
            best = shorter
        elif size == 1:
            return best.trace()
        else:
            size //= 2


def _without_some(walk: Stepper, prop: Property, size: int) -> Stepper:
    """Go through a walk once, and drop each ``size`` steps that its violation does not need."""
    kept, steps = Stepper(walk.model, walk.initial, [prop]), walk.steps
    while not kept.violation and (at := len(kept.steps)) < len(steps):
        shorter = kept.copy()
        for step in steps[at + size :]:
            if again := shorter.again(step):
                shorter.take(again)
            if shorter.violation:
                steps = shorter.steps
                break
        else:
            for step in steps[at : at + size]:
                kept.take(step)
    return kept


def without_needless_sends(walk: Stepper) -> Trace:
    """Minimise a violation that has the fewest state-changing steps: only other steps can go."""
    assert walk.violation is not None, "only a violation is minimised"
    kept, steps = Stepper(walk.model, walk.initial, [walk.violation.property]), walk.steps
    while not kept.violation:
        at = len(kept.steps)
        if not steps[at].moves and (shorter := _continued(kept.copy(), steps[at + 1 :])):
            steps = shorter.steps
        else:
            kept.take(steps[at])
    return kept.trace() if steps is walk.steps else without_needless_sends(kept)


def _continued(walk: Stepper, steps: Iterable[TraceStep]) -> Stepper | None:
    """Take the enabled steps up to a violation; give up at a state-changing one that is not."""
    for step in steps:
        if again := walk.again(step):
            walk.take(again)
        elif step.moves:
            return None
        if walk.violation:
            return walk
    return None
