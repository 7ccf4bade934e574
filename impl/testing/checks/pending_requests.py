"""Check that no request waits for a dead leader once there is a new one.

A request that was pending during the election may fail, but it must end about as soon as a fresh
one succeeds. So the check needs no bound on the election, or on the speed of the cluster.
"""

import asyncio
from collections.abc import Sequence
from contextlib import closing, suppress
from math import inf

from impl.client import Client
from impl.errors import Unavailable
from impl.testing.checks.promptness import READ, WRITE, probe
from impl.testing.simulator.nodes import ServerNode

SCRIPT = b"EVAL", b"return redis.call('SET', KEYS[1], 1)", b"1", b"probe"
NOTICE_S = 0.3
"""How long a client may take to learn of the new leader, and to connect to it."""


class PendingRequests:
    """Requests of each kind, which begin just after the leader has died."""

    def __init__(self, leader: ServerNode, others: Sequence[ServerNode]) -> None:
        self._others = others
        self._tasks: dict[str, asyncio.Task[object]] = {
            f"{words[0].decode()} at {node}": asyncio.create_task(probe(node, [words], inf))
            for node in others
            for words in (WRITE, READ, SCRIPT)
        }
        self._tasks["a read of impl.client"] = asyncio.create_task(_read([leader, *others]))

    async def check_ended(self, fault: str) -> None:
        """Check that they end now. Call this when the other nodes have served fresh requests."""
        patience_s = max(node.raft.timing.election_timeout_s[0] for node in self._others)
        await asyncio.wait(self._tasks.values(), timeout=max(patience_s, NOTICE_S))
        for request, task in self._tasks.items():
            assert task.done(), f"a request waits for a dead leader: {fault}, and {request} hangs"
            task.result()


async def _read(nodes: Sequence[ServerNode]) -> None:
    addresses = [f"127.0.0.1:{node.clients}" for node in nodes]
    with closing(Client(addresses)) as client, suppress(Unavailable):
        await client.get("probe")
