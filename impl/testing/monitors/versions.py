"""Check that a node of an earlier wire version is sent only what that version knows."""

from __future__ import annotations

from msgspec import Raw, msgpack

from impl.consensus.transport.wire import Frames, position_in
from impl.testing.simulator.network import NetworkLoop
from impl.testing.simulator.nodes import Node
from impl.testing.simulator.virtual_time_loop import Machine

RELEASED_MESSAGES = {
    *("RequestVote", "RequestVoteResponse", "PreVote", "PreVoteResponse", "TimeoutNow"),
    *("AppendEntries", "AppendEntriesSuccess", "AppendEntriesMismatch", "StaleTerm"),
    *("InstallSnapshot", "FetchSnapshot", "SnapshotPiece", "ReadIndexRequest", "ReadIndexResponse"),
    *("Forward", "ForwardDone", "ForwardApplied", "ForwardFailed", "Health"),
}
"""The messages of wire versions 6 and 7."""


class EarlierVersions:
    """Lets processes announce an earlier wire version, and reads what is sent to them."""

    def __init__(self, loop: NetworkLoop) -> None:
        self._errors = loop.errors
        self._members: set[Machine | None] = set()
        self._earlier: set[Machine | None] = set()
        loop.wiretap = self._on_write

    def add(self, node: Node, version: int | None) -> None:
        """Register the process that has just started; ``None`` is the current version."""
        self._members.add(node.machine)
        if version is not None:
            node.process.peers.newest = version
            self._earlier.add(node.machine)

    def _on_write(self, sender: Machine | None, receiver: Machine | None, data: bytes) -> None:
        if receiver not in self._earlier or sender not in self._members:
            return
        for body in filter(None, Frames(len(data)).feed(data)):
            if position_in(body) is not None:
                continue  # receipts are announced in offers, whatever the version
            name = msgpack.decode(msgpack.decode(body, type=list[Raw])[0])
            if isinstance(name, str) and name not in RELEASED_MESSAGES:  # a greeting has no name
                self._errors.append(f"an earlier version is sent an unknown message: {name}")
