"""What must hold of the nodes, whatever has befallen them."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Sequence

from impl.storage.storage import WAL_BYTES
from tests.support.replicas import state_of
from tests.world.logs import Log
from tests.world.network import NetworkLoop
from tests.world.servers import Node

HEALED_S = 25.0
"""So long after the last trouble, at most, all is well: two connections may hang in turn."""
MOST_BYTES = 3 * WAL_BYTES
"""Of a log that is often compacted: what was written last, and as much again."""
MOST_SNAPSHOTS = 3
"""The last one, one that is written, and one that arrives."""
SIGNS = "what no server would", "has lost entries", "older copy", "leads without"
"""Words in a log that no trouble explains."""


async def agree(loop: NetworkLoop, nodes: Sequence[Node]) -> None:
    """Wait until all members follow one leader, and have applied the same."""
    told: list[object] = []
    try:
        async with asyncio.timeout(HEALED_S):
            while True:
                await asyncio.sleep(0.05)
                assert not loop.errors, loop.errors
                servers = [node.server.node if node.task else None for node in nodes]
                told = [s and (s.leader_id, s.applied_index) for s in servers]
                if len(set(told)) == 1 and told[0] and told[0][0]:
                    return
    except TimeoutError:
        raise AssertionError(f"after {HEALED_S:g} s the members do not agree: {told}") from None


def judge_replicas(nodes: Sequence[Node]) -> None:
    """They remember the same."""
    books = [node.server.machine.book for node in nodes]
    assert all(book == books[0] for book in books), "the books of addresses differ"
    one, *others = [state_of(node.server.machine.machine) for node in nodes]
    for other in others:
        places = [
            place for place in one.keys() | other.keys() if one.get(place) != other.get(place)
        ]
        assert not places, f"the replicas differ in {sorted(places)[:9]}"


def judge_bounds(nodes: Sequence[Node]) -> None:
    """Nothing is kept for clients that have gone, and no file that nothing needs."""
    for node in nodes:
        status = node.server.status()
        waits = status.clients + status.queued
        assert waits == 0, f"{node} waits for clients that are gone"
        assert status.log_bytes < MOST_BYTES, f"the log of {node} has {status.log_bytes} bytes"
        snapshots = [path.name for path in (node.data / "snapshots").iterdir()]
        assert len(snapshots) <= MOST_SNAPSHOTS, f"{node} keeps {snapshots}"


def judge_logs(log: Log, happened: Container[str]) -> None:
    """No line tells of something that should never be. A twin may take a member's place."""
    signs = SIGNS[:1] if "twin" in happened else SIGNS
    for line in log.lines:
        is_wrong = any(sign in line.text for sign in signs)
        assert not is_wrong, f"{line.machine} logs: {line.text}"
