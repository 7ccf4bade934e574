"""Decide when the faults of an example begin and end. Clients work during each of them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from impl.testing.example.situations import Situation, Situations
from impl.testing.example.timeline import Timeline
from impl.testing.faults.catalog import FAULTS, Nemesis
from impl.testing.simulator.background import Background, until
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node, ServerNode
from impl.testing.workloads.traffic import Traffic

LAST_CHANCE_S = 0.7
FIRST_DOUBLE_VARIANT = 5
ELECTION_S = 1.0
"""How long to wait for a leader, which other faults may prevent."""
REACTION_S = 0, 0.003, 0.006
"""The delays after a moment: before the write that it causes, during it, and just after it."""
RECOVERY_MOMENTS = [
    *(Situation.VOTE, Situation.ELECTION, Situation.TRUNCATION, Situation.WRITE_FAILED),
    *(Situation.SECOND_PIECE, Situation.INSTALLATION),
    *(Situation.RESTART_FROM_SNAPSHOT, Situation.EMPTY_START),
]
"""The moments in which a cluster recovers from a fault."""
MOMENTS = [
    *RECOVERY_MOMENTS,
    *(Situation.APPEND, Situation.COMMIT, Situation.COMPACTION),
    *(Situation.JOINT_CONFIGURATION, Situation.READ_WAITED),
]
SUDDEN_FAULTS = [
    *("power_loss", "crash", "blackout", "restart", "pause", "full_disk", "hung_disk", "bad_disk"),
    *("partition", "reset_connections", "slow_link"),
]
"""The faults that can take effect at a given moment."""


class Injector:
    """Starts faults, which end after a given time or when the background work is finished."""

    def __init__(
        self,
        cluster: Operator,
        background: Background,
        traffic: Traffic,
        situations: Situations,
        timeline: Timeline,
    ) -> None:
        self.nemesis = Nemesis(cluster)
        self._cluster, self._background, self._traffic = cluster, background, traffic
        self._situations, self._timeline = situations, timeline
        self.is_healthy = True
        """Whether no fault was injected since the start, or since the cluster last recovered."""
        self.is_suspended = False
        """Whether faults are skipped, because no cluster is expected to survive them now."""
        self.disturbances: set[str] = set()
        """The kinds of fault and procedure that there have been."""
        self.wrong_clocks: set[Node] = set()
        self._waiting: list[tuple[str, str, float, int]] = []
        """The arguments of ``inject_at`` whose moment has not come."""
        situations.listeners.append(self._on_situation)

    async def inject(self, name: str, node: Node, lasts_s: float, variant: int) -> None:
        """Keep a fault active for a time. It begins while the first requests are in flight.

        Some variants are followed by a second fault, in the middle of the recovery.
        """
        if variant >= FIRST_DOUBLE_VARIANT:
            choose = self._cluster.loop.random.choice
            self.inject_at(choose(RECOVERY_MOMENTS), choose(SUDDEN_FAULTS), 0.3, variant)
        self._traffic.keep_busy(0.1)
        await asyncio.sleep(0.001 * variant)
        await self._keep_active(name, node, lasts_s, variant)

    async def depose_leader(self, name: str, variant: int) -> None:
        """Keep a fault active at the leader until another is elected. Clients write there in vain.

        The node returns before a snapshot can hide that its log conflicts with its successor's.
        """
        loop = self._cluster.loop
        if not await until(loop, self._leaders, ELECTION_S):
            return
        leader = max(self._leaders(), key=lambda node: node.raft.server.current_term)
        self._background.start(self._traffic.write_in_a_row(leader, 3 + variant))
        await asyncio.sleep(0.002 * variant)
        if not self._can_inject(name, leader):
            return
        async with self._active(name, leader, variant):
            await until(loop, lambda: self._leaders() not in ([], [leader]), ELECTION_S)
            await asyncio.sleep(REACTION_S[variant % len(REACTION_S)])

    def _leaders(self) -> list[ServerNode]:
        return [node for node in self._cluster.nodes if node.leads]

    def inject_at(self, moment: str, name: str, lasts_s: float, variant: int) -> None:
        """Inject a fault into the next node that gets into a situation, however late that is."""
        self._waiting.append((Situation(moment), name, lasts_s, variant))

    async def end_all(self) -> None:
        """End all faults. Those that wait for a moment get a last chance as the others end."""
        if self._waiting and self.nemesis.busy:
            await self._background.finish()
            await asyncio.sleep(LAST_CHANCE_S)
        self._waiting.clear()
        for node in self._cluster.nodes:
            node.disk.crash = None
        await self._background.finish()

    def _on_situation(self, situation: Situation, node: Node) -> None:
        async def react(name: str, lasts_s: float, variant: int) -> None:
            await asyncio.sleep(REACTION_S[variant % len(REACTION_S)])
            self._timeline.note(f"at {node}: {situation}")
            await self._keep_active(name, node, lasts_s, variant)

        for waiting in self._waiting:
            if waiting[0] == situation and node in self._cluster.nodes:
                self._waiting.remove(waiting)
                self._background.start(react(*waiting[1:]))
                return

    def crash_in_disk_job(
        self, name: str, node: Node, path: str, count: int, lasts_s: float
    ) -> None:
        """End a process at its ``count``-th file operation, from the next one on ``path``."""
        remaining = count

        def crashes_now(operand: str) -> bool:
            nonlocal remaining
            if remaining < count or path in operand:
                remaining -= 1
            if remaining > 0 or not self._can_inject(name, node):
                return False
            node.disk.crash = None
            self._situations.reach(Situation.CRASH_IN_DISK_JOB)
            self._timeline.note(f"{node} stops before an operation on {operand.split('/')[-1]}")
            self._background.start(self._keep_active(name, node, lasts_s, count))
            return True

        node.disk.crash = crashes_now

    def _can_inject(self, name: str, node: Node) -> bool:
        return not self.is_suspended and node in self.nemesis.idle(FAULTS[name].part)

    async def _keep_active(self, name: str, node: Node, lasts_s: float, variant: int) -> None:
        if not self._can_inject(name, node):
            self._timeline.note(f"skipped: {name} of {node}")
            return
        if isinstance(node, ServerNode):
            self._background.start(self._traffic.burst(node))
        async with self._active(name, node, variant):
            await self._background.sleep(lasts_s)

    @asynccontextmanager
    async def _active(self, name: str, node: Node, variant: int) -> AsyncIterator[None]:
        self.record(name, node)
        with self._traffic.busy():
            async with self.nemesis.inject(name, node, Random(variant)) as description:
                self._timeline.note(description)
                yield
        self._timeline.note(f"ends: {description}")

    def record(self, name: str, node: Node) -> None:
        """Remember that a node has had a fault."""
        self.is_healthy = False
        self.disturbances.add(name)
        if name.startswith("clock"):
            self.wrong_clocks.add(node)
        if name == "restart":
            self._situations.reach(Situation.GRACEFUL_STOP)
