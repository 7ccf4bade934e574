"""The system that the state machine drives: a cluster with clients, an operator and a nemesis."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import ExitStack, closing, suppress
from functools import partial
from random import Random
from typing import Any, Literal, TypeVar

from impl.membership.admission import BOOTSTRAP_WAIT_S
from impl.testing import clients, fault_report_checks, final_checks
from impl.testing.clients import LibraryClient, NotExecuted, PlainClient, UnknownOutcome
from impl.testing.clusters import PROCEDURE_S, Operator
from impl.testing.faults import FAULTS, Nemesis
from impl.testing.nodes import ServerNode
from impl.testing.properties import Monitor
from impl.testing.simulation import simulate
from impl.testing.workloads.cache import Cache
from impl.testing.workloads.lock import Lock
from impl.testing.workloads.pipeline import Pipeline
from spec.identity import ClusterId, is_incarnation
from spec.log import last_index

T = TypeVar("T")
NodeSelector = int | Literal["leader"]
"""The leader, or the position of a node counted from 1, modulo the number of nodes."""
Work = Coroutine[Any, Any, object]

SETTINGS = {"heartbeat": "100ms", "snapshot_entries": "12"}
"""Idle heartbeats are most of the cost of an example, and snapshots should be frequent."""
MAX_NODES = 5


class System:
    """A simulated cluster with its clients, faults and operator, which the stateful tests drive.

    Methods with a ``wait`` start their work in the background, and let that much time pass.
    """

    def __init__(self, size: int, seed: int) -> None:
        self._stack = ExitStack()
        simulation = self._stack.enter_context(simulate(seed))
        self._simulation, self.loop, self._began = simulation, simulation.loop, simulation.loop.now
        self.operator = Operator(self.loop, simulation.disks, size, **SETTINGS)
        self.nemesis = Nemesis(self.operator)
        self.history = clients.History(self._now)
        self.timeline: list[str] = []
        """What the faults and the operator have done, for the reader of a failure."""
        self.is_healthy = True
        """Whether no fault was injected since the start or the last ``heal``."""
        self._random = Random(seed)
        self._monitor = Monitor(self.loop)
        self.operator.observe(self._monitor.observe)
        self._tasks: list[asyncio.Task[None]] = []
        self._healing = asyncio.Event()
        self._is_protected = False
        """Whether faults are suspended, because they could legitimately cause a second cluster."""
        self._cluster_id: ClusterId | None = None
        self._last_read: dict[bytes, bytes | None] = {}
        self._pipelines: list[tuple[ServerNode, Pipeline]] = []
        self._caches: dict[ServerNode, Cache] = {}
        self._lock = Lock()
        self._busy_until = 0.0
        self._wrong_clocks: set[ServerNode] = set()
        self._disturbances: set[str] = set()
        self._is_time_reliable = True
        self._has_checked_reports = False

    # --- Running --------------------------------------------------------------------------------

    def run(self, work: Awaitable[T]) -> T:
        """Advance time until ``work`` is done, and return its result."""
        return self._simulation.run(work)

    def spawn(self, work: Work, wait: float = 0) -> None:
        """Start work that ``heal`` waits for. If it raises, the current step fails."""

        async def guarded() -> None:
            try:
                await work
            except AssertionError as error:
                self.loop.errors.append(str(error))
            except Exception as error:
                self.loop.errors.append(f"{error!r}\n{traceback.format_exc()}")

        self._tasks.append(self.loop.create_task(guarded()))
        self.run(asyncio.sleep(wait))

    def close(self, failure: BaseException | None) -> None:
        """End the simulation. Heal first unless the test failed; add the timeline to a failure."""
        with self._stack:
            try:
                if failure is None:
                    self.run(self.heal())
            except Exception as error:
                failure = error
                raise
            finally:
                if failure is not None:
                    failure.add_note(
                        "\n".join(["\nTimeline:", *self.timeline, self._at("failure")])
                    )

    def node(self, selector: NodeSelector) -> ServerNode:
        """Return the leader or the n-th node, as ``selector`` says; it may be down."""
        nodes = self.operator.nodes
        return (
            self.operator.by_role()[0]
            if selector == "leader"
            else nodes[(selector - 1) % len(nodes)]
        )

    def _voters(self) -> list[ServerNode]:
        return [node for node in self.operator.nodes if node not in self.operator.joining]

    def _now(self) -> float:
        return self.loop.now - self._began

    def _at(self, text: str) -> str:
        return f"{self._now():8.3f} s  {text}"

    def note(self, text: str) -> None:
        """Add a line to the timeline of faults and operator actions that a failure prints."""
        self.timeline.append(self._at(text))

    async def _until(self, holds: Callable[[], object], within_s: float) -> bool:
        """Poll, often at first, and return whether the condition has become true in time."""
        began = self.loop.now
        while not holds():
            if self.loop.errors or self.loop.now > began + within_s:
                return False
            await asyncio.sleep(max(0.004, (self.loop.now - began) / 30))
        return True

    # --- Clients --------------------------------------------------------------------------------

    def request(self, selector: NodeSelector | None, name: str, key: str, wait: float) -> None:
        """Send one operation of ``clients.command`` to a node, or through ``impl.client``."""
        self.spawn(
            self._request(None if selector is None else self.node(selector), name, key), wait
        )

    async def _request(self, node: ServerNode | None, name: str, key: str) -> bool:
        """Record one operation, and return whether it got a result."""
        last = self._last_read.get(key.encode())
        words = clients.command(name.encode(), key.encode(), self.history.value(), last)
        client = self._client(node) if node else LibraryClient(self.operator.ports)
        with closing(client), suppress(NotExecuted, UnknownOutcome):
            result = await self.history.add(words, client.ask, str(node or "any node"))
            if name == "GET":
                self._last_read[key.encode()] = result if isinstance(result, bytes) else None
            return True
        return False

    def _client(self, node: ServerNode) -> PlainClient:
        return PlainClient([node.clients], self._random)

    def keep_busy(self, seconds: float, wait: float) -> None:
        """Run one client with random commands at each node, unless they still run."""
        if self.loop.now > self._busy_until:
            self._busy_until, ended = self.loop.now + seconds, asyncio.Event()
            self.loop.call_later(seconds, ended.set)
            for client in map(self._client, self.operator.nodes):
                self.spawn(clients.use(client, self.history, b"", self._random, ended, 0.2))
        self.run(asyncio.sleep(wait))

    def pipeline(self, selector: NodeSelector, count: int, wait: float) -> None:
        """Send more writes on the pipelined connection to a node, or on a new one."""
        node = self.node(selector)
        pipeline = next((p for at, p in self._pipelines if at is node and p.is_open), None)
        if pipeline is None:
            pipeline = Pipeline(node.clients, b"pipeline" + self.history.value())
            self._pipelines.append((node, pipeline))
        self.spawn(pipeline.send(count), wait)

    def lock(self, selector: NodeSelector, ttl_s: float, wait: float) -> None:
        """Try to take the lock at a node."""
        self.spawn(self._lock.acquire(self._client(self.node(selector)), ttl_s), wait)

    def cache(self, selector: NodeSelector, key: str, wait: float) -> None:
        """Read a key into the cache of the client that is connected to a node."""
        node = self.node(selector)
        cache = self._caches.setdefault(node, Cache(node.clients))
        self.spawn(cache.read(key.encode(), between_writes=self._random.random() < 0.5), wait)

    # --- Faults ---------------------------------------------------------------------------------

    def inject(
        self, name: str, selector: NodeSelector, lasts_s: float, variant: int, wait: float
    ) -> None:
        """Start a fault that ends after ``lasts_s`` or at the next ``heal``."""
        self.spawn(self._inject(name, self.node(selector), lasts_s, Random(variant)), wait)

    async def _inject(self, name: str, node: ServerNode, lasts_s: float, random: Random) -> None:
        if self._is_protected or node not in self.nemesis.idle(FAULTS[name].part):
            return
        self._note_fault(name, node)
        async with self.nemesis.inject(name, node, random) as description:
            self.note(description)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._healing.wait(), lasts_s)
        self.note(f"ends: {description}")

    def _note_fault(self, name: str, node: ServerNode) -> None:
        self.is_healthy = False
        if name.startswith("clock"):
            self._wrong_clocks.add(node)
        self._disturbances.add(name)

    # --- The operator ---------------------------------------------------------------------------

    def operate(self, procedure: Work, wait: float) -> None:
        """Run an operator's procedure, such as a membership change, after the earlier ones."""

        async def in_turn() -> None:
            with closing(procedure):
                async with self.operator.maintenance:
                    await procedure

        self._disturbances.add("procedure")
        self.spawn(in_turn(), wait)

    async def grow(self, as_learner: bool) -> None:
        """Promote the learner if there is one; otherwise add a node if there is room."""
        if self.operator.joining:
            (learner,) = self.operator.joining
            await self.operator.promote(learner)
            self.note(f"{learner} was promoted")
        elif len(self.operator.nodes) < MAX_NODES:
            new = await self.operator.add(as_learner=as_learner)
            self.note(f"{new} was added as a {'learner' if as_learner else 'voter'}")

    async def remove(self, selector: NodeSelector, replace: bool) -> None:
        """Remove or replace a voter."""
        node = self.node(selector)
        if node in self._voters() and len(self._voters()) > 1:
            await (self.operator.replace if replace else self.operator.remove)(node)
            self.note(f"{node} was removed; the voters are {', '.join(map(str, self._voters()))}")

    async def transfer(self, selector: NodeSelector) -> None:
        """Ask for a leadership transfer."""
        self.note(f"{self.node(selector)} is asked to lead")
        await self.operator.transfer(self.node(selector))

    async def replace_disk(self, selector: NodeSelector, downtime_s: float) -> None:
        """Wipe a node once all voters are ready, and wait until it is ready again."""
        node, voters = self.node(selector), self._voters()
        if voters == [node]:
            return
        self._stop_removed()  # an empty node would join a cluster that they have formed
        if not await self._until(lambda: all(map(self._is_ready, voters)), 3):
            return
        if node.task is None or (node, "process") in self.nemesis.busy:
            return
        # A node whose --members names only itself bootstraps if no peer reaches it in time.
        is_sole_founder = "," not in node.flags["members"]
        self._is_protected = is_sole_founder and self.is_healthy
        node.flags["bootstrap"] = str(self.is_healthy or not is_sole_founder).lower()
        node.kill()
        node.wipe()
        await asyncio.sleep(downtime_s)
        self.note(f"{node} restarts with an empty disk")
        node.start()
        if node in voters:
            is_ready = await self._until(lambda: self._is_ready(node), PROCEDURE_S)
            assert is_ready, f"a node with a new disk does not become ready: {node}"
            self.note(f"{node} is ready")
        self._is_protected = False

    async def restart_removed(self, empty: bool) -> None:
        """Start the removed nodes, on ports that no client knows."""
        self._stop_removed()
        for node in self.operator.removed:
            self.note(f"the removed {node} restarts {'empty' if empty else 'with its data'}")
            node.flags["listen_clients"] = f"127.0.0.1:{5000 + node.member}"
            if empty:
                node.wipe()
            node.start()
        await asyncio.sleep(BOOTSTRAP_WAIT_S + 1 if empty else 1)  # until they have campaigned

    def _stop_removed(self) -> None:
        for node in self.operator.removed:
            node.kill()

    # --- Liveness -------------------------------------------------------------------------------

    async def heal(self) -> None:
        """End all faults, let all work finish, and check that the cluster has recovered."""
        self.note("all faults end")
        self._healing.set()
        while self._tasks:
            await self._tasks.pop()
            self.loop.raise_errors()
        self._healing.clear()
        nodes = self.operator.nodes
        for node in self._voters():
            await self._check_serves(node)
        self._stop_removed()
        await final_checks.agree(self.loop, nodes)
        final_checks.check_replicas(nodes)
        final_checks.check_logs(self.loop.log, allow_data_loss=self._has_checked_reports)
        await self._check_clients(self._voters()[0])
        self.check_properties()
        self.check_cluster_id()
        self.check_locks()
        self.history.check()
        self.is_healthy = True

    async def _check_serves(self, node: ServerNode) -> None:
        """Check that a node accepts a write, answers a read of each key, and is ready."""
        deadline = self.loop.now + final_checks.RECOVERY_S
        keys = sorted({op.words[1].decode() for op in self.history.operations} - {"healed"})
        for name, key in (("SET", "healed"), *(("GET", key) for key in keys)):
            while not await self._request(node, name, key):
                assert self.loop.now < deadline, f"a node does not serve after healing: {node}"
                await asyncio.sleep(0.2)
        is_ready = await self._until(lambda: self._is_ready(node), final_checks.RECOVERY_S)
        assert is_ready, f"a node is not ready after healing: {node}, {node.problems()}"

    async def _check_clients(self, node: ServerNode) -> None:
        """Check the clients' pipelined writes and cached keys against the values at a node."""

        async def value(key: bytes) -> bytes | None:
            deadline = self.loop.now + final_checks.RECOVERY_S
            while not isinstance(reply := await node.ask("MGET", key), list):
                assert self.loop.now < deadline, f"a node does not serve after healing: {node}"
                await asyncio.sleep(0.2)
            stored: bytes | None = reply[0]
            return stored

        while self._pipelines:
            _, pipeline = self._pipelines.pop()
            pipeline.close()
            pipeline.check(await value(pipeline.key) or b"")
        for at, cache in self._caches.items():
            values = {key: await value(key) for key in list(cache.values)}
            is_fresh = await self._until(
                partial(cache.agrees_with, values), final_checks.RECOVERY_S
            )
            assert is_fresh, f"a cache is stale: at {at} it has {cache.values}, not {values}"

    @property
    def may_check_reports(self) -> bool:
        """Whether to test that a lasting fault is reported; it is slow, so once per example."""
        is_plain = len(self.operator.nodes) >= 3 and not self.operator.joining
        return is_plain and not (self._wrong_clocks or self._has_checked_reports)

    async def check_reported(self, name: str, selector: NodeSelector) -> None:
        """Heal, and check that a single lasting fault is reported."""
        await self.heal()
        if self.may_check_reports:  # a procedure may have changed the members meanwhile
            node, self._has_checked_reports = self.node(selector), True
            self.note(f"lasting fault: {name} of {node}")
            self._note_fault(name, node)
            await fault_report_checks.check_reported(self.operator, name, node)

    # --- Safety ---------------------------------------------------------------------------------

    def check_properties(self) -> None:
        """Check the invariants of ``spec``."""
        self._monitor.check()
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
                self._is_ready(node)

    def _is_ready(self, node: ServerNode) -> bool:
        if not node.is_ready:
            return False
        assert self._is_voter(node), f"/readyz answers 200 before the node is a voter: {node}"
        return True

    def _is_voter(self, node: ServerNode) -> bool:
        server_id = node.raft.server.server_id
        return not is_incarnation(server_id) or server_id in self._monitor.voters

    def check_locks(self) -> None:
        """Check that the clients' lock lasted for its TTL, if wrong clocks were a minority."""
        self._is_time_reliable &= 2 * len(self._wrong_clocks) < len(self._voters())
        if "clock_drift" in self._disturbances:  # only a majority of running nodes outvotes it
            self._is_time_reliable &= self._disturbances == {"clock_drift"}
        if self._is_time_reliable:
            self._lock.check()
