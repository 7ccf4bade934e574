"""Generated programs whose command has a default, and what becomes of them in a cluster.

``python -m tests.promises.default_programs`` reads numbers of programs, and prints the outcome of
each. It uses only what release 0.8 has, so that it runs on the code of every release since.
"""

from __future__ import annotations

import gc
import json
import logging
import sys
from itertools import product
from textwrap import indent
from types import ModuleType
from typing import NamedTuple

from checked_raft.testing import Simulation


class Default(NamedTuple):
    """A kind of default."""

    annotation: str
    value: str
    change: str = ""
    """A statement that changes ``value``, if it is mutable."""
    is_converted: bool = False
    """Whether it stands for a value of another class."""

    @property
    def is_mutable(self) -> bool:
        return bool(self.change) or self.value == "Nothing()"


DEFAULTS = {
    "list": Default("list[str]", "['reader']", "value.append('x')"),
    "empty list": Default("list[str]", "[]", "value.append('x')"),
    "dict": Default("dict[str, int]", "{'a': 1}", "value['a'] += 1"),
    "Counter": Default("dict[str, int]", "Counter()", "value['a'] = value.get('a', 0) + 1"),
    "dataclass": Default("str | Unset", "Unset()", "value.reason += '!'"),
    "dataclass without fields": Default("str | Nothing", "Nothing()"),
    "frozen dataclass": Default("str | Frozen", "Frozen()"),
    "string": Default("str", "'normal'"),
    "None": Default("str | None", "None"),
    "int for Decimal": Default("Decimal", "0", is_converted=True),
    "tuple for list": Default("list[str]", "('a',)", is_converted=True),
    "string for enum": Default("Stage", "'open'", is_converted=True),
    "tuple for NamedTuple": Default("Point", "(1, 2)", is_converted=True),
}
PLACES = {"signature": "", "module": "DEFAULT", "class": "Kind.DEFAULT"}
"""Where the default is defined, with its name."""
USES = "stores", "changes", "compares", "compares and changes"
ROUTES = {
    "itself": "owner = self\n{use}",
    "a helper": "helper(self, value)",
    "a factory": "Box(self, value)",
    "a setter": "Slot(self).value = value",
}
"""The body of the command, by what uses the default."""
CALLS = {
    "omitted": ("", ""),
    "skipped before a keyword": (", *, key: int = 0", ", key=1"),
    "omitted before a mutable default": (", more: list[int] = []", ""),
    "passed": ("", ", {value}"),
}
"""The further parameters of the command, and the arguments of a call."""

SOURCE = """
from collections import Counter
from copy import copy
from dataclasses import dataclass, field
from decimal import Decimal
from enum import StrEnum
from typing import ClassVar, NamedTuple
from checked_raft import command

@dataclass
class Unset:
    reason: str = "omitted"

@dataclass
class Nothing:
    pass

@dataclass(frozen=True)
class Frozen:
    reason: str = "omitted"

class Stage(StrEnum):
    OPEN = "open"

class Point(NamedTuple):
    x: int
    y: int

{in_module}
{route}

@dataclass
class Kind:
    {in_class}
    notes: list[str] = field(default_factory=list)
    kept: list[{annotation}] = field(default_factory=list)

    @command
    def run(self, value: {annotation} = {default}{parameters}) -> str:
{body}
        return self.notes[-1]

    @command
    def change_what_is_kept(self) -> str:
        for value in self.kept[-1:]:
            {change}
        return str([dict(each) if isinstance(each, dict) else each for each in self.kept])

def call(replicated):
    return replicated.call(Kind.run{arguments})
"""
DEFINITIONS = {
    "itself": "",
    "a helper": """
def helper(owner, value):
    assert repr({name})
{use}
""",
    "a factory": """
@dataclass
class Box:
    owner: object
    value: object = field(default_factory=lambda: copy({name}))

    def __post_init__(self):
        owner, value = self.owner, self.value
{indented_use}
""",
    "a setter": """
class Slot:
    def __init__(self, owner):
        self.owner = owner

    def store(self, value):
        owner = self.owner
{indented_use}

    value = property(None, store)
""",
}
"""What each route needs. The helper and the factory mention the default, if it has a name."""


