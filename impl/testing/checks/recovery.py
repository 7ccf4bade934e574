"""Checks of the nodes that must pass once all faults have healed. Each raises AssertionError."""

import asyncio
import json
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import permutations
from pathlib import Path

from impl.consensus.membership import address_book
from impl.consensus.node.snapshots.compaction import CompactionLimits
from impl.consensus.storage.files import locked_descriptors
from impl.consensus.storage.snapshots import Reference
from impl.consensus.storage.storage import WAL_BYTES
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import RECOVERY_S, agree
from impl.testing.simulator.disk import LATENCY_S
from impl.testing.simulator.log_capture import Log
from impl.testing.simulator.network import NetworkLoop
from impl.testing.simulator.nodes import Node, ServerNode

RECONNECT_S = 3.0
"""Long enough for one attempt to connect to time out, and for the next to succeed."""
AFTERMATH_S = 0.7
"""Long enough to reconnect, and for the messages that were held up to have their effect."""
MAX_JOURNAL_BYTES = 3 * WAL_BYTES
"""For a log that is compacted often."""
MAX_SNAPSHOTS = 3
"""The present one, one that waits for more entries, and a download that came too late."""
SPARE_ENTRIES = 60
"""A log may keep these for a peer's snapshot transfer, whose end is not worth waiting for."""
PROTOCOL_ERROR = "an impossible message"
DATA_LOSS = "has lost entries", "older copy", "leads without"


async def check_clears(
    loop: NetworkLoop, problem: str, find: Callable[[], object], within_s: float = RECOVERY_S
) -> None:
    """Wait until ``find`` returns no case of a problem. Otherwise fail with what it returns."""
    await until(loop, lambda: not find(), within_s)
    assert not find(), f"{problem}: {find()}"


async def check_quiet(loop: NetworkLoop, nodes: Sequence[Node]) -> None:
    """Wait until the nodes are all connected, and no past fault holds up data or disk jobs."""

    def unrest() -> str:
        for node in nodes:
            failures = node.process.peers.failures()
            if any(other.member in failures for other in nodes):
                return f"{node} cannot reach {failures}"
            if node.machine.jobs_due_at > loop.now + LATENCY_S[1] or node.raft.snapshot_failure:
                return f"{node} waits for its disk"
        machines = {node.machine for node in nodes}
        ends = [end for end in loop.connections if end.machine in machines and end.other.machine]
        hangs = any(
            end.is_held_up if end.other.machine in machines else end.hangs or end.other.hangs
            for end in ends
        )
        return "a connection hangs" if hangs else ""

    if unrest():
        await check_clears(loop, "a fault lasts", unrest)
        await asyncio.sleep(AFTERMATH_S)
        await agree(loop, nodes)


async def check_reconnected(loop: NetworkLoop, nodes: Sequence[Node]) -> None:
    """Check that nodes which have just started are dialled soon, however long they were down."""
    await asyncio.sleep(0.01)

    def missing() -> list[str]:
        pairs = permutations(nodes, 2)
        return [f"{a} misses {b}" for a, b in pairs if b.member in a.process.peers.failures()]

    await check_clears(loop, "slow to reconnect", missing, RECONNECT_S)


async def check_resources(loop: NetworkLoop, nodes: Sequence[ServerNode]) -> None:
    """Check that nothing is kept for clients that have gone, and no file that is not needed."""
    for node in nodes:
        # A node also makes requests of its own, so it need only be idle for a moment.
        await check_clears(loop, f"{node} keeps clients that have gone", partial(_clients, node))
        status = node.server.status()
        assert status.log_bytes < MAX_JOURNAL_BYTES, f"{node} has {status.log_bytes} bytes of log"
        snapshots = [path.name for path in (node.data / "snapshots").iterdir() if not path.suffix]
        assert len(snapshots) <= MAX_SNAPSHOTS, f"{node} keeps the snapshots {snapshots}"


def _clients(node: ServerNode) -> int:
    status = node.server.status()
    return status.clients + status.queued


async def check_listed_peers(loop: NetworkLoop, nodes: Sequence[ServerNode]) -> None:
    """Check that the status of each node lists no missing peer, now that all members run."""

    def missing() -> list[str]:
        return [
            f"{node} misses n{peer.member}"
            for node in nodes
            for peer in node.server.status().peers
            if not peer.connected
        ]

    await check_clears(loop, "a status lists a missing peer", missing)


async def check_compacted(
    loop: NetworkLoop, nodes: Sequence[ServerNode], limits: CompactionLimits
) -> None:
    """Check that no log stays much longer than the length at which a snapshot is due."""

    def is_long(node: Node) -> bool:
        log = node.raft.server.log
        snapshot_bytes = Reference.of(log.snapshot.data).size if log.snapshot else 0
        due = limits.entries * max(1, snapshot_bytes / limits.bytes)
        return len(log.entries) > due + limits.trailing_entries + SPARE_ENTRIES

    def long_logs() -> list[str]:
        return [str(node) for node in nodes if is_long(node)]

    deadline = loop.now + RECOVERY_S
    while long_logs():
        assert loop.now < deadline, f"a log is not compacted: at {long_logs()}"
        await nodes[0].ask("SET", "probe", "1")  # a snapshot is used once some entries follow it
        await asyncio.sleep(0.1)


async def check_metadata_stored(loop: NetworkLoop, nodes: Sequence[ServerNode]) -> None:
    """Check that the files which are written in the background catch up with the nodes."""
    committed = {node: node.raft.server.commit_index for node in nodes}

    def outdated() -> Iterator[str]:
        for node in nodes:
            if address_book.load(node.data) != node.server.machine.book:
                yield f"the address book of {node}"
            evidence = json.loads(node.process.storage.read_marks() or "{}").get("evidence") or {}
            if not any(index >= committed[node] for index, _ in evidence.get("history", ())):
                yield f"the marks of {node}"

    await check_clears(loop, "a file stays outdated", lambda: next(outdated(), None))


async def check_descriptors(loop: NetworkLoop, nodes: Sequence[Node]) -> None:
    """Check that each node locks its directory, and keeps two connections per peer at most."""
    locked = {Path(f"/proc/self/fd/{descriptor}").resolve() for descriptor in locked_descriptors()}
    for node in nodes:
        assert node.data / "lock" in locked, f"a directory is not locked: that of {node}"

    def leaking() -> list[str]:
        peers = {str(node): node.process.peers for node in nodes}
        return [name for name, its in peers.items() if len(its.descriptors()) > 2 * len(its.links)]

    await check_clears(loop, "unused connections between peers stay open", leaking)


async def check_closed_connections(loop: NetworkLoop) -> None:
    """Check that the connections that are closed by now get freed without the cycle collector.

    A server hardly ever runs a full collection, so a connection in a cycle would stay for good.
    """
    closed = loop.closed.copy()

    def alive() -> list[str]:
        return [
            f"{type(protocol).__name__} at {machine.name}"
            for protocol, machine in closed.items()
            if not machine.is_dead
        ]

    await check_clears(loop, "closed connections stay in memory", alive)


def check_logs(log: Log, *, allow_data_loss: bool = False) -> None:
    """Check that no node has logged an impossible message or, unless allowed, lost data."""
    forbidden = (PROTOCOL_ERROR,) if allow_data_loss else (PROTOCOL_ERROR, *DATA_LOSS)
    for line in log.lines:
        assert not any(text in line.text for text in forbidden), f"unexpected log line: {line}"
