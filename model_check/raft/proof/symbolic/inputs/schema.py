"""Derive symbolic records from the types of ``spec``, so that no field is left out.

A field is *modelled* if the proof relates it to the abstract state, *fixed* if ``scope`` says so,
and otherwise *unconstrained*: it has any value of its declared type. That is sound, because each
step is proved to produce values of the declared types (``type_invariant``).
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import fields, is_dataclass
from functools import cache
from types import NoneType, UnionType
from typing import Any, NoReturn, Union, get_args, get_origin, get_type_hints

import z3

from model_check.raft.proof.symbolic.execution.executor import Unsupported, path
from model_check.raft.proof.symbolic.execution.records import Record
from model_check.raft.proof.symbolic.execution.values import (
    CONFIGURATION,
    CONTENT,
    SERVER,
    SET,
    Data,
    Id,
    Members,
    Num,
    Set,
)
from model_check.raft.proof.symbolic.scope import FIXED
from spec import events, messages, state
from spec._util.persistent_sequence import Entries
from spec.options import Options
from spec.state import Configuration, Entry, Index, RequestId, Round, ServerId, Snapshot, Term

Fields = Mapping[str, Any]
"""The types of fields, by name."""
Servers = frozenset[ServerId]

EXTENSIBLE: dict[type, Fields] = {
    Options: {"check_quorum": bool},
    state.Server: {
        "server_id": ServerId,
        "first_configuration": Configuration,
        "configuration": Configuration,
        "configuration_index": Index,
        "current_term": Term,
        "voted_for": ServerId | None,
        "log": state.Log,
        "commit_index": Index,
        "durable_index": Index,
        "role": state.Follower | state.Candidate | state.Leader,
    },
    state.Follower: {},
    state.Candidate: {"votes_granted": Servers},
    state.Leader: {
        "next_index": state.IndexOf,
        "match_index": state.IndexOf,
        "target": Servers | None,
        "learners": Servers,
        "reads": state.Reads,
        "answered": Servers | None,
        "transferring_to": ServerId | None,
        "earlier": tuple[state.Reads, ...],
    },
    state.Reads: {
        "round": Round,
        "confirming": frozenset[state.Read],
        "confirmed_by": Servers,
        "waiting": frozenset[state.Read],
    },
    messages.RequestVote: {"candidate_id": ServerId},
    messages.RequestVoteResponse: {},
    messages.PreVote: {"candidate_id": ServerId},
    messages.PreVoteResponse: {},
    messages.AppendEntries: {
        "term": Term,
        "leader_id": ServerId,
        "prev_log_index": Index,
        "prev_log_term": Term,
        "entries": tuple[Entry, ...],
        "leader_commit": Index,
    },
    messages.AppendEntriesSuccess: {"term": Term},
    messages.AppendEntriesMismatch: {},
    messages.InstallSnapshot: {"term": Term, "leader_id": ServerId, "snapshot": Snapshot},
    messages.ReadIndexRequest: {"read_id": RequestId},
    messages.ReadIndexResponse: {"read_id": RequestId},
    messages.TimeoutNow: {},
    messages.StaleTerm: {},
    events.Receive: {"source": ServerId, "message": messages.Message},
    events.ElectionTimeout: {},
    events.HeartbeatTimeout: {},
    events.LeaseTimeout: {},
    events.RetryTimeout: {},
    events.Replicate: {"to": ServerId},
    events.ClientRequest: {"commands": tuple[state.Command, ...]},
    events.ReadRequest: {"read_id": RequestId},
    events.TransferLeadership: {"to": ServerId},
    events.ChangeLearners: {},
    events.ChangeMembership: {},
    events.DurableUpTo: {},
    events.TakeSnapshot: {"last_included_index": Index},
    events.Restart: {},
}
"""The modelled fields of the records whose other fields are unconstrained."""

VALUES: dict[type, Fields] = {
    state.Log: {"snapshot": Snapshot | None, "entries": tuple[Entry, ...] | Entries[Entry]},
    Snapshot: {
        "last_included_index": Index,
        "last_included_term": Term,
        "configuration": Configuration,
        "data": bytes,
    },
    Entry: {"term": Term, "payload": state.Command | state.NoOp | Configuration},
    state.Command: {"data": bytes},
    state.NoOp: {},
    Configuration: {"old": Servers, "new": Servers | None},
    state.Read: {"read_id": RequestId, "asked_by": ServerId | None},
    RequestId: {"client_id": state.ClientId, "serial_number": int},
}
"""All fields of the records that servers must agree on. The proof knows no others."""

EFFECTS: dict[type, Fields] = {
    events.PersistTermAndVote: {"current_term": Term, "voted_for": ServerId | None},
    events.PersistEntries: {"first_index": Index, "entries": tuple[Entry, ...]},
    events.PersistSnapshot: {"snapshot": Snapshot},
    events.Send: {"to": ServerId, "message": messages.Message},
    events.BecameLeader: {"term": Term},
    events.HeardFromLeader: {"leader_id": ServerId},
    events.ResetElectionTimer: {},
    events.ResetLeaseTimer: {},
    events.CommittedUpTo: {"commit_index": Index, "counted_by": Configuration | None},
    events.RestoreStateMachine: {"snapshot": Snapshot},
    events.ClientRequestAccepted: {"term": Term, "first_index": Index},
    events.ClientRequestRefused: {"reason": str},
    events.ReadReady: {"read_id": RequestId, "read_index": Index},
    events.ReadRefused: {"read_id": RequestId},
    events.MembershipChangeAccepted: {},
    events.MembershipChangeRefused: {"reason": str},
    events.TransferStarted: {"to": ServerId},
    events.TransferRefused: {"reason": str},
    events.TransferAborted: {"to": ServerId},
    events.SteppedDown: {"reason": str},
}
"""All effects with all their fields. The proof cannot know what a driver does with another."""

ARRIVING = tuple(
    kind
    for kind in (*get_args(messages.Message), *get_args(events.Event))
    if kind is not events.Receive
)
"""All kinds of message, and all other events."""


@cache
def declared(kind: type) -> Fields:
    """Return the declared type of each field of a record."""
    hints = get_type_hints(kind)
    return {field.name: hints[field.name] for field in fields(kind)}


def alternatives(annotation: Any) -> tuple[Any, ...]:
    """Return the members of a union, or else the type itself."""
    is_union = get_origin(annotation) in (Union, UnionType)
    return get_args(annotation) if is_union else (annotation,)


def underlying(annotation: Any) -> Any:
    """Return the type that a ``NewType`` stands for; server IDs stay distinct from numbers."""
    while annotation is not ServerId and hasattr(annotation, "__supertype__"):
        annotation = annotation.__supertype__
    return annotation


# --- Symbolic records ---------------------------------------------------------------------------


def number(name: str) -> Num:
    """Return a symbolic number."""
    return Num(z3.Int(name))


def either(name: str) -> Callable[[], bool]:
    """Return a lazy symbolic boolean, which branches when it is read."""
    return lambda: path().decide(z3.Bool(name))


PLAIN: dict[Any, Callable[[str], Any]] = {
    bool: either,
    int: number,
    bytes: lambda name: Data(z3.Const(name, CONTENT)),
    ServerId: lambda name: Id(z3.Const(name, SERVER)),
    Servers: lambda name: Set.known_as(z3.Const(name, SET)),
    Configuration: lambda name: Members(z3.Const(name, CONFIGURATION)),
}
"""The types that have an unconstrained value, alone or with ``None``."""


@cache
def unconstrained(annotation: Any, name: str) -> Any:
    """Return any value of a plain type, perhaps as a lazy field; ``None`` for other types."""
    kinds = [underlying(each) for each in alternatives(annotation) if each is not NoneType]
    if len(kinds) != 1 or kinds[0] not in PLAIN:
        return None
    value = PLAIN[kinds[0]](name)
    if NoneType not in alternatives(annotation):
        return value
    is_none = either(f"{name} is None")
    return lambda: None if is_none() else value() if kinds[0] is bool else value


def unreadable(problem: str) -> Callable[[], NoReturn]:
    """Return a lazy field that leaves the proof open if it is read."""

    def refused() -> NoReturn:
        raise Unsupported(problem)

    return refused


def symbolic(kind: type, prefix: str = "", /, **given: Any) -> Any:
    """Return a record with the given fields; the others are fixed or unconstrained.

    Two records of one kind need different prefixes, or their unconstrained fields are equal.
    """
    derived = _derived(kind, prefix)
    return Record(kind, {name: given.get(name, part) for name, part in derived.items()})


@cache
def _derived(kind: type, prefix: str) -> dict[str, Any]:
    parts = {}
    for name, annotation in declared(kind).items():
        place = f"{kind.__name__}.{name}"
        part = unconstrained(annotation, prefix + place)
        if part is None:
            part = unreadable(f"{place} has no symbolic form")
        parts[name] = FIXED.get((kind, name), part)
    return parts


# --- What has no symbolic form ------------------------------------------------------------------


def type_gaps() -> Iterator[str]:
    """Yield each field and each member of a union that the proof cannot represent."""
    for kind in get_args(events.Effect):
        if kind not in EFFECTS:
            yield f"the effect {shown(kind)} is unknown, so nothing is proved of it"
    names = [shown(kind) for kind in ARRIVING]
    for kind in ARRIVING:
        if not is_dataclass(kind) or names.count(shown(kind)) > 1:
            yield f"the event or message {shown(kind)} is not a dataclass with a name of its own"
    new: dict[Any, Fields] = {kind: {} for kind in ARRIVING if is_dataclass(kind)}
    for kind, modelled in (new | EXTENSIBLE | VALUES | EFFECTS).items():
        yield from _field_gaps(kind, modelled)


def _field_gaps(kind: type, modelled: Fields) -> Iterator[str]:
    """Yield the fields of a record that are missing, or have no symbolic form."""
    for name in modelled.keys() - declared(kind).keys():
        yield f"{kind.__name__}.{name} is missing"
    for field in fields(kind):
        place, annotation = f"{kind.__name__}.{field.name}", declared(kind)[field.name]
        if field.name in modelled:
            known = alternatives(modelled[field.name])
            for other in (each for each in alternatives(annotation) if each not in known):
                yield f"{place} has no symbolic form for {shown(other)}"
        elif kind in VALUES or kind in EFFECTS:
            yield f"{place} has no symbolic form: the proof knows all fields of {kind.__name__}"
        elif field.name in vars(symbolic(state.NoOp)):
            yield f"{place} has a name that symbolic records use themselves"
        elif (kind, field.name) not in FIXED and unconstrained(annotation, place) is None:
            yield f"{place} has no symbolic form for {field.type}"


def shown(annotation: Any) -> str:
    """Return the name of a type."""
    return str(annotation if get_args(annotation) else getattr(annotation, "__name__", annotation))
