"""Restrict a model to the steps near a finding, so that a small search can confirm it."""

from collections.abc import Callable, Container
from copy import copy
from functools import partial
from typing import Any

from model_check.core.model_calls import outcomes_of
from model_check.core.values import Content, same
from model_check.model import AnyModel, AnyOutcome, AnyStep, Property
from model_check.reporting.trace import Trace

Allows = Callable[[int, int | None, Any, AnyOutcome], bool]
"""Takes a process, the source of a message or ``None``, the message or action, and an outcome."""


def near_trace(model: AnyModel, trace: Trace) -> AnyModel:
    """Keep the steps of a trace, and any other step that leads to one of its states."""
    causes = {Content((step.process, step.source, step.what)) for step in trace.steps}
    states = {Content((s.process, s.outcome.state)) for s in trace.steps if s.outcome}

    def allows(process: int, source: int | None, what: Any, outcome: AnyOutcome) -> bool:
        is_known = Content((process, outcome.state)) in states
        return is_known or Content((process, source, what)) in causes

    return _restricted(model, allows)


def near_cores(model: AnyModel, cores: Container[tuple[int, Any]], prop: Property) -> AnyModel:
    """Keep the steps that lead to one of these cores, or that violate the property."""
    is_of_steps = prop.speaks_of(AnyStep)

    def allows(process: int, _source: int | None, _what: Any, outcome: AnyOutcome) -> bool:
        core = model.core_of_state(process, outcome.state)
        if (process, outcome.state if core is None else core) in cores:
            return True
        return bool(is_of_steps and outcome.step and prop.verdict(*outcome.step) is False)

    return _restricted(model, allows)


def _restricted(model: AnyModel, allows: Allows) -> AnyModel:
    """Keep each step that raises, or that has a quiet or an allowed outcome, with all outcomes."""

    def take(method: Callable[..., Any], process: int, state: Any, *cause: Any) -> Any:
        outcomes = outcomes_of(model.processes, method, process, state, *cause)
        source, what = (None, *cause)[-2:]
        is_kept = isinstance(outcomes, str) or any(
            same(one.state, state) or allows(process, source, what, one) for one in outcomes
        )
        return method(process, state, *cause) if is_kept else []

    near = copy(model)
    vars(near).update(act=partial(take, model.act), deliver=partial(take, model.deliver))
    return near
