"""Take the steps of a model, and reject the values that a search cannot store."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum
from types import GeneratorType
from typing import Any

from model_check.core.errors import (
    FAULTS,
    ModelError,
    definition_of,
    in_one_line,
)
from model_check.core.model import AnyCoreModel, AnyOutcome, CoreModel, Outcome
from model_check.core.values import attributes_in, written

HASHABLE_TYPES = {
    **dict.fromkeys(("list", "deque", "ndarray"), "a tuple"),
    **dict.fromkeys(("dict", "defaultdict", "OrderedDict", "Counter"), "a tuple of pairs"),
    "mappingproxy": "a tuple of pairs",
    "set": "a frozenset",
    "bytearray": "bytes",
}
"""The hashable replacement for each unhashable type."""


def initial_facts_of(model: AnyCoreModel, states: Sequence[Any]) -> list[Any]:
    """Return the facts that an initial state has."""
    facts = [*model.initial_facts(tuple(states))]
    reject_unhashable("a fact", facts, model.initial_facts)
    return facts


def round_of(model: AnyCoreModel, process: int, state: object) -> int:
    """Return the round of a state. If one state of a model has a round, all must have one."""
    if (found := model.round_of_state(process, state)) is None:
        problem = ModelError("round_of_state() of the model must return an integer, not None")
        raise problem.at(definition_of(model.round_of_state))
    return found


def first_round_of(model: AnyCoreModel) -> int | None:
    """Return the highest round of any initial process state; ``None`` if a model has no rounds."""
    if type(model).round_of_state is CoreModel.round_of_state:
        return None
    initial = [
        pair
        for states in model.initial_states()
        for pair in zip(model.processes, states, strict=True)
    ]
    if all(model.round_of_state(*pair) is None for pair in initial):
        return None
    return max(round_of(model, *pair) for pair in initial)


def outcomes_of(
    processes: Sequence[int], method: Callable[..., Any], *arguments: Any
) -> list[AnyOutcome] | str:
    """Call ``act`` or ``deliver``. Return the outcomes, or the error as a string.

    An exception in a step is a violation. Raises ``ModelError`` if the result is malformed.
    """
    try:
        found = method(*arguments)
        outcomes = [*found] if type(found) in (list, GeneratorType) else [found]
    except ModelError as error:
        error.at(definition_of(method))
        raise
    except FAULTS as error:
        return in_one_line(error, method)
    if type(found) is tuple and found and all(isinstance(one, Outcome) for one in found):
        outcomes = [*found]
    for outcome in outcomes:
        if problem := _malformed(outcome):
            call = f"{getattr(method, '__name__', 'a step')}({', '.join(map(written, arguments))})"
            raise ModelError(f"{call} {problem}").at(definition_of(method))
        for target, _ in outcome.sends:
            if target == arguments[0] or target not in processes:
                receiver = f"{written(target)}, which is not a process"
                problem = f"it sends a message to {'itself' if target in processes else receiver}"
                return str(ModelError(problem).at(definition_of(method)))
    return outcomes


def _malformed(outcome: Any) -> str:
    """Return why a value is not a well-formed outcome, or an empty string."""
    if not issubclass(type(outcome), Outcome):
        return f"must return an Outcome, not {written(outcome)}"
    if type(outcome.sends) is not tuple and isinstance(outcome.sends, Iterator):
        return "sends an iterator, which can be read only once: put tuple() around it"
    try:
        for _, _ in outcome.sends:
            pass
    except TypeError, ValueError:
        return f"must send a tuple of pairs (receiver, message), not {written(outcome.sends)}"
    if not isinstance(outcome.facts, (tuple, list)):
        return f"must return a tuple of facts, not {written(outcome.facts)}"
    if not isinstance(outcome.step, (tuple, list)):
        return f"must return a tuple as its step, not {written(outcome.step)}"
    return ""


def reject_unhashable(
    role: str, values: Iterable[object], method: Callable[..., object] | None = None
) -> None:
    """Raise ``ModelError``, with a remedy, if a value is not hashable.

    The error points to ``method``, the method of the model that returned the values.
    """
    for value in values:
        try:
            hash(value)
        except TypeError as error:
            kind = str(error).rpartition("unhashable type: ")[2].strip("')")
            name = kind.rpartition(".")[2]
            advice = f"declare {name} as a dataclass with frozen=True"
            if name in HASHABLE_TYPES:
                advice = f"use {HASHABLE_TYPES[name]} for the {name}"
            problem = (
                f"{role} is not hashable (unhashable type: {kind}): {written(value)}; {advice}"
            )
            raise ModelError(problem).at(definition_of(method) if method else "") from None


def reject_incomparable(value: object) -> None:
    """Raise ``ModelError`` if a value has fields, but no ``__eq__`` that compares them."""
    if type(value).__eq__ is not object.__eq__ or isinstance(value, Enum) or callable(value):
        return
    if attributes_in(value):
        raise ModelError(f"values are compared by content: give {type(value).__name__} an __eq__")
