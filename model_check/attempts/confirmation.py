"""Confirm a counterexample that was found with a model's shortcuts, by a small search without them.

A shortcut may leave out a step, such as the timeout after which a server has forgotten its leader,
or use a message that is sent only if the steps are taken in another order. So each process may take
its steps of the counterexample in any order, and any other step that leads to one of their states.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from dataclasses import replace
from typing import Any

from model_check.attempts.reduced import Attempt
from model_check.attempts.request import Request
from model_check.core.model_calls import outcomes_of
from model_check.core.reductions import WITHOUT_HINTS
from model_check.core.values import Content, same
from model_check.model import AnyModel
from model_check.reporting.limits import Limits, Monitor
from model_check.reporting.trace import Trace

MOST_STATES = 1 << 19
"""The search ends here, whatever the limits of the check are."""


def confirmed_in(model: AnyModel, trace: Trace) -> Trace | None:
    """Return a run of ``model`` that resembles a trace and has a violation too, if one is found."""
    if trace.violation is None:
        return None
    near = copy(model)
    vars(near).update(
        {name: _restricted(getattr(model, name), trace) for name in ("act", "deliver")}
    )
    request = Request(
        only=[trace.violation.property.name],
        with_goals=False,
        monitor=Monitor(Limits(states=MOST_STATES)),
    )
    result = Attempt(near, WITHOUT_HINTS, request).run(None, by_rank=False)
    if result.result == "interrupted":
        raise KeyboardInterrupt
    return result.trace and replace(result.trace, model=model)


def _restricted(method: Callable[..., Any], trace: Trace) -> Callable[..., Any]:
    """Disable the steps of ``act`` or ``deliver`` that would lead away from a trace."""
    causes = {Content((step.process, step.source, step.what)) for step in trace.steps}
    states = {Content((s.process, s.outcome.state)) for s in trace.steps if s.outcome}

    def take(process: int, state: Any, *cause: Any) -> Any:
        outcomes = outcomes_of(trace.model.processes, method, process, state, *cause)
        source, what = (None, *cause)[-2:]
        is_allowed = isinstance(outcomes, str) or any(
            same(one.state, state) or Content((process, one.state)) in states for one in outcomes
        )
        if is_allowed or Content((process, source, what)) in causes:
            return method(process, state, *cause)
        return []

    return take
