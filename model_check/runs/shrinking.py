"""Replay the steps of a run, and shrink a run that violates a property."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from model_check.core.errors import CheckerFault
from model_check.core.properties import Property, Sent
from model_check.core.values import same
from model_check.model import AnyModel
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import TraceStep
from model_check.runs.stepper import Path


def replay_steps(
    model: AnyModel,
    prop: Property | None,
    initial: tuple[Any, ...],
    steps: Iterable[TraceStep],
) -> Path:
    """Replay steps. Raise ``CheckerFault`` if an outcome differs from the original."""
    walk = Path(model, initial, [prop] if prop else [])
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


def minimised(walk: Path) -> Trace:
    """Return a shortened walk that violates the same property.

    The result is minimal: no single step can be left out.
    """
    assert walk.violation is not None, "only a violation is minimised"
    prop = walk.violation.property
    best = walk
    size = max(len(best.steps) // 2, 1)
    while True:
        shorter = _without_some(best, prop, size, range(len(best.steps) - size + 1))
        if shorter is not None:
            best = shorter
        elif size == 1:
            return best.trace()
        else:
            size //= 2


def without_needless_sends(walk: Path) -> Trace:
    """Minimise a walk that has the fewest state-changing steps already: only others can go."""
    assert walk.violation is not None, "only a violation is minimised"
    prop = walk.violation.property
    while True:
        sends = [at for at, step in enumerate(walk.steps) if not step.moves]
        if (shorter := _without_some(walk, prop, 1, sends)) is None:
            return walk.trace()
        walk = shorter


def _without_some(walk: Path, prop: Property, size: int, starts: Sequence[int]) -> Path | None:
    """Return the walk without ``size`` steps from one of ``starts``, if it is still a violation."""
    for first in reversed(starts):
        shorter = Path(walk.model, walk.initial, [prop])
        for step in (*walk.steps[:first], *walk.steps[first + size :]):
            if again := shorter.again(step):
                shorter.take(again)
            if shorter.violation and len(shorter.steps) < len(walk.steps):
                return shorter
    return None
