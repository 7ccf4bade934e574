"""Classify the values that a rule operates on, and refuse those that are not understood."""

from dataclasses import fields, is_dataclass
from functools import cache
from types import FunctionType
from typing import Any, NoReturn

from model_check.raft.proof.symbolic.coverage.module_syntax import executed_modules
from model_check.raft.proof.symbolic.execution.executor import Unsupported
from model_check.raft.proof.symbolic.execution.records import Record
from model_check.raft.proof.symbolic.execution.sequences import Many, Numbers, Seq, Table
from model_check.raft.proof.symbolic.execution.values import Data, Id, Members, Num, Payload, Set
from model_check.raft.proof.symbolic.inputs.pending_reads import Earlier, Requests
from spec.properties.history_variables import Applied, Committed, Elected
from spec.state import Command, Configuration, IndexOf, NoOp, Read, RequestId

NUMBERS = frozenset({int, bool, Num, Id})
SEQUENCES = frozenset({tuple, list})
"""The sequences of known length. Their items may be symbolic."""
WRITTEN_SETS = frozenset({set, frozenset})
"""The sets whose items are listed. Symbolic items that are listed separately may be equal."""
PAYLOADS = (Command, NoOp, Configuration)
CONSTANTS = frozenset({type(None), bool, int, str, bytes})

NAMES: dict[type, str] = {
    type(None): "None",
    int: "a number",
    Num: "a number",
    Id: "a server ID",
    Data: "bytes",
    Set: "a set of servers",
    Seq: "a sequence of unknown length",
    Numbers: "a list of unknown length",
    Many: "a collection of unknown size",
    Table: "a table of servers",
    Requests: "a set of reads",
    Earlier: "the earlier heartbeat rounds",
    Members: "a Configuration",
    Payload: "the payload of an entry",
    FunctionType: "a function",
}


def refuse(operation: str, *operands: Any, instead: str = "") -> NoReturn:
    """Raise ``Unsupported``; each ``{}`` in ``operation`` is replaced by a kind of operand."""
    raise Unsupported(operation.format(*map(describe, operands)), instead)


def refuse_operands(symbol: str, a: Any, b: Any) -> NoReturn:
    """Raise ``Unsupported`` for a binary operator."""
    raise Unsupported(f"{symbol} between {describe(a)} and {describe(b)}")


def describe(value: Any) -> str:
    """Name the kind of a value, for an error message."""
    kind = value.kind if type(value) is Record else type(value)
    return NAMES.get(kind, f"a value of class {kind.__name__}")


def number_of(value: Any) -> Any:
    """Return the number that a number, a boolean or a server ID stands for."""
    return value.number if type(value) is Id else value


def collection_class(value: Any) -> type | None:
    """Return ``tuple``, ``list``, ``set`` or ``frozenset`` if the real value has that class."""
    kind = type(value)
    if kind in SEQUENCES or kind in WRITTEN_SETS:
        return kind
    if kind is Set or kind is Many:
        return value.kind  # type: ignore[no-any-return]
    return {Requests: frozenset, Earlier: tuple, Numbers: list}.get(kind)


def is_set(value: Any) -> bool:
    return collection_class(value) in WRITTEN_SETS


def is_written_empty(value: Any) -> bool:
    """Return whether a value is ``set()`` or ``frozenset()``, which takes no decision to see."""
    return type(value) in WRITTEN_SETS and not value


def has_reads(value: Any) -> bool:
    """Return whether a set is one of reads. An empty set that is written out is not."""
    if type(value) in WRITTEN_SETS:
        return any(record_class(item) is Read for item in value)
    return type(value) is Requests


def as_servers(value: Any) -> Set:
    """Convert a set of servers, or of other numbers, to a symbolic one."""
    if type(value) is Set:
        return value
    if type(value) not in WRITTEN_SETS or not all(type(item) in (int, Num, Id) for item in value):
        refuse("{} is used as a set of servers", value)
    return Set.of([Id.of(item) for item in value]).of_class(type(value))


def as_reads(value: Any) -> Requests:
    """Convert a set of reads to a symbolic one."""
    if type(value) is Requests:
        return value
    if type(value) not in WRITTEN_SETS or any(record_class(item) is not Read for item in value):
        refuse("{} is used as a set of reads", value)
    return Requests.of(value)


# --- Records ------------------------------------------------------------------------------------


def record_class(value: Any) -> type | None:
    """Return the dataclass that a value is an instance of, or ``None``; see also ``Payload``."""
    kind: type = type(value)
    if kind is Record:
        kind = value.kind
    elif kind is Members:
        kind = Configuration
    return kind if field_names(kind) is not None else None


@cache
def field_names(kind: type) -> frozenset[str] | None:
    """Return the fields of a record of ``spec``, or ``None`` for any other class.

    ``module_syntax`` has checked that a record is no more than its fields. The history variables
    have digests instead.
    """
    is_checked = kind.__module__ in executed_modules() or kind in (Elected, Committed, Applied)
    if kind is IndexOf or not (is_checked and is_dataclass(kind)):
        return None
    return frozenset(field.name for field in fields(kind))


HARMLESS = frozenset(
    {"__repr__", "__str__", "__annotate__", "__annotate_func__", "__dict__", "__weakref__"}
)
"""Special members that no operation of the subset calls."""


def is_special_method(name: str, member: object) -> bool:
    """Return whether Python may call a member of a class by itself, whatever wraps that member."""
    is_method = callable(member) or hasattr(member, "__get__")
    return is_method and name.startswith("__") and name not in HARMLESS


def is_constant(value: object) -> bool:
    """Return whether a value is concrete and immutable, with all its parts."""
    if type(value) in CONSTANTS:
        return True
    if isinstance(value, tuple | frozenset) and type(value) in (tuple, frozenset):
        return all(map(is_constant, value))
    kind: type = type(value)
    names = None if kind is RequestId else field_names(kind)
    return names is not None and all(is_constant(getattr(value, name)) for name in names)
