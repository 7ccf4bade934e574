"""Repeat the steps of a Hypothesis state machine, as a printed test does."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from impl.testing.running.calls import Call, Variable, unshared
from impl.testing.running.internals import declarations
from impl.testing.running.recording import values_in


class _Stepper:
    """Calls the rules of a machine as Hypothesis does, with preconditions and invariants."""

    def __init__(self, machine: Any) -> None:
        self._machine = machine
        self._initializers = {rule.name for rule in declarations(machine, "initializers")}
        """The ``@initialize`` rules that were not called yet."""
        self._check_invariants(is_initializing=bool(self._initializers))

    def __getattr__(self, name: str) -> Callable[..., Any]:
        machine = self._machine

        def step(**arguments: Any) -> Any:
            rules = [rule for rule in declarations(machine, "rules") if rule.name == name]
            if not all(rule.is_enabled(machine) for rule in rules):
                return None
            result = getattr(machine, name)(**arguments)
            self._check_invariants(is_initializing={name} < self._initializers)
            self._initializers.discard(name)
            return result

        return step

    def _check_invariants(self, *, is_initializing: bool) -> None:
        for invariant in declarations(self._machine, "invariants"):
            is_due = invariant.checks_during_init or not is_initializing
            if is_due and invariant.is_enabled(self._machine):
                invariant.function(self._machine)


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


def failure_of(machine_class: type, calls: Sequence[Call]) -> Exception | None:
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
