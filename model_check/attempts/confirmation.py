"""Confirm a counterexample that was found with a model's shortcuts, by a small search without them.

A shortcut may leave out a step, such as the timeout after which a server has forgotten its leader,
or use a message that is sent only if the steps are taken in another order. So each process may take
its steps of the counterexample in any order, and any other step that leads to one of their states.
"""

from dataclasses import replace

from model_check.attempts.reduced import small_search
from model_check.attempts.restriction import near_trace
from model_check.core.reductions import WITHOUT_HINTS
from model_check.model import AnyModel
from model_check.reporting.trace import Trace


def confirmed_in(model: AnyModel, trace: Trace) -> Trace | None:
    """Return a run of ``model`` that resembles a trace and has a violation too, if one is found."""
    if trace.violation is None:
        return None
    name = trace.violation.property.name
    found = small_search(near_trace(model, trace), name, WITHOUT_HINTS, by_rank=False)
    return found and replace(found, model=model)
