"""Confirm a counterexample that was found with a model's shortcuts, by taking it without them.

A shortcut may leave out local steps, such as the timeout after which a server has forgotten its
leader. So a few actions of the same process may be inserted before each step.
"""

from __future__ import annotations

from collections import deque

from model_check.core.values import same
from model_check.model import AnyModel
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import TraceStep
from model_check.runs.stepper import Stepper, properties_to_check

MOST_INSERTED = 2
"""The number of actions that may be inserted before one step."""


def confirmed_in(model: AnyModel, trace: Trace) -> Trace | None:
    """Return a run of ``model`` that imitates a trace and violates the same property, if found."""
    if trace.violation is None:
        return None
    every = [*properties_to_check(model), *model.witnesses()]
    properties = [prop for prop in every if prop.name == trace.violation.property.name]
    for initial in model.initial_states() if properties else ():
        path = Stepper(model, initial, properties)
        for step in trace.steps:
            if not path.violation:
                path = _after_imitating(path, step)
        if path.violation:
            return path.trace()
    return None


def _after_imitating(path: Stepper, step: TraceStep) -> Stepper:
    """Take a step so that it sends and records the same; failing that, take it if it is enabled."""
    queue = deque([path])
    while queue:
        before = queue.popleft()
        if (again := before.again(step)) and same(_effects(again), _effects(step)):
            return before.after(again)
        if len(before.steps) < len(path.steps) + MOST_INSERTED:
            actions = (one for one, _ in before.choices() if one.source is None and one.moves)
            queue += [before.after(one) for one in actions if one.process == step.process]
    return path.after(again) if (again := path.again(step)) else path


def _effects(step: TraceStep) -> object:
    """Return what a step does outside its process; ``None`` if it fails."""
    return step.outcome and (tuple(step.outcome.sends), tuple(step.outcome.facts))
