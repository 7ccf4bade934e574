"""The system that the state machine drives: a cluster with its clients, faults and monitors."""

from __future__ import annotations

import asyncio
import textwrap
from collections.abc import Awaitable, Sequence
from contextlib import ExitStack, closing
from random import Random
from typing import Literal, TypeVar

from impl.testing.checks import fault_reports, promptness, recovery
from impl.testing.checks.properties import Monitor
from impl.testing.example import small_limits
from impl.testing.example.deployment import Deployment, Installer
from impl.testing.example.situations import Situations
from impl.testing.example.timeline import Timeline
from impl.testing.faults.catalog import cut_power
from impl.testing.faults.injection import Injector
from impl.testing.monitors.committed_log import CommittedLog
from impl.testing.monitors.deadlines import watch_deadlines
from impl.testing.monitors.detection import Detector
from impl.testing.monitors.disk_use import DiskUse
from impl.testing.monitors.durability import DiskModel
from impl.testing.monitors.messages import MessageMonitor
from impl.testing.monitors.reads import ReadMonitor
from impl.testing.simulator.background import Background, Work, until
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node, ServerNode
from impl.testing.simulator.simulation import simulate
from impl.testing.workloads.clients import History
from impl.testing.workloads.traffic import Traffic
from spec.log import last_index
from spec.properties.base import Step
from spec.recovery.identity import ClusterId, is_incarnation

T = TypeVar("T")
NodeSelector = int | Literal["leader"]
"""The leader, or the position of a node counted from 1, modulo the number of nodes."""

HEARTBEAT = "100ms"
"""Idle heartbeats are much of the cost of an example."""
SCRIPT_S = 0, 0.001, 0.004, 0.03
"""While a leader runs a script, its log, its role and its queue may change."""
DISTANCE_S = 0.02
"""The extra latency of a distant node's links, by which it lags behind the others."""


