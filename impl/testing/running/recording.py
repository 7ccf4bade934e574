"""Record the calls of a state machine's rules as objects, and print them as a test."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, fields, is_dataclass
from functools import cache, wraps
from typing import Any

from hypothesis.stateful import Bundle, MultipleResults, RuleBasedStateMachine

from impl.testing.running.internals import Declaration, pretty, with_wrapped_rules


@dataclass(eq=False)
class Call:
    """One call of a rule."""

    rule: str
    arguments: dict[str, object]
    is_initial: bool
    """Whether it is an ``@initialize`` rule, which no example can do without."""
    results: list[Variable] = field(default_factory=list)
    has_multiple_results: bool = False


@dataclass(eq=False)
class Variable:
    """A result that a rule has put into a bundle. As an argument, it stands for that result."""

    name: str
    value: object

    def __repr__(self) -> str:
        return self.name


@cache
def recording(machine_class: type[RuleBasedStateMachine]) -> Callable[[], Any]:
    """Return a subclass that appends each call of a rule to its attribute ``recorded_calls``."""

    def initialize(self: Any) -> None:
        self.recorded_calls = []
        machine_class.__init__(self)

    members = {"__init__": initialize, **with_wrapped_rules(machine_class, _recorded)}
    return type(machine_class.__name__, (machine_class,), members)


def _recorded(rule: Declaration, is_initial: bool) -> Callable[..., object]:
    """Return a function that calls a rule, and records that."""
    parameters = inspect.signature(rule.function).parameters
    names = [name for name in {**parameters, **rule.strategies} if name in rule.strategies]

    @wraps(rule.function)
    def function(machine: Any, /, **arguments: object) -> object:
        variables = [variable for call in machine.recorded_calls for variable in call.results]
        kept = {name: _kept(arguments[name], rule.strategies[name], variables) for name in names}
        call = Call(rule.function.__name__, kept, is_initial)
        machine.recorded_calls.append(call)
        result = rule.function(machine, **arguments)
        if rule.has_target:
            numbered = enumerate(values_in(result), len(variables) + 1)
            call.results = [Variable(f"v{number}", value) for number, value in numbered]
            call.has_multiple_results = isinstance(result, MultipleResults)
        return result

    return function


def _kept(argument: object, strategy: object, variables: Sequence[Variable]) -> object:
    """Return what a record keeps of an argument."""
    if isinstance(strategy, Bundle):
        for variable in reversed(variables):
            if variable.value is argument:
                return variable
    return unshared(argument)


def unshared(argument: object) -> object:
    """Return an equal copy of an argument if there is one, since a rule may modify it."""
    if type(argument).__eq__ is not object.__eq__:
        with suppress(TypeError, ValueError):  # it cannot be copied, or compared
            if (duplicate := deepcopy(argument)) == argument:
                return duplicate
    return argument


def values_in(result: object) -> list[object]:
    """Return the values that a rule's result adds to its bundle."""
    return list(result) if isinstance(result, MultipleResults) else [result]


def as_test(machine_class: type, calls: Sequence[Call]) -> str:
    """Return the source of a test that makes these calls, with its imports."""
    classes = {machine_class, *_classes_in([call.arguments for call in calls])} - {Variable}
    imports = {
        f"from {each.__module__} import {each.__qualname__.partition('.')[0]}"
        for each in classes
        if each.__module__ != "builtins"
    }
    statements = [_statement(call) for call in calls] or ["pass"]
    lines = [
        "from impl.testing.replaying import replay",
        *sorted(imports),
        "",
        "def test_failure():",
        f"    with replay({machine_class.__name__}) as state:",
        *(f"        {statement}" for statement in statements),
    ]
    return "\n".join(lines) + "\n"


def _statement(call: Call) -> str:
    arguments = ", ".join(
        f"{name}={value if isinstance(value, Variable) else pretty(value)}"
        for name, value in call.arguments.items()
    )
    expression = f"state.{call.rule}({arguments})"
    if not call.results:
        return expression
    return f"{call.results if call.has_multiple_results else call.results[0]} = {expression}"


def _classes_in(value: object) -> Iterator[type]:
    """Yield the classes of a value and of its parts."""
    yield type(value)
    if isinstance(value, Mapping):
        yield from _classes_in(list(value.items()))
    elif isinstance(value, list | tuple | set | frozenset):
        for item in value:
            yield from _classes_in(item)
    elif is_dataclass(value) and not isinstance(value, Variable | type):
        yield from _classes_in([getattr(value, each.name) for each in fields(value)])
