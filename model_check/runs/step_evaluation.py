"""Evaluate a step of the model itself, without reductions, and find the violations in a run.

Here a property is checked in one state or step, by its definition. The compiled search must agree.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import zip_longest
from typing import Any

from model_check.core.model import AnyCoreModel
from model_check.core.model_calls import outcomes_of, reject_unhashable
from model_check.core.properties import (
    NO_EXCEPTION,
    AllStates,
    AnyFact,
    AnyState,
    Now,
    Property,
    Witness,
    parameter_names,
)
from model_check.reporting.trace_step import TraceStep, Violation


def steps_of(
    model: AnyCoreModel, process: int, before: object, source: int | None, event: object
) -> list[TraceStep]:
    """Return each outcome of an action, or of a message from ``source``, as a step."""
    method, cause = (model.act, (event,)) if source is None else (model.deliver, (source, event))
    outcomes = outcomes_of(model.processes, method, process, before, *cause)
    fields: dict[str, Any] = {"action" if source is None else "message": event}
    fields |= {"process": process, "source": source, "before": before}
    if isinstance(outcomes, str):
        return [TraceStep(outcome=None, error=outcomes, **fields)]
    for outcome in outcomes:
        reject_unhashable("a state", [outcome.state], method)
        reject_unhashable("a message", [message for _, message in outcome.sends], method)
        reject_unhashable("a fact", outcome.facts, method)
    numbered = enumerate(outcomes, len(outcomes) > 1)
    return [TraceStep(outcome=outcome, alternative=i, **fields) for i, outcome in numbered]


def violation_in_step(
    prop: Property, step: TraceStep, applied: set[str] | None = None
) -> Violation | None:
    """Return the violation of a property of steps by this step, if any.

    If the property applies, its name is added to ``applied``.
    """
    if step.outcome is None:
        if prop.name != NO_EXCEPTION.name:
            return None
        return Violation(property=prop, values={"error": step.error}, failure=step.error)
    if prop.name == NO_EXCEPTION.name or not step.outcome.step:
        return None
    if not _is_violated(prop, step.outcome.step, applied):
        return None
    return violation_of(prop, step.outcome.step)


def violation_in_state(
    model: AnyCoreModel, prop: Property, now: Now, applied: set[str] | None = None
) -> Violation | None:
    """Return the violation of a property at this moment, if any, and note whether it applies."""
    for values in now.combinations(prop.over):
        if _is_violated(prop, values, applied):
            violation = violation_of(prop, values)
            named: dict[str, object] = {}
            for over, (name, value) in zip_longest(prop.over, violation.values.items()):
                by_name = {model.name_of(p): state for p, state in now.states.items()}
                named |= by_name if isinstance(over, AllStates) else {name: value}
            return replace(violation, values=named)
    return None


def holds_for_new_values(
    prop: Property, now: Now, process: int, new_facts: int, applied: set[str]
) -> bool:
    """Return whether a property that held before a step still does, or else false if in doubt.

    The step has changed one process, and recorded the last ``new_facts``.
    """
    if not all(isinstance(over, AnyFact | AnyState) for over in prop.over):
        return False
    combinations = now.combinations_with(prop.over, process, new_facts)
    return not any(_is_violated(prop, values, applied) for values in combinations)


def _is_violated(prop: Property, values: Sequence[object], applied: set[str] | None) -> bool:
    verdict = prop.verdict(*values)
    if verdict is not None and applied is not None:
        applied.add(prop.name)
    return verdict is False


def violation_of(prop: Property, values: Sequence[object]) -> Violation:
    """Describe a violation: the values by the predicate's parameter names, and any exception."""
    names = parameter_names(prop.predicate)
    if len(names) != len(values):
        names = [f"value {i}" for i in range(1, len(values) + 1)]
    named = dict(zip(names, values, strict=True))
    failure = prop.failure(*values)
    if failure:
        named[f"the {'witness' if isinstance(prop, Witness) else 'property'} fails"] = failure
    return Violation(property=prop, values=named, failure=failure)
