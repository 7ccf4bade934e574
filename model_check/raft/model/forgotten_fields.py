"""Switch off a reduction that forgets a field, if any code may depend on that field.

Early timeouts forget who was heard, and settled writes what a non-leader has yet to write. Some
rules and properties of ``spec`` read these, and docs/internals/reductions.md argues why the
reductions suit them all the same. ``forgotten_fields.txt`` has their digests. Record them
with ``python -m model_check.raft.record reductions`` only once the argument covers the new code.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import fields
from functools import cache
from hashlib import sha256
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Annotated, Any, get_origin

from model_check.core.properties import parameter_names
from model_check.core.values import resolved
from model_check.raft.model.declarations import FACTS, parameters_of
from model_check.raft.model.field_readers import Readers, digest_of_function
from spec import raft
from spec.driver.clients import Client
from spec.properties import reduction_hints
from spec.properties.base import SpecProperty
from spec.properties.catalog import PROPERTIES
from spec.properties.commitment import DURABLY
from spec.properties.goals import GOALS
from spec.state import Follower, Log

ARGUED = Path(__file__).with_suffix(".txt")
OF_EARLY_TIMEOUTS = "leader_heard", "answered", "missed"
OF_SETTLED_WRITES = "disk", "durable_index"


def against_early_timeouts(step: Callable[..., Any]) -> list[str]:
    """Return the names of what may depend on the fields that early timeouts forget."""
    return _not_argued(lines_for_early_timeouts(step))


def against_settled_writes() -> list[str]:
    """Return the names of the properties that may read the pending writes of a non-leader."""
    return _not_argued(lines_for_settled_writes())


def record() -> None:
    """Record that the argument covers ``spec`` as it is now."""
    lines = [*lines_for_early_timeouts(raft.step), *lines_for_settled_writes()]
    ARGUED.write_text("".join(f"{line}\n" for line in lines), "utf-8")


def lines_for_early_timeouts(step: Callable[..., Any]) -> Iterator[str]:
    """Yield a line for each rule, hint, property and goal for which an argument is needed."""
    # Each search verifies what the rules do with the other two fields.
    for rule in _rules_that_name("missed", step):
        yield _line(rule.__name__, [rule])
    hints = reduction_hints.after_timeout, reduction_hints.possible_before_timeout
    for hint in (*hints, reduction_hints.is_hindered, vars(reduction_hints)["forget_leader"]):
        yield _line(hint.__name__, [hint])
    yield f"{','.join(field.name for field in fields(Follower))} Follower"  # a timeout clears all
    for goal in GOALS:
        yield _line(goal.name, [goal.asked, goal.reached, goal.view])
    for prop in PROPERTIES:
        readers = _readers_in(prop.predicate, OF_EARLY_TIMEOUTS)
        if readers.may_read:
            yield _line(prop.name, [function for function, _ in readers.functions])


def lines_for_settled_writes() -> Iterator[str]:
    """Yield a line for each property that may notice how much of a server's state is durable."""
    for prop in PROPERTIES:
        readers = _readers_in(prop.predicate, OF_SETTLED_WRITES)
        if readers.may_read or _is_about_crashes(prop):
            yield _line(prop.name, [prop.predicate, *(each for each, _ in readers.functions)])


def _is_about_crashes(prop: SpecProperty) -> bool:
    """Return whether a property gets servers as a crash would leave them."""
    kinds = parameters_of(prop.predicate).values()
    return any(DURABLY in getattr(kind, "__metadata__", ()) for kind in kinds)


@cache
def _readers_in(predicate: Callable[..., Any], hidden: tuple[str, ...]) -> Readers:
    """Follow the servers and steps that a property gets, and those that its relations get."""
    readers, kinds = Readers(hidden), parameters_of(predicate)
    readers.follow(predicate, _holding(predicate))
    for kind in kinds.values():
        if get_origin(kind) is Annotated:
            relation = kind.__metadata__[0]
            readers.follow(relation, _holding(relation))
    return readers


def _holding(function: Callable[..., Any]) -> list[str]:
    """Return the parameters that may be servers or steps: all whose type does not say otherwise."""
    kinds = parameters_of(function) if type(function) is FunctionType else {}
    if "before" in kinds and next(iter(kinds.values())) is Client:
        return []  # a step of a client
    return [
        name
        for name in parameter_names(function)
        if kinds.get(name) not in (Log, Client, *FACTS)
        and get_origin(kinds.get(name)) is not Annotated
    ]


@cache
def _rules_that_name(name: str, step: Callable[..., Any]) -> list[FunctionType]:
    """Return the functions that a step may call, and whose code has this name of a field."""
    functions: list[Any] = [step]
    found = []
    for function in functions:
        if type(function) is FunctionType:
            names = {*_names_in(function.__code__)}
            if name in names:
                found.append(function)
            values = [resolved(function.__globals__.get(each)) for each in names]
            modules = [vars(each) for each in values if type(each) is ModuleType]
            values += [resolved(module.get(each)) for module in modules for each in names]
            functions += {v for v in values if _is_of_spec(v) and v not in functions}
    return sorted(found, key=lambda function: function.__name__)


def _is_of_spec(value: object) -> bool:
    return type(value) is FunctionType and value.__globals__["__name__"].startswith("spec.")


def _names_in(constant: object) -> Iterator[str]:
    """Yield the globals, attributes and keywords of some code, and of the code within it."""
    match constant:
        case str():
            yield constant
        case tuple():
            for part in constant:
                yield from _names_in(part)
        case CodeType():
            yield from _names_in((constant.co_names, constant.co_consts))


def _line(name: str, functions: Iterable[Callable[..., Any]]) -> str:
    digests = sorted({*map(digest_of_function, functions)})
    return f"{sha256(' '.join(digests).encode()).hexdigest()[:12]} {name}"


def _not_argued(lines: Iterable[str]) -> list[str]:
    argued = {*ARGUED.read_text("utf-8").splitlines()}
    return [line.rpartition(" ")[2] for line in lines if line not in argued]
