"""A symbolic session table, and the operations that its methods may use.

It tracks one arbitrary request exactly. Whatever else is read from it is arbitrary each time, so
the real result is always among the choices. All other operations raise ``Unsupported``.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

import z3
from z3 import And, Implies, Not

from model_check.raft.proof.logic import Formula
from model_check.raft.proof.symbolic.execution.executor import path
from model_check.raft.proof.symbolic.execution.values import INT, TRUTH, Num, Term, z
from model_check.raft.proof.symbolic.subset.operands import refuse

CLIENT, SERIAL = z3.Ints("client serial")
"""The session number and the serial number of the tracked request."""
RESULT = z3.DeclareSort("Result")
TRUE, FALSE = z3.BoolVal(True), z3.BoolVal(False)


@dataclass(frozen=True)
class State:
    """What the table holds about the tracked request, with its history. By default, anything."""

    opened: Term = z3.Int("opened")
    """The highest session number so far."""
    is_open: Formula = z3.Bool("is_open")
    oldest: Term = z3.Int("oldest_awaited")
    is_stored: Formula = z3.Bool("is_stored")
    stored: Term = z3.Const("stored", RESULT)

    was_issued: Formula = z3.Bool("was_issued")
    """Whether ``open`` has returned its session number."""
    executions: Term = z3.Int("executions")
    result: Term = z3.Const("result", RESULT)
    """The result of its latest execution."""


def only_forgets(before: State, after: State) -> Formula:
    """Return the invariant of every loop: it may end sessions, and drop results nobody awaits."""
    others = vars(before).keys() - {"is_open", "is_stored"}
    return And(
        Implies(after.is_open, before.is_open),
        Implies(after.is_stored, before.is_stored),
        Implies(And(before.is_stored, Not(after.is_stored)), before.oldest > SERIAL),
        *(getattr(before, name) == getattr(after, name) for name in sorted(others)),
    )


@dataclass
class Heap:
    """The mutable state of one path."""

    state: State = field(default_factory=State)
    session: object = field(default_factory=object)
    """The identity of the tracked session, which changes if its number is used again."""
    is_read_only: bool = False

    def change(self, **changes: Any) -> None:
        """Change the state."""
        if self.is_read_only:
            refuse("a comprehension that changes the table", instead="use a for statement")
        self.state = replace(self.state, **changes)


def heap() -> Heap:
    """Return the heap of the current path."""
    found: Heap = path().notes.setdefault("heap", Heap())
    return found


def any_number() -> Num:
    return Num(path().fresh("number", INT))


def number_in(value: Any) -> Term:
    """Return the term of a value that must be a number."""
    if type(value) not in (int, Num):
        refuse("{} is used as a number", value)
    return z(value)


@dataclass(frozen=True, eq=False)
class Result:
    """The result of a request, or an error of the table. The table may not inspect it."""

    term: Term
    is_error: bool = False


def any_result() -> Result:
    return Result(path().fresh("some result", RESULT))


class Mutable:
    """An object of the table. A subclass overrides the operations that it understands."""

    methods: tuple[str, ...] = ()

    def attribute(self, name: str) -> Any:
        if name not in self.methods:
            refuse(f"the attribute {name} of {{}}", self)
        return getattr(self, name)

    def set_attribute(self, name: str, value: Any) -> None:
        refuse(f"an assignment to the attribute {name} of {{}}", self)

    def item_at(self, key: Any) -> Any:
        refuse("a subscript of {}", self)

    def set_item(self, key: Any, value: Any) -> None:
        refuse("an assignment to an item of {}", self)

    def contains(self, key: Any) -> bool:
        refuse("`in` with {}", self)

    def length(self) -> Num:
        refuse("the length or the truth of {}", self)


@dataclass(eq=False)
class Values(Mutable):
    """The values of a dict, or an iterator over them."""

    any_item: Callable[[], Any]


@dataclass(eq=False)
class Results(Mutable):
    """The results of one session, by serial number."""

    session: Session
    methods = ("pop", "values")

    def is_tracked(self, key: Any) -> bool:
        return path().decide(And(self.session.is_tracked, number_in(key) == SERIAL))

    def contains(self, key: Any) -> bool:
        if self.is_tracked(key):
            return path().decide(heap().state.is_stored)
        return path().either("another result is stored")

    def item_at(self, key: Any) -> Result:
        if not self.is_tracked(key):
            return any_result()
        if not self.contains(key):
            raise KeyError("the result is not stored")
        return Result(heap().state.stored)

    def set_item(self, key: Any, value: Any) -> None:
        if type(value) is not Result:
            refuse("{} is stored as a result", value)
        if self.is_tracked(key):
            heap().change(is_stored=TRUE, stored=value.term)

    def length(self) -> Num:
        return any_number()

    def pop(self, key: Any, /) -> Result:
        if not self.is_tracked(key):
            return any_result()
        heap().change(is_stored=FALSE)
        return Result(heap().state.stored)

    def values(self) -> Values:
        return Values(any_result)


@dataclass(eq=False)
class Session(Mutable):
    """A session that is or was in the table."""

    identity: object = None

    @property
    def is_tracked(self) -> bool:
        return self.identity is heap().session

    def attribute(self, name: str) -> Any:
        if name == "results":
            return Results(self)
        if name == "oldest" and self.is_tracked:
            return Num(heap().state.oldest)
        return any_number() if name in ("oldest", "used_ms") else super().attribute(name)

    def set_attribute(self, name: str, value: Any) -> None:
        if name not in ("oldest", "used_ms"):
            super().set_attribute(name, value)
        number = number_in(value)
        if name == "oldest" and self.is_tracked:
            heap().change(oldest=number)


class NewSession(Mutable):
    """A session without results. It may be put into the table once, so no two numbers share it."""

    def __init__(self, used_ms: Any, oldest: Any = 0) -> None:
        number_in(used_ms)
        self.oldest = number_in(oldest)
        self.is_used = False
        self.loops = path().names["loops"]


class SessionsByNumber(Mutable):
    """The ordered dict of sessions. Its order is unknown."""

    methods = ("get", "move_to_end", "popitem", "values")

    def get(self, key: Any, /) -> Session | None:
        if path().decide(number_in(key) == CLIENT):
            return Session(heap().session) if path().decide(heap().state.is_open) else None
        return Session() if path().either("another session is open") else None

    def set_item(self, key: Any, value: Any) -> None:
        if type(value) is not NewSession or value.is_used or value.loops != path().names["loops"]:
            refuse("a session that was not just created is put into the table")
        value.is_used = True
        if path().decide(number_in(key) == CLIENT):
            heap().change(is_open=TRUE, oldest=value.oldest, is_stored=FALSE)
            heap().session = object()

    def length(self) -> Num:
        return any_number()

    def any_session(self) -> Session:
        is_tracked = And(heap().state.is_open, path().fresh("it is the tracked session", TRUTH))
        return Session(heap().session if path().decide(is_tracked) else None)

    def move_to_end(self, key: Any, /) -> None:
        number_in(key)

    def popitem(self, last: Any = True) -> tuple[Num, Session]:
        session = self.any_session()
        if session.is_tracked:
            heap().change(is_open=FALSE)
        return any_number(), session

    def values(self) -> Values:
        return Values(self.any_session)


class EmptyDict(Mutable):
    """A new ``OrderedDict``."""


@dataclass(eq=False)
class Table(Mutable):
    """A ``Sessions`` object. Its attributes other than the sessions are numbers."""

    bound_method: Callable[[Table, str], Any]
    """Returns the method of this name, or ``None`` if the class has no such member."""
    is_new: bool = False

    def attribute(self, name: str) -> Any:
        if (method := self.bound_method(self, name)) is not None:
            return method
        if name == "_sessions":
            return SessionsByNumber()
        return Num(heap().state.opened) if name == "_opened" else any_number()

    def set_attribute(self, name: str, value: Any) -> None:
        if name == "_sessions" and type(value) is EmptyDict and self.is_new:
            self.is_new = False
            heap().change(is_open=FALSE)
        elif name == "_sessions" or self.bound_method(self, name) is not None:
            super().set_attribute(name, value)
        elif name == "_opened":
            heap().change(opened=number_in(value))
        else:
            number_in(value)
