"""The steps of a trace, violations, and the text that describes a step."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, TypeGuard

from model_check.core.model import AnyOutcome
from model_check.core.properties import Property
from model_check.core.values import same, show
from model_check.model import AnyModel


@dataclass(frozen=True, slots=True, kw_only=True)
class TraceStep:
    """An action of a process or the delivery of a message, and its outcome."""

    process: int
    action: object = None
    source: int | None = None
    message: object = None
    before: object
    outcome: AnyOutcome | None
    """``None`` if the step raised ``error``."""
    error: str = ""
    alternative: int = 0
    """The number of this outcome, starting at 1, if the step has several; else 0."""

    @property
    def what(self) -> object:
        """The action, or the message."""
        return self.action if self.source is None else self.message

    @property
    def moves(self) -> bool:
        """Whether the step changes the process, or fails."""
        return self.outcome is None or not same(self.outcome.state, self.before)


@dataclass(frozen=True, slots=True, kw_only=True)
class Violation:
    """The property that is violated, and the values that violate it."""

    property: Property
    values: Mapping[str, object]
    failure: str = ""
    """The exception, if one counts as the violation; it is among the values, too."""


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
