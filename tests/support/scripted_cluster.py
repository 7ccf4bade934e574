"""A synchronous front end to ``impl.testing``, for scenarios that are timed to the millisecond.

Requests go straight to a server's Raft node. Messages and disk writes take exactly 1 ms, and single
messages can be lost, which TCP does only together with a connection.
"""

import asyncio
from contextlib import ExitStack
from unittest.mock import patch

from impl.client.connection import encode
from impl.consensus.node.limits import Limits
from impl.consensus.node.requests.pending import Done, NotDone
from impl.consensus.node.snapshots.compaction import CompactionLimits
from impl.store.data.limits import StoreLimits
from impl.store.redis.commands.server import KNOWN
from impl.store.redis.session import Session
from impl.store.server.limits import ServerLimits
from impl.testing import Operator, ServerNode, agree, check_replicas, simulate
from impl.testing.monitors.properties import Monitor
from impl.testing.simulator import network
from tests.support.linearizability import NEVER, Operation, broken_keys
from tests.support.pipelining_client import Pipeline

SETTINGS = {
    "election_timeout_min": "150ms",
    "election_timeout_max": "300ms",
    "heartbeat": "40ms",
    "request_timeout": "800ms",
}
TINY_LIMITS = Limits(
    unacknowledged_bytes=200,
    message_bytes=100,
    batch_commands=4,
    batch_bytes=100,
    answer_bytes=100,
    max_applied_per_turn=2,
    compaction=CompactionLimits(
        entries=4,
        bytes=400,
        trailing_entries=2,
        trailing_bytes=100,
        max_bytes=1000,
        piece_bytes=64,
        pause_s=0.05,
        slice_s=0,
        turn_s=0.001,
        lost_after_s=0.01,
    ),
)
"""Each limit is reached repeatedly, so a leak stalls the cluster."""
HOP_S = 0.001

open_cluster = ExitStack()
"""Holds the simulation of the latest cluster, until the next one or the end of the test."""


