"""The calls of a state machine's rules as objects, and the source of a test that makes them."""

import ast
import sys
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, fields, is_dataclass
from functools import cache
from typing import Any

from impl.testing.running.internals import pretty

REPRODUCE = "\nTo reproduce it:\n\n"
WIDTH = 92
"""The room for a statement of a printed test."""


@dataclass(eq=False)
class Call:
    """One call of a rule."""

    rule: str
    arguments: dict[str, object]
    is_initial: bool = False
    """Whether it is an ``@initialize`` rule, which no example can do without."""
    results: list[Variable] = field(default_factory=list)
    has_multiple_results: bool = False


@dataclass(frozen=True)
class Variable:
    """A result that a rule has put into a bundle. As an argument, it stands for that result."""

    name: str


@dataclass
class Draws:
    """What a rule has drawn from ``st.data()``. As an argument, it gives these values again."""

    values: list[object]

    def draw(self, strategy: object, label: object = None) -> Any:
        return self.values.pop(0)


def unshared(argument: object) -> object:
    """Return an equal copy of an argument if there is one, since a rule may modify it."""
    if type(argument).__eq__ is not object.__eq__:
        with suppress(TypeError, ValueError):  # it cannot be copied, or compared
            if (duplicate := deepcopy(argument)) == argument:
                return duplicate
    return argument


def as_test(machine: type, calls: Sequence[Call], factory: str = "") -> str:
    """Return a note with a test of these calls. ``factory`` may name a method that creates it."""
    name, import_of_machine = _name_of(machine)
    body = "\n".join(map(_statement, calls)) or "pass"
    lines = [
        *_imports(body, [call.arguments for call in calls]),
        "from impl.testing.replaying import replay",
        import_of_machine,
        "",
        "def test_failure():",
        f"    with replay({name}{factory and '.'}{factory}) as state:",
        textwrap.indent(body, 8 * " "),
    ]
    return REPRODUCE + "\n".join(lines) + "\n"


@cache
def _name_of(machine: Any) -> tuple[str, str]:
    """Return an expression for a machine, and its import. Often only its TestCase has a name."""
    for module in (machine.__module__, *sys.modules):
        for name, value in [*getattr(sys.modules.get(module), "__dict__", {}).items()]:
            if (value is machine or value is machine.TestCase) and name.isidentifier():
                expression = name if value is machine else f"{name}.machine"
                return expression, f"from {module} import {name}"
    return machine.__name__, f"# Define {machine.__name__} as in the test that has failed."


def _statement(call: Call) -> str:
    arguments = [
        f"{name}={value.name if isinstance(value, Variable) else pretty(value)}"
        for name, value in call.arguments.items()
    ]
    names = ", ".join(variable.name for variable in call.results)
    target = f"[{names}] = " if call.has_multiple_results else f"{names} = "
    start = f"{target if names else ''}state.{call.rule}("
    if len(line := f"{start}{', '.join(arguments)})") <= WIDTH:
        return line
    return "\n".join([start, *(textwrap.indent(f"{each},", 4 * " ") for each in arguments), ")"])


def _imports(source: str, values: object) -> Iterator[str]:
    """Yield the imports for the names in a source, from the modules of the values in it."""
    modules = sorted({each.__module__ for each in _classes_in(values)} - {"builtins"})
    with suppress(SyntaxError):  # the repr of a value is no expression
        names = {node.id for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Name)}
        for name in sorted(names - {"state"}):
            homes = [m for m in (*modules, "math") if hasattr(sys.modules.get(m), name)]
            if name in modules or homes:
                yield f"import {name}" if name in modules else f"from {homes[0]} import {name}"


def _classes_in(value: object) -> Iterator[type]:
    """Yield the classes of a value and of its parts."""
    yield type(value)
    if isinstance(value, Mapping):
        yield from _classes_in(list(value.items()))
    elif isinstance(value, list | tuple | set | frozenset):
        for item in value:
            yield from _classes_in(item)
    elif is_dataclass(value) and not isinstance(value, type):
        yield from _classes_in([getattr(value, each.name) for each in fields(value)])
