"""Check that a healthy majority answers each request within a few round trips and fsyncs.

Timers repair most lost wake-ups and dropped messages, so such a bug shows only as a slow reply, or
as a needless error.
"""

import asyncio
from collections.abc import Sequence
from contextlib import closing

from impl.client.connection import Connection
from impl.client.failover import NOT_DONE
from impl.testing.linearizability.requests import Error, Words, parsed
from impl.testing.simulator import disk, network
from impl.testing.simulator.network import NetworkLoop
from impl.testing.simulator.nodes import ServerNode
from impl.testing.workloads.client import REPLY_S

ROUND_TRIPS, FSYNCS = 5, 3
"""A client connects and asks, a follower forwards, and the leader replicates after another entry.
"""
BATCHING_S = 0.011
PAUSES_S = 0, 0.1, 0.3, 0.6, 1, 2, 4, 8, 12
"""The pause before each attempt, while hung connections and other remains of faults time out."""
FAILURES = {*NOT_DONE, "UNKNOWN", "OOM"}
WRITE, READ = (b"SET", b"probe", b"1"), (b"GET", b"probe")


def limit_s(loop: NetworkLoop) -> float:
    """Return how long a request may take in a cluster without faults."""
    round_trip_s = 2 * network.LATENCY_S[1] + max(loop.distance_s.values(), default=0)
    return ROUND_TRIPS * round_trip_s + FSYNCS * disk.LATENCY_S[1] + BATCHING_S


async def probe(node: ServerNode, commands: Sequence[Words], within_s: float) -> str:
    """Send commands one by one; describe the first that fails or is late, or return ""."""
    loop, began, request = node.machine.loop, node.machine.loop.now, f"a connection to {node}"
    try:
        async with asyncio.timeout(REPLY_S) as timeout:
            with closing(await Connection.open(f"127.0.0.1:{node.clients}")) as connection:
                for words in commands:
                    timeout.reschedule(began + REPLY_S)
                    request = f"{words[0].decode()} at {node}"
                    if isinstance(reply := parsed(*await connection.ask_all([words])), Error):
                        assert reply.code in FAILURES, f"a valid command was refused: {reply}"
                        return f"{request} gives {reply}"
                    if (took_s := loop.now - began) > within_s:
                        return f"{request} takes {took_s:.3f} s, more than {within_s:.3f} s"
                    began = loop.now
    except OSError:
        return f"{request} gets no reply"
    return ""


async def check_prompt(loop: NetworkLoop, nodes: Sequence[ServerNode]) -> None:
    """Check that a healed cluster becomes prompt: for one client, and for one at every node."""
    for pause_s in PAUSES_S:
        await asyncio.sleep(pause_s)
        if not (problem := await _first_problem(nodes, limit_s(loop))):
            return
    raise AssertionError(f"a healthy cluster is not prompt: {problem}")


async def _first_problem(nodes: Sequence[ServerNode], within_s: float) -> str:
    for node in nodes:
        if problem := await probe(node, [WRITE, WRITE, READ], within_s):
            return problem
    together = [probe(node, [WRITE, READ], len(nodes) * within_s) for node in nodes]
    return max(await asyncio.gather(*together))