class ScriptedCluster:
    """A simulated cluster that has elected a leader. Methods take member numbers."""

    def __init__(
        self, size=3, *, seed=0, limits=TINY_LIMITS, store=None, prepare=None, **settings
    ) -> None:
        """``prepare(cluster)`` is called before the servers start."""
        open_cluster.close()
        open_cluster.enter_context(patch.object(network, "LATENCY_S", (HOP_S, HOP_S)))
        self.simulation = open_cluster.enter_context(simulate(seed))
        self.loop = self.simulation.loop
        self.operator = Operator(*self.simulation, size, **SETTINGS | settings)
        server_limits = ServerLimits(node=limits, store=store or StoreLimits())
        self.operator.for_each_node(lambda node: setattr(node, "limits", server_limits))
        self.monitor = Monitor(self.loop)
        self.operator.observe(self.monitor.observe)
        self.lost = set()
        """The directions (source, to) in which messages are dropped."""
        self.delivered = []
        """(source, to, message) for each message that has arrived."""
        self.operations = []
        self._pipelines = []
        self._events = 0
        if prepare is not None:
            prepare(self)
        self.start(*self.members)
        self.simulation.run(agree(self.loop, self.operator.nodes))
        self.run(0.6)  # the members record their addresses

    # --- Nodes ----------------------------------------------------------------------------------

    @property
    def members(self) -> list[int]:
        return [node.member for node in self.operator.nodes]

    @property
    def nodes(self):
        """The running Raft nodes, by member number."""
        return {node.member: node.raft for node in self.operator.nodes if node.task}

    def __getitem__(self, member: int) -> ServerNode:
        return self.operator.nodes[member - 1]

    @property
    def leader(self) -> int | None:
        terms = {member: n.server.current_term for member, n in self.nodes.items() if n.leads}
        return max(terms, key=terms.get, default=None)

    def by_role(self) -> list[int]:
        return [node.member for node in self.operator.by_role()]

    def call(self, member: int, function, *arguments):
        """Call a function in a member's process, and run what it schedules at once."""
        result = self[member].machine.context().run(function, *arguments)
        self.run(1e-9)
        return result

    def start(self, *members: int) -> None:
        stopped = [self[member] for member in members if not self[member].task]
        for node in stopped:
            node.disk.takes_s = HOP_S, HOP_S
            node.start()
        self.run(1e-9)
        for node in stopped:
            self._intercept(node.member, node.process.peers)

    def _intercept(self, to: int, peers) -> None:
        deliver = peers.deliver

        def filtered(source, message) -> None:
            if (source, to) not in self.lost:
                self.delivered.append((source, to, message))
                deliver(source, message)

        peers.deliver = filtered

    def crash(self, *members: int) -> None:
        for member in members:
            self[member].lose_power()

    def transfer(self, to: int) -> None:
        self.call(self.leader, self.nodes[self.leader].transfer_leadership, to)

    # --- Time, the network and disks ------------------------------------------------------------

    def run(self, seconds: float) -> None:
        self.simulation.run(asyncio.sleep(seconds), seconds + 1)

    def until(self, holds, most_ms=10_000) -> int:
        """Let time pass until a condition holds, and return how many milliseconds that took."""

        async def poll() -> int:
            for ms in range(most_ms):
                if holds():
                    return ms
                await asyncio.sleep(0.001)
            raise AssertionError(f"the condition is still false after {most_ms} ms")

        return self.simulation.run(poll())

    def ways(self, member: int, *, out=True, back=True) -> set[tuple[int, int]]:
        """Return the directions from a member to its peers, and back."""
        others = [other for other in self.members if other != member]
        return {(member, o) for o in others if out} | {(o, member) for o in others if back}

    def stall(self, *ways: tuple[int, int]) -> None:
        """Hold back the messages in exactly these directions."""
        self.loop.cut = {(f"n{source}", f"n{to}") for source, to in ways}

    def hang(self, *members: int) -> None:
        """Let exactly these disks hang."""
        for node in self.operator.nodes:
            node.disk.hangs = node.member in members

    def finish_one_write(self) -> None:
        """Let each hung disk complete one write to the journal, and hang again."""
        with ExitStack() as patches:
            for node in self.operator.nodes:

                def write_once(batch, node=node, write=node.process.storage.write) -> None:
                    write(batch)
                    node.disk.hangs = True

                patches.enter_context(patch.object(node.process.storage, "write", write_once))
            self.hang()
            self.until(lambda: all(node.disk.hangs for node in self.operator.nodes))

    # --- Clients --------------------------------------------------------------------------------

    def write(self, at: int, *words: bytes) -> Operation:
        return self._request(at, words, self.nodes[at].write, command(*words))

    def read(self, at: int, *words: bytes) -> Operation:
        return self._request(at, words, self.nodes[at].read, action(*words).query)

    def _request(self, at, words, method, argument) -> Operation:
        self._events += 1
        self.operations.append(operation := Operation(words, self._events))

        def answer(outcome) -> None:
            self._events += 1
            operation.is_void = isinstance(outcome, NotDone)
            if isinstance(outcome, Done):
                (operation.result,), operation.returned = outcome.results, self._events

        self.call(at, method, [argument], answer)
        return operation

    def result(self, operation: Operation):
        """Wait for the result of an operation."""
        self.until(lambda: operation.returned != NEVER, 3000)
        return operation.result

    def connect(self, at: int) -> Pipeline:
        """Return a connection that does not wait for replies. ``check_recovery`` checks it."""
        pipeline = Pipeline(self[at].clients, b"pipeline%d" % len(self._pipelines))
        self._pipelines.append(pipeline)
        self.simulation.run(pipeline.send(0))
        self.run(HOP_S)
        return pipeline

    def send(self, pipeline: Pipeline) -> None:
        """Send one command, and wait until it has reached the server."""
        self.loop.create_task(pipeline.send())
        self.run(1.01 * HOP_S)

    def check_recovery(self) -> None:
        """End all faults, and check that the members serve, agree, and have lost nothing."""
        self.lost.clear()
        self.stall()
        self.hang()
        self.start(*self.members)
        self.run(1.5)
        for member in self.members:
            assert self.result(self.write(member, b"SET", b"z", b"1")) == "OK"
            self.result(self.read(member, b"GET", b"a"))
        assert not broken_keys(self.operations), "an acknowledged write is lost, or a read is stale"
        for pipeline in self._pipelines:
            pipeline.check(self.result(self.read(1, b"GET", pipeline.key)) or b"")
        self.simulation.run(agree(self.loop, self.operator.nodes))
        check_replicas(self.operator.nodes)
        assert not any(node.queued_bytes for node in self.nodes.values())
        self.monitor.check()
        self.loop.raise_errors()


def action(*words: bytes):
    """Return the action that a client session parses from one command."""
    (parsed,) = Session(KNOWN, dict).feed(encode(words))
    return parsed


def command(*words: bytes) -> bytes:
    """Return the bytes in the log for one command."""
    return action(*words).command
