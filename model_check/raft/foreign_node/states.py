"""Read what a node's ``state()`` reports, as a server of ``spec``."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import msgspec

from model_check.core.errors import ModelError
from model_check.core.values import Content, written
from model_check.raft.trace_checking.lines import FIELDS, Reader, UnreadableTrace
from model_check.raft.trace_checking.nodes import Nodes
from spec._util.fast_replace import replace
from spec.log import last_index
from spec.state import Candidate, Leader, Log, Server, ServerId

KNOWN, REQUIRED = FIELDS | {"machine"}, ("term", "role", "commit", "entries")
ENCODER = msgspec.json.Encoder(order="deterministic")
CANDIDATE = Candidate(votes_granted=frozenset())


def names_of(servers: int) -> list[str]:
    """Return the names of the servers of a cluster."""
    return [f"S{number}" for number in range(1, servers + 1)]


def id_of(name: object) -> ServerId:
    return ServerId(int(str(name).removeprefix("S")))


@dataclass(frozen=True, slots=True)
class Machine:
    """A state machine as JSON, after the entry with an index."""

    applied: int
    contents: str


@dataclass(frozen=True, slots=True)
class NodeState:
    """What a node reports, and what its clients wait for."""

    line: str
    """Its ``state()`` as a line of a trace."""
    parsed: Content
    """The ``server`` and the ``machine`` in that line. A search compares only the line."""
    proposed: int = 0
    """The index of the latest command, while this leader has yet to commit it; otherwise 0."""
    reads: int = 0
    """How many reads have changed the node. Only a search counts them, to bound them."""
    to_itself: frozenset[Any] = frozenset()
    """In a search, whose network connects only different nodes: what it has sent to itself."""
    saved: Content | None = None
    """In a search, the node itself with its disk."""

    @property
    def server(self) -> Server:
        server: Server = self.parsed.value[0]
        return server

    @property
    def machine(self) -> Machine | None:
        machine: Machine | None = self.parsed.value[1]
        return machine

    @property
    def role(self) -> str:
        return type(self.server.role).__name__.lower()

    @property
    def term(self) -> int:
        return self.server.current_term

    @property
    def vote(self) -> object:
        return self.server.voted_for

    @property
    def log(self) -> Log:
        return self.server.log

    @property
    def commit(self) -> int:
        return self.server.commit_index

    @property
    def is_leader(self) -> bool:
        return isinstance(self.server.role, Leader)

    @property
    def next_index(self) -> int:
        """The index that a new command would get. A leader may append its commands in batches."""
        return max(last_index(self.log), self.proposed) + 1


def line_of(name: str, state: Mapping[str, Any], names: Collection[str]) -> str:
    """Return a node's ``state()`` as a line of a trace."""
    if not isinstance(state, Mapping):
        raise TypeError(f"must return a dictionary, not {written(state)}")
    if unknown := state.keys() - KNOWN:
        raise ValueError(f"has {min(unknown)!r}; the fields are {', '.join(sorted(KNOWN))}")
    if missing := [field for field in REQUIRED if field not in state]:
        raise ValueError(f"lacks {missing[0]!r}")
    if state.get("vote") not in (None, *names):
        raise ValueError(f"has the vote {written(state['vote'])}: give a name, or None")
    try:
        snapshot = state.get("snapshot") or [0]
        entries = [[each, None] if type(each) is int else each for each in state["entries"]]
        fields = {"from": snapshot[0] + 1, **state, "node": name, "entries": entries}
        fields["snapshot"] = snapshot if any(snapshot) else None
        return ENCODER.encode(fields).decode()
    except TypeError as error:
        raise TypeError(f"cannot be written as JSON: {error}") from None


@lru_cache(1 << 16)
def state_in(line: str) -> NodeState:
    """Return the state that a line gives."""
    try:
        ((place, change),) = Reader(rules=True).changes([[line]])
        server = Nodes().apply(place, change).after.server
    except UnreadableTrace as error:
        raise ModelError(f"state() gives {line}: {str(error).partition(': ')[2]}") from None
    role = CANDIDATE if str(change.role).lower() == "candidate" else server.role
    fields = msgspec.json.decode(line)
    text = msgspec.json.encode([fields["snapshot"], fields["from"], fields["entries"]])
    log = _first_of(Content(server.log, key=text))
    server = replace(server, server_id=id_of(change.node), role=role, log=log)
    machine = None
    if "machine" in fields:
        applied = server.commit_index if change.applied is None else change.applied
        machine = Machine(applied, msgspec.json.encode(fields["machine"]).decode())
    return NodeState(line, Content((server, machine), key=line))


@lru_cache(1 << 16)
def _first_of(same: Content) -> Any:
    """Return one object for equal values, so that the rules see at once what has not changed."""
    return same.value
