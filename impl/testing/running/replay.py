"""Replay the steps of a Hypothesis state machine, and shrink a failure to a short test."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from hypothesis.strategies import DataObject

from impl.testing.running.internals import declarations
from impl.testing.running.recording import Call, Variable, as_test, unshared, values_in
from impl.testing.running.shrinking import minimize, signature

Choice = tuple[str, object]
"""An item or a key of one argument of ``start``."""

REPRODUCE = "\nTo reproduce it:\n\n"
SHRINK_S = 60.0
"""After so much CPU time the shortest failure so far is reported."""


class _Stepper:
    """Calls the rules of a machine as Hypothesis does, with preconditions and invariants."""

    def __init__(self, machine: Any) -> None:
        self._machine = machine
        self._initializers = {r.function.__name__ for r in declarations(machine, "initializers")}
        """The ``@initialize`` rules that were not called yet."""

    def __getattr__(self, name: str) -> Callable[..., Any]:
        machine = self._machine

        def step(**arguments: Any) -> Any:
            rules = [r for r in declarations(machine, "rules") if r.function.__name__ == name]
            if not all(rule.is_enabled(machine) for rule in rules):
                return None
            result = getattr(machine, name)(**arguments)
            is_initializing = {name} < self._initializers
            self._initializers.discard(name)
            for invariant in declarations(machine, "invariants"):
                is_due = invariant.checks_during_init or not is_initializing
                if is_due and invariant.is_enabled(machine):
                    invariant.function(machine)
            return result

        return step


@contextmanager
def replay(machine_class: Callable[[], Any]) -> Iterator[Any]:
    """Yield a machine that checks its invariants after each rule, and tear it down at the end.

    A rule whose precondition is false is skipped.
    """
    machine = machine_class()
    machine.is_replaying = True
    try:
        yield _Stepper(machine)
    finally:
        machine.teardown()


def shrunk(
    machine_class: Any, calls: Sequence[Call], failure: Exception, in_full: Mapping[str, Any]
) -> Exception:
    """Return a failure like that of these calls, with the smallest test for it in its notes.

    ``in_full`` is the result of ``StateMachine.start_in_full``.
    """
    smallest, deadline = failure, time.process_time() + SHRINK_S
    initial = [call for call in calls if call.is_initial]
    steps: Sequence[Call] = [call for call in calls if not call.is_initial]
    if in_full and not {*in_full} <= {*inspect.signature(machine_class.start).parameters}:
        in_full = {}  # a subclass has its own start
    choices: Sequence[Choice] = [(name, item) for name, items in in_full.items() for item in items]

    def test_of(steps: Sequence[Call], choices: Sequence[Choice]) -> list[Call]:
        more = {name: _only(name, items, choices) for name, items in in_full.items()}
        first = [replace(call, arguments=call.arguments | more) for call in initial[:1]]
        return [*first, *initial[1:], *steps]

    def fails(steps: Sequence[Call], choices: Sequence[Choice]) -> bool:
        nonlocal smallest
        if time.process_time() > deadline:
            return False
        error = _failure_of(machine_class, test_of(steps, choices))
        if type(error) is type(failure) and signature(str(error)) == signature(str(failure)):
            smallest = error
        return smallest is error

    arguments = [value for call in calls for value in call.arguments.values()]
    if any(isinstance(value, DataObject) for value in arguments):
        failure.add_note("This example was not shrunk, because a rule draws from st.data().")
    elif not fails(steps, choices):
        failure.add_note("This example was not shrunk, because its steps do not fail again.")
    else:
        steps = minimize(steps, lambda fewer: fails(fewer, choices))
        choices = minimize(choices, lambda fewer: fails(steps, fewer))
        smallest.add_note(REPRODUCE + as_test(machine_class, test_of(steps, choices)))
    return smallest


def _only(name: str, items: Any, choices: Sequence[Choice]) -> object:
    """Return a list or a dict with only those items that are among the choices."""
    kept = [item for item in items if (name, item) in choices]
    return {key: items[key] for key in kept} if isinstance(items, Mapping) else kept


def _failure_of(machine_class: type, calls: Sequence[Call]) -> Exception | None:
    """Make the calls, and return what they raise. It is a ``KeyError`` if a variable is unset."""
    values: dict[Variable, object] = {}
    try:
        with replay(machine_class) as state:
            for call in calls:
                arguments = {
                    name: values[argument] if isinstance(argument, Variable) else unshared(argument)
                    for name, argument in call.arguments.items()
                }
                result = getattr(state, call.rule)(**arguments)
                values.update(zip(call.results, values_in(result), strict=False))
    except Exception as error:
        return error
    return None
