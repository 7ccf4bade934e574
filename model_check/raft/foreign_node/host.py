"""Start one node, call its methods, and read its state."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from inspect import iscoroutinefunction
from typing import Any

import msgspec

from model_check.core.errors import ModelError, ask, definition_of
from model_check.core.values import written
from model_check.raft.foreign_node.protocol import RaftNode, Start
from model_check.raft.trace_checking.lines import FIELDS, Reader, UnreadableTrace
from model_check.raft.trace_checking.nodes import Nodes
from spec._util.fast_replace import replace
from spec.state import Candidate, Server, ServerId

METHODS = "election_timeout", "heartbeat", "propose", "receive", "state"
REQUIRED = "term", "role", "commit", "entries"
CANDIDATE = Candidate(votes_granted=frozenset())


def names_of(servers: int) -> list[str]:
    """Return the names of the servers of a cluster."""
    return [f"S{number}" for number in range(1, servers + 1)]


def id_of(name: object) -> ServerId:
    return ServerId(int(str(name).removeprefix("S")))


class Host:
    """A node with its disk, and what it has sent. ``copy`` takes a message as it is now."""

    def __init__(self, start: Start, name: str, servers: int, copy: Callable[[Any], Any]) -> None:
        self.name, self.disk = name, dict[str, Any]()
        self.sent: list[tuple[str, Any]] = []
        self._start, self._names = start, names_of(servers)

        def send(to: str, message: Any) -> None:
            if to not in self._names:
                raise ValueError(f"send() takes one of {self._names} first, not {written(to)}")
            self.sent.append((to, copy(message)))

        self.send = send
        self.node: RaftNode

    def install(self) -> None:
        """Start the node for the first time. Raises ``ModelError`` if it breaks the protocol."""
        title = getattr(self._start, "__name__", "the node")
        ask(f"{title}(name, peers, disk, send) raised", self.restart)
        for name in METHODS:
            method = getattr(self.node, name, None)
            if not callable(method) or iscoroutinefunction(method):
                listed = ", ".join(METHODS)
                raise ModelError(f"{title} needs a method {name}, without async; it takes {listed}")
        server_in(ask("state() raised", self.line))

    def restart(self) -> None:
        """Replace the node by a new one with the same disk."""
        peers = [name for name in self._names if name != self.name]
        self.node = self._start(self.name, peers, self.disk, self.send)

    def line(self) -> str:
        """Return the node's state as a line of a trace."""
        state = self.node.state()
        try:
            return self._line_of(state)
        except (TypeError, ValueError, LookupError) as error:
            raise ModelError(f"state() {error}").at(definition_of(self.node.state)) from None

    def _line_of(self, state: Mapping[str, Any]) -> str:
        if not isinstance(state, Mapping):
            raise TypeError(f"must return a dictionary, not {written(state)}")
        if unknown := state.keys() - FIELDS:
            raise ValueError(f"has {min(unknown)!r}; the fields are {', '.join(sorted(FIELDS))}")
        if missing := [name for name in REQUIRED if name not in state]:
            raise ValueError(f"lacks {missing[0]!r}")
        if state.get("vote") not in (None, *self._names):
            raise ValueError(f"has the vote {written(state['vote'])}: give a name, or None")
        try:
            first = (state.get("snapshot") or [0])[0] + 1
            entries = [[each, None] if type(each) is int else each for each in state["entries"]]
            fields = {"from": first, **state, "node": self.name, "entries": entries}
            return msgspec.json.encode(fields, order="deterministic").decode()
        except TypeError as error:
            raise TypeError(f"cannot be written as JSON: {error}") from None


@lru_cache(1 << 16)
def server_in(line: str) -> Server:
    """Return the state that a line of ``Host.line`` gives."""
    try:
        ((place, change),) = Reader(rules=True).changes([[line]])
        server = Nodes().apply(place, change).after.server
    except UnreadableTrace as error:
        raise ModelError(f"state() gives {line}: {str(error).partition(': ')[2]}") from None
    role = CANDIDATE if str(change.role).lower() == "candidate" else server.role
    return replace(server, server_id=id_of(change.node), role=role)


def as_drawn(server: Server) -> Server:
    """Return a server with a number for its vote, as diagrams need it."""
    return replace(server, voted_for=server.voted_for and id_of(server.voted_for))