class Program(NamedTuple):
    """One combination, by the keys of the tables above."""

    kind: str
    place: str
    use: str
    route: str
    call: str

    @property
    def default(self) -> Default:
        return DEFAULTS[self.kind]

    @property
    def is_possible(self) -> bool:
        can_compare = "compares" not in self.use or self.place != "signature"
        is_new = self.call != "passed" or self.route == "itself"  # an argument is always a copy
        return is_new and can_compare and bool("changes" not in self.use or self.default.change)

    def source(self) -> str:
        default, name = self.default, PLACES[self.place] or "None"
        note = f"str(value is {name})" if "compares" in self.use else "''"
        lines = [f"owner.notes.append({note} + ' ' + type(value).__name__ + ' ' + str(value))"]
        if self.use == "stores" and default.change:
            lines.append("owner.kept.append(value)")
        if "changes" in self.use:
            lines.append(default.change)
        use, (parameters, arguments) = "\n".join(lines), CALLS[self.call]
        return SOURCE.format(
            in_module=f"DEFAULT = {default.value}" if self.place == "module" else "",
            in_class=f"DEFAULT: ClassVar = {default.value}" if self.place == "class" else "",
            route=DEFINITIONS[self.route].format(
                name=name, use=indent(use, " " * 4), indented_use=indent(use, " " * 8)
            ),
            annotation=default.annotation,
            default=default.value if self.place == "signature" else "DEFAULT",
            parameters=parameters,
            body=indent(ROUTES[self.route].format(use=use), " " * 8),
            change=default.change or "pass",
            arguments=arguments.format(value=default.value),
        )


PROGRAMS = [
    program
    for program in map(Program._make, product(DEFAULTS, PLACES, USES, ROUTES, CALLS))
    if program.is_possible
]
COMPARISON_S = 5
"""Members compare their copies within this time."""


def new_process(source: str) -> ModuleType:
    """Import a program again, as a process that starts does, so that it has its own defaults."""
    module = sys.modules["program"] = ModuleType("program")
    exec(compile(source, "program.py", "exec", dont_inherit=True), vars(module))
    return module


def values_in(state) -> str:
    """Describe an object. A stored ``Counter`` is an equal ``dict`` once a snapshot is loaded."""
    return repr((state.notes, [dict(v) if isinstance(v, dict) else v for v in state.kept]))


def outcome_of(program: Program) -> dict[str, object]:
    """Return the results of the calls, whether a member has stopped, and whether copies differ."""
    source, results, modules = program.source(), [], {}

    def restart(member):
        simulation.stop(member)
        modules[member] = new_process(source)
        simulation.start(member, modules[member].Kind)

    async def use(replicated):
        for _ in range(2):
            try:
                results.append(await modules[1].call(replicated))
            except TypeError:
                results.append("TypeError")
        results.append(await replicated.call(modules[1].Kind.change_what_is_kept))

    def copy_at(member):
        return simulation.run(member, lambda replicated: replicated.read(values_in))

    class Processes(Simulation):
        def _configure(self, node):
            super()._configure(node)
            modules[node.member] = new_process(source)
            node.kind = modules[node.member].Kind

    def copies_differ():
        return len({*map(copy_at, (1, 2, 3))}) > 1

    with Processes(new_process(source).Kind, strict=False) as simulation:
        simulation.run(1, use)
        try:
            copy_at(2)
            simulation.run(2, lambda replicated: replicated.compact())
            restart(2)  # from a snapshot
            restart(3)  # from the log
            simulation.run(1, use)
            if differ := copies_differ():
                simulation.wait(COMPARISON_S)
        except AssertionError as error:
            if "diverged" not in str(error) and "differs" not in str(error):
                raise
            return {"results": results[:3], "has_stopped": True, "differ": True}
    return {"results": results, "has_stopped": False, "differ": differ}


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    for line in sys.stdin:
        print(json.dumps(outcome_of(PROGRAMS[int(line)])), flush=True)
        gc.collect(0)  # a simulation turns the collector off