class System:
    """A simulated cluster. The seed decides its limits, its clients, and all latencies.

    Methods with a ``wait`` start their work in the background, and let that much time pass.
    """

    def __init__(self, size: int, seed: int) -> None:
        self._stack = ExitStack()
        self._simulation = self._stack.enter_context(simulate(seed))
        self.seed = seed
        self._random = random = Random(seed)
        self.loop = self._simulation.loop
        self.timeline = Timeline(self.loop)
        self.note = self.timeline.note
        self.situations = Situations()
        self.situations.listeners.append(self.timeline.note_situation)

        self.drawn_limits = small_limits.draw(random)
        self.limits = small_limits.server_limits(self.drawn_limits)
        settings = {"heartbeat": HEARTBEAT, "request_timeout": random.choice(["1s", "2s"])}
        self.operator = Operator(self.loop, self._simulation.disks, size, **settings)
        self._draw_network()
        self.deployment = Deployment.draw(Random(f"deployment {seed}"))
        self.installer = Installer(self.deployment, self._simulation, self.operator)

        self.history = History(self.timeline.now)
        self.traffic = Traffic(self.operator, self.history, self.situations, random)
        self._background = Background(self.loop)
        self.injector = Injector(
            self.operator, self._background, self.traffic, self.situations, self.timeline
        )

        self._properties = Monitor(self.loop)
        self._monitors: dict[Node, tuple[DiskModel, ReadMonitor]] = {}
        self._disk_use: dict[Node, DiskUse] = {}
        MessageMonitor(self.operator)
        self.committed_log = CommittedLog(self.operator, self.limits.store)
        Detector(self.operator, self.situations)
        self.operator.for_each_node(self._set_up)
        self.operator.observe(self._on_step)
        self._cluster_id: ClusterId | None = None
        self._is_time_reliable = True
        self._has_checked_reports = False
        self.has_taken_slow_step = False
        self.may_report_data_loss = False
        """Whether a copy of a directory may have run."""

    def _draw_network(self) -> None:
        self.loop.split_share = self._random.choice([0, 0.05])
        if self._random.random() < 0.4:
            distant = self._random.choice(self.operator.nodes)
            self.note(f"messages to {distant} take {DISTANCE_S} s longer")
            for other in self.operator.others(distant):
                self.loop.distance_s[str(other), str(distant)] = DISTANCE_S

    def _set_up(self, node: ServerNode) -> None:
        node.limits = self.limits
        node.script_s = Random(f"scripts {self.seed} {node}").choice(SCRIPT_S)
        node.on_start.append(watch_deadlines)
        disk = DiskModel(self._simulation, node, self.situations)
        self._monitors[node] = disk, ReadMonitor(self.loop, node)
        self._disk_use[node] = DiskUse(node, self.limits.wal_bytes)

    def _on_step(self, node: Node, step: Step) -> None:
        self._properties.observe(node, step)
        for monitor in self._monitors[node]:
            monitor.on_step(step)

    # --- Running --------------------------------------------------------------------------------

    def run(self, work: Awaitable[T]) -> T:
        """Advance time until ``work`` is done, and return its result."""
        return self._simulation.run(work)

    def spawn(self, work: Work, wait: float = 0) -> None:
        """Start work that ``heal`` waits for. If it raises, the current step fails."""
        self._background.start(work)
        self.run(asyncio.sleep(wait))

    def keep_busy(self, seconds: float, wait: float) -> None:
        """Run the steady load of clients for a time."""
        self.traffic.keep_busy(seconds)
        self.run(asyncio.sleep(wait))

    def request(self, selector: NodeSelector | None, name: str, key: str, wait: float) -> None:
        """Send one operation of ``clients.command`` to a node, or through ``impl.client``."""
        node = None if selector is None else self.node(selector)
        self.spawn(self.traffic.request(node, name.encode(), key.encode()), wait)

    def inject(
        self, name: str, selector: NodeSelector, lasts_s: float, variant: int, wait: float
    ) -> None:
        """Start a fault that ends after ``lasts_s`` or at the next ``heal``."""
        self.spawn(self.injector.inject(name, self.node(selector), lasts_s, variant), wait)

    def operate(self, procedure: Work, wait: float) -> None:
        """Run an operator's procedure, such as a membership change, after the earlier ones."""

        async def in_turn() -> None:
            with closing(procedure):
                async with self.operator.maintenance:
                    self.traffic.keep_busy(0.5)
                    await procedure

        self.injector.disturbances.add("procedure")
        self.spawn(in_turn(), wait)

    def begin_slow_step(self) -> None:
        """Heal before a long procedure that no fault may disturb."""
        self.has_taken_slow_step = True
        self.run(self.heal())

    def run_alone(self, procedure: Work) -> None:
        """Heal, and run a procedure to its end with no fault beside it."""
        with closing(procedure):
            self.begin_slow_step()
            self.injector.disturbances.add("procedure")
            self.run(procedure)

    def close(self, failure: BaseException | None) -> None:
        """End the example. Run the final checks unless it has failed, and explain any failure."""
        with self._stack:
            try:
                if failure is None:
                    self.run(self._finish())
            except Exception as error:
                failure = error
                raise
            finally:
                if failure is not None:
                    self._explain(failure)

    def _explain(self, failure: BaseException) -> None:
        self.note("failure")
        if type(failure) is AssertionError:
            failure.args = (self._properties.with_node_names(str(failure)),)
        limits = ", ".join(f"{path}={value}" for path, value in self.drawn_limits.items())
        for text in f"Deployment: {self.deployment}", f"Limits: {limits}":
            failure.add_note("\n" + textwrap.fill(text, 100, subsequent_indent="  "))
        failure.add_note(self.timeline.report(self.operator.nodes))

    # --- The nodes ------------------------------------------------------------------------------

    def node(self, selector: NodeSelector) -> ServerNode:
        """Return the leader or the n-th node, as ``selector`` says; it may be down."""
        nodes = self.operator.nodes
        if selector == "leader":
            return max(nodes, key=lambda node: node.raft.server.current_term if node.leads else 0)
        return nodes[(selector - 1) % len(nodes)]

    def voters(self) -> list[ServerNode]:
        """Return the nodes that the operator considers voters."""
        return [node for node in self.operator.nodes if node not in self.operator.joining]

    def stop_removed(self) -> None:
        """Kill the nodes that run although they were removed."""
        for node in self.operator.removed:
            node.kill()

    def expect_new_cluster(self, index: int, chunks: Sequence[bytes]) -> None:
        """Accept that the nodes will form another cluster, from a snapshot up to ``index``."""
        self._cluster_id = None
        self.committed_log.begin(index, chunks)
        self.injector.disturbances.add("procedure")

    # --- Liveness -------------------------------------------------------------------------------

    async def heal(self) -> None:
        """End all faults, let all work finish, and check that the cluster has recovered."""
        self.note("all faults end")
        await self.injector.end_all()
        await self.traffic.finish()
        await self._check_recovered()
        self.injector.is_healthy = True

    async def settle(self) -> None:
        """Heal, and wait until the last effects of all faults have passed."""
        await self.heal()
        await recovery.check_quiet(self.loop, self.voters())

    async def _finish(self) -> None:
        """Heal, and check that the disks have all that was acknowledged, and little else."""
        await self.heal()
        await promptness.check_prompt(self.loop, self.voters())
        await recovery.check_compacted(self.loop, self.voters(), self.limits.node.compaction)
        await recovery.check_metadata_stored(self.loop, self.voters())
        await recovery.check_listed_peers(self.loop, self.voters())
        self.note("all nodes lose power")
        for node in self.operator.nodes:
            self.injector.record("blackout", node)
            cut_power(node, self._random)
            self._disk_use[node].check_journal()
            node.start()
        await self._check_recovered()

    async def _check_recovered(self) -> None:
        nodes = self.operator.nodes
        await asyncio.gather(*map(self._check_serves, self.voters()))
        self.stop_removed()
        await self.traffic.check(self._random.choice(self.voters()))
        self.history.check()
        await recovery.agree(self.loop, nodes)
        for node in nodes:
            self.committed_log.check(node, node.server.machine, node.raft.applied_index)
        await recovery.check_queues(self.loop, self.voters())
        await recovery.check_descriptors(self.loop, nodes)
        await recovery.check_closed_connections(self.loop)
        recovery.check_logs(self.loop.log, allow_data_loss=self.may_report_data_loss)
        self.check_properties()
        self.check_cluster_id()
        self.check_locks()

    async def _check_serves(self, node: ServerNode) -> None:
        """Check that a node accepts a write, answers a read, and is ready."""
        await self.traffic.insist(node, b"SET", b"healed")
        await self.traffic.insist(node, b"GET", b"healed")
        is_ready = await until(self.loop, lambda: self.is_ready(node), recovery.RECOVERY_S)
        assert is_ready, f"a node is not ready after healing: {node}"

    @property
    def may_check_reports(self) -> bool:
        """Whether to test that a lasting fault is reported; it is slow, so once per example."""
        is_plain = len(self.operator.nodes) >= 3 and not self.operator.joining
        return is_plain and not (self.injector.wrong_clocks or self._has_checked_reports)

    async def check_reported(self, name: str, selector: NodeSelector) -> None:
        """Check that a single lasting fault of a healed cluster is reported."""
        if self.may_check_reports:  # a procedure may have changed the members meanwhile
            node, self._has_checked_reports = self.node(selector), True
            self.may_report_data_loss = True
            self.note(f"lasting fault: {name} of {node}")
            self.injector.record(name, node)
            await fault_reports.check_reported(self.operator, name, node)

    # --- Safety ---------------------------------------------------------------------------------

    def check_properties(self) -> None:
        """Check the invariants of ``spec``."""
        self._properties.check()
        self.loop.raise_errors()

    def check_cluster_id(self) -> None:
        """Check that every node with entries has the first cluster ID that was seen."""
        for node in self.operator.nodes:
            if node.task and last_index(node.raft.server.log):
                own = node.process.admission.identity.cluster
                self._cluster_id = self._cluster_id or own
                assert own == self._cluster_id, f"a member is in a second cluster: {node}"

    def check_readiness(self) -> None:
        """Check that no running node reports itself ready before it is a voter."""
        for node in self.operator.nodes:
            if node.task and not self._is_voter(node):
                self.is_ready(node)

    def is_ready(self, node: ServerNode) -> bool:
        """Return whether ``/readyz`` answers 200, and check that it does so only for a voter."""
        if not node.is_ready:
            return False
        assert self._is_voter(node), f"/readyz answers 200 before the node is a voter: {node}"
        return True

    def _is_voter(self, node: ServerNode) -> bool:
        server_id = node.raft.server.server_id
        return not is_incarnation(server_id) or server_id in self._properties.voters

    def check_locks(self) -> None:
        """Check that the clients' lock lasted for its TTL, if wrong clocks were a minority."""
        disturbances = self.injector.disturbances
        self._is_time_reliable &= 2 * len(self.injector.wrong_clocks) < len(self.voters())
        if "clock_drift" in disturbances:  # only a majority of running nodes outvotes it
            self._is_time_reliable &= disturbances == {"clock_drift"}
        if self._is_time_reliable:
            self.traffic.lock.check()
