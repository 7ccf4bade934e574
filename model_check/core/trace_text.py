"""A trace as text and as JSON: each step, and what it changes."""

from __future__ import annotations

from collections import Counter
from itertools import count, islice
from typing import TYPE_CHECKING, Any, TypeGuard

from model_check.core.model import AnyModel
from model_check.core.values import Content, same, show

if TYPE_CHECKING:
    from model_check.core.trace import Trace, TraceStep

ASKED = "     the goal is asked for here:"


def differences(
    model: AnyModel, before: object, after: object, name: str = ""
) -> list[tuple[str, str, str]]:
    """Return (field, before, after) for each field in which two values differ."""
    if same(before, after):
        return []
    parts = dict.fromkeys((*model.parts(before), *model.parts(after)))
    if parts and type(before) is type(after):
        found = []
        for part in parts:
            inner = f"{name}.{part}" if name else part
            found += differences(model, getattr(before, part), getattr(after, part), inner)
        shown = {(old, new) for _, old, new in found}
        if len(parts) > 1 or not name or len(shown) > 1:
            return found
    if _are_records(before, model) and _are_records(after, model) and len(before) == len(after):
        pairs = enumerate(zip(before, after, strict=True))
        return [one for i, pair in pairs for one in differences(model, *pair, f"{name}[{i}]")]
    return [(name or "state", model.show(before), model.show(after))]


def _are_records(value: object, model: AnyModel) -> TypeGuard[tuple[Any, ...]]:
    """Return whether a value is a tuple of records, such as one for each thread."""
    return type(value) is tuple and all(map(model.parts, value))


def title_of(model: AnyModel, step: TraceStep, *, again: bool = False) -> str:
    """Describe the action or the delivery of a step; ``again`` marks a duplicate."""
    name, value = show(model.name_of(step.process)), model.show(step.what) + which(step)
    if step.source is None:
        return f"{name}: {value}"
    how = "receives again from" if again else "receives from"
    return f"{name} {how} {show(model.name_of(step.source))}: {value}"


def which(step: TraceStep) -> str:
    """Return the suffix that identifies the outcome of a step that has several."""
    return f" (outcome {step.alternative})" if step.alternative else ""


def repeated(trace: Trace) -> set[int]:
    """Return the positions of the steps that deliver a duplicate."""
    on_the_way: Counter[Content] = Counter()
    found = set()
    for place, step in enumerate(trace.steps):
        if step.source is not None:
            letter = Content((step.source, step.process, step.message))
            if on_the_way[letter]:
                on_the_way[letter] -= 1
            elif letter in on_the_way:
                found.add(place)
        for target, message in step.outcome.sends if step.outcome else ():
            on_the_way[Content((step.process, target, message))] += 1
    return found


def as_text(trace: Trace) -> str:
    """Format a trace as text."""
    model = trace.model
    lines = []
    if not trace.steps or len([*islice(model.initial_states(), 2)]) > 1:
        states = zip(model.processes, trace.initial, strict=True)
        lines = ["     the initial state"]
        lines += [f"       {show(model.name_of(p))} = {model.show(state)}" for p, state in states]
    lines += [
        f"     initially in flight from {show(model.name_of(source))} to "
        f"{show(model.name_of(target))}: {model.show(message)}"
        for source, target, message in model.initial_messages(trace.initial)
    ]
    number = 0
    again = repeated(trace)
    for place, step in enumerate(trace.steps):
        number += step.moves
        mark = f"{number:3}." if step.moves else "  · "
        lines += [ASKED] * (place == trace.asked_after)
        if trace.loop and place == len(trace.steps) - trace.loop:
            lines.append("     and from now on, again and again:")
        lines.append(f"{mark} {title_of(model, step, again=place in again)}")
        if step.outcome is None:
            lines.append(f"       fails: {step.error}")
            continue
        for name, old, new in differences(model, step.before, step.outcome.state):
            lines.append(f"       {name}: {old} -> {new}")
        if not step.moves or step.alternative:
            for target, message in step.outcome.sends:
                lines.append(
                    f"       sends to {show(model.name_of(target))}: {model.show(message)}"
                )
    lines += [ASKED] * (len(trace.steps) == trace.asked_after)
    if trace.violation:
        prop = trace.violation.property
        lines += ["", f"{prop.full_name} is violated."]
        if prop.sentence:
            lines.append(f"  {prop.sentence}")
        lines += [f"  {name} = {model.show(v)}" for name, v in trace.violation.values.items()]
    if trace.ending:
        lines += ["", f"{trace.ending[0]}.", *(f"  {line}" for line in trace.ending[1:])]
    return "\n".join(lines)


def as_json(trace: Trace) -> list[dict[str, object]]:
    """Return the steps as JSON values."""
    model = trace.model
    numbers = count(1)
    return [
        {
            "number": next(numbers) if step.moves else None,
            "process": step.process,
            "action": None if step.source is not None else model.show(step.action),
            "source": step.source,
            "message": None if step.source is None else model.show(step.message),
            "changes": []
            if step.outcome is None
            else [
                {"field": name, "before": old, "after": new}
                for name, old, new in differences(model, step.before, step.outcome.state)
            ],
            "sends": []
            if step.outcome is None
            else [{"to": to, "message": model.show(m)} for to, m in step.outcome.sends],
            "error": step.error or None,
        }
        for step in trace.steps
    ]
