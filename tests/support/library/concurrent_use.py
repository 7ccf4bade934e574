"""The end of an example: all members call, read and take locks at once, while faults occur.

The rules make one call at a time, so that a user's invariants can follow them. Here the calls of
the example are repeated concurrently, and only the promises of the library are checked.

The faults, the points and the weakness are the store's. Its injector is not used, since that drives
Redis clients and an operator.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from random import Random
from typing import Any, cast

from impl.consensus.backup.saved_snapshots import verify
from impl.consensus.sessions import MAX_SESSIONS
from impl.consensus.storage.files import StorageError
from impl.embedding.objects.object_snapshots import split
from impl.embedding.replicated import Replicated
from impl.errors import ClientError, LockLost, OutcomeUnknown, Stopped, TooLarge, Unavailable
from impl.testing.checks.recovery import check_clears, check_quiet
from impl.testing.faults import catalog, weakness
from impl.testing.faults.failing_calls import FailingCalls
from impl.testing.faults.points import Point, Points
from impl.testing.monitors.deadlines import DeadlineMonitor
from impl.testing.monitors.recursion import limit_recursion
from impl.testing.objects.kept_results import KeptResults
from impl.testing.objects.misuse_detection import StrictMachine
from impl.testing.objects.plain_objects import PlainObject
from impl.testing.objects.simulation import ObjectNode, Use
from impl.testing.observation.taps import tap
from impl.testing.observation.timeline import Timeline
from impl.testing.simulator import small_limits
from impl.testing.simulator.background import Background, until
from impl.testing.simulator.clusters import RECOVERY_S, Cluster, agree
from impl.testing.simulator.nodes import Node
from impl.testing.simulator.small_limits import ExampleLimits
from impl.testing.workloads.lock_users import LONG_TTL_S, LockUsers
from tests.support.library import second_use
from tests.support.library.call_history import CallHistory, UserCall

Read = tuple[int, object]
"""The last log index that a read has seen, and its result."""

CUTS = "partition", "partition", "partition", "isolate"
KEEPING_MEMORY = *CUTS, "reset_links", "pause", "hung_disk"
FAULTS = *KEEPING_MEMORY, "crash", "power_loss", "blackout", "restart", "restart", "lost_disk"
WEAKNESSES = "full_disk", "reset_connections", "isolate"
REQUEST_TIMEOUT_S = 3.2
"""The shortest that gives a call two attempts."""
DURATIONS_S = *12 * [0.05], 0.5, 1.5, 4
"""Those of the faults of an example, in any order. The longest outlasts a call."""
EVICTING = 4
"""During the faults, a new session ends all others if its log index is a multiple of this."""
CANCELS_S = *5 * [None], 0.002
LOCK_CANCELS_S = None, 0.002, 0.2, 0.2
SLICES_S = None, 0.002, 0.02
"""A process may treat its object as a large one: each piece is a slice, which takes this long."""
SMALL_OBJECT_BYTES = 2000
FAILING_CALLS = 0.5
"""The share of the examples in which calls of the operating system fail."""
SLOW_WRITE_S = 0.2
PAUSE_S = 0.25
"""The longest time between two faults."""
ONSET_S = 0.01
"""Within this time a fault begins, and each member makes some calls."""


class ConcurrentUse:
    """Uses a cluster whose object equals ``plain``, and leaves them equal."""

    def __init__(
        self,
        cluster: Cluster[ObjectNode[Any]],
        plain: PlainObject,
        calls: Sequence[UserCall],
        results: KeptResults,
    ) -> None:
        self._cluster, self._calls, self._results = cluster, calls, results
        self._random = Random(cluster.loop.random.random())
        self._background = Background(cluster.loop)
        self._nemesis, self._weakness = catalog.Nemesis(cluster), self._random.choice(WEAKNESSES)
        self._history = CallHistory(cluster, plain)
        self._first_index, self._last_index = self._history.last_index + 1, inf
        """The log entries during the faults."""
        self._locks = LockUsers(self._random, lambda: not self._is_busy, cluster.loop.errors.append)
        self._cut_off: tuple[ObjectNode[Any], float] | None = None
        """The member that can reach no other, and since when."""
        self._is_busy = True
        self.faults: list[str] = []
        """What has happened so far."""

    async def run(self) -> None:
        """Raise ``AssertionError`` if the library breaks a promise."""
        cluster = self._cluster
        await self._start()
        last_restart = self._random.randrange(len(DURATIONS_S))  # it clears what is left behind
        for number, seconds in enumerate(self._random.sample(DURATIONS_S, len(DURATIONS_S))):
            await asyncio.sleep(self._random.uniform(0, PAUSE_S))
            await self._fail(seconds, may_restart=number <= last_restart)
        self._is_busy = False
        try:
            await asyncio.wait_for(self._background.finish(), RECOVERY_S)
        except TimeoutError:
            raise AssertionError("a call, a read or a wait for a lock never ends") from None
        await agree(cluster.loop, cluster.nodes)
        await check_quiet(cluster.loop, cluster.nodes)
        self._last_index = max(node.raft.applied_index for node in cluster.nodes)
        await self._use_again()
        await self._stop_amid_calls(self._random.choice(cluster.nodes))
        await cluster.start()
        self._history.check()
        self._results.check()

        def problems() -> list[str]:
            return [text for node in cluster.nodes for text in node.host.status().problems]

        await check_clears(cluster.loop, "a healed cluster reports problems", problems)

    async def _start(self) -> None:
        """Restart the members with a weakness and sessions that end early, and let them work."""
        cluster, repeat = self._cluster, self._repeat
        limits = self._draw_limits()
        for node in cluster.nodes:
            node.kill()
            node.limits = limits
            node.flags["request_timeout"] = f"{REQUEST_TIMEOUT_S}s"
            for prepare in self._limit_sessions, self._slice_finely, _watch_snapshots:
                node.on_start.append(partial(prepare, node))
        DeadlineMonitor(cluster)
        limit_recursion(cluster.loop)
        points = Points(cluster, Timeline(cluster.loop))
        await cluster.start()
        points.listeners.append(self._on_point)
        if self._random.random() < FAILING_CALLS:
            FailingCalls(cluster, lambda: self._is_busy, self.faults.append)
        self.faults.append(f"{self._weakness} keeps interrupting rare operations")
        for node in cluster.nodes:
            repeat(node, partial(self._race_reads, node), 0.6)
            repeat(node, self._try_own_lock, 0.4)
            for name in self._locks.names:
                repeat(node, partial(self._locks.use, name), 0.6)
        repeat(self._random.choice(cluster.nodes), second_use.add_absent_member, 3)

    def _draw_limits(self) -> ExampleLimits | None:
        """Lower some limits, unless the object is so large that its snapshots would crawl."""
        machine = cast(StrictMachine, self._cluster.nodes[0].host._object)
        if sum(map(len, machine.image(machine.state).values())) > SMALL_OBJECT_BYTES:
            return None
        drawn = {
            path: value
            for path, value in small_limits.draw(self._random, self._random).items()
            if not path.startswith(("clients.", "store.", "impl.store."))
        }
        drawn |= {"node.compaction.entries": 8, "node.compaction.turn_s": 0}  # see ``SLICES_S``
        self.faults.append(f"the limits are {drawn}")
        small_limits.lower_constants(self._cluster.loop, drawn)
        return small_limits.limits_with(drawn)

    def _limit_sessions(self, node: ObjectNode[Any], _: object) -> None:
        machine = node.host._object

        def execute(original: Callable[..., object], *args: object) -> object:
            index = machine.entry_index()
            evicts = self._first_index <= index <= self._last_index and index % EVICTING == 0
            machine._sessions._max_sessions = 1 if evicts else MAX_SESSIONS
            return original(*args)

        tap(machine, "_execute", execute)

    def _slice_finely(self, node: ObjectNode[Any], _: object) -> None:
        if (slice_s := self._random.choice(SLICES_S)) is None:
            return

        def read_frozen(original: Callable[[], None]) -> None:
            node.raft.pause_applying(True)
            node.raft.clock.call_later(slice_s if self._is_busy else 0, original)

        node.host._object.slice_bytes = 1
        tap(node.host, "_read_frozen", read_frozen)

    async def _fail(self, lasts_s: float, *, may_restart: bool) -> None:
        cluster, random, nemesis = self._cluster, self._random, self._nemesis
        await until(cluster.loop, lambda: all(node.task for node in cluster.nodes), RECOVERY_S)
        victim = random.choice([*cluster.nodes, cluster.by_role()[0]])
        fault = random.choice(FAULTS if may_restart else KEEPING_MEMORY)
        restart_chance = 0.4 if may_restart and fault in CUTS else 0
        for node in cluster.nodes:
            self._call_within(ONSET_S, node)
        await asyncio.sleep(random.uniform(0, ONSET_S))
        async with nemesis.inject(fault, victim, random) as description:
            self.faults.append(description)
            if fault == "blackout":
                self._locks.holders.end_leases()
            if random.random() < restart_chance:
                self.faults.append(f"{victim} crashes and restarts meanwhile")
                victim.kill()
                victim.start()
            self._cut_off = (victim, cluster.loop.now) if fault == "partition" else None
            for node in cluster.nodes:
                self._call_within(lasts_s, node)
            await asyncio.sleep(lasts_s)
            self._cut_off = None
            if random.random() < restart_chance:
                self.faults.append(f"{victim} is restarted gracefully meanwhile")
                await victim.stop()
                victim.start()

    def _on_point(self, point: Point) -> None:
        name, nemesis, part = self._weakness, self._nemesis, catalog.FAULTS[self._weakness].part
        victim = weakness.victim_at(point, name, nemesis, self._random) if self._is_busy else None
        if victim is not None and victim in nemesis.idle(part):
            if name == "full_disk":
                victim.disk.fill()
            nemesis.busy.add((victim, part))  # no other point may come first
            self._background.start(self._interrupt(victim))

    async def _interrupt(self, victim: Node) -> None:
        async with self._nemesis.inject(self._weakness, victim, self._random):
            await asyncio.sleep(weakness.LASTS_S[self._weakness])

    async def _use_again(self) -> None:
        async def call(own: Replicated[Any]) -> None:
            if self._calls:
                with suppress(TooLarge):
                    await self._history.call(self._any_call(), own)

        uses: dict[str, Use] = {
            "a call": call,
            "a read": _with_read,
            "a backup": _with_backup,
            "a compaction": _with_compaction,
            "its own lock": _take_own_lock,
        }
        for name in self._locks.names:
            uses[f"the {name}"] = partial(self._locks.take, name, within_s=RECOVERY_S)
        members = self._random.sample(self._cluster.nodes, len(self._cluster.nodes))
        await second_use.check(self._cluster, members, uses)

    async def _stop_amid_calls(self, victim: ObjectNode[Any]) -> None:
        """Stop a member of a healed cluster gracefully. Every call that has begun must complete."""
        self.faults.append(f"{victim} is stopped gracefully, and nothing else fails")
        await until(
            self._cluster.loop, lambda: all(n.host._loop for n in self._cluster.nodes), RECOVERY_S
        )

        async def call(node: ObjectNode[Any]) -> None:
            try:
                with suppress(TooLarge, Stopped) if node is victim else suppress(TooLarge):
                    await node.call(partial(self._history.call, self._any_call(), node.host))
            except ClientError as error:
                raise AssertionError(f"a call at {node} fails: {error!r}") from None

        async def stall(node: Node) -> None:
            async with self._nemesis.inject("hung_disk", node, self._random):
                await asyncio.sleep(self._random.uniform(0, SLOW_WRITE_S))

        for node in self._cluster.others(victim):  # so the calls may outlast all else in a stop
            self._background.start(stall(node))
        for wait in ENDLESS_WAITS:
            self._background.start(_in(victim, wait))
        for node in 2 * self._cluster.nodes if self._calls else ():
            self._background.start(call(node))
        await asyncio.sleep(self._random.uniform(0, ONSET_S))
        await victim.stop()
        await self._background.finish()

    def _any_call(self) -> UserCall:
        return self._random.choice(self._calls)

    def _call_within(self, seconds: float, node: ObjectNode[Any]) -> None:
        async def call() -> None:
            await asyncio.sleep(self._random.choice([0, self._random.uniform(0, seconds)]))
            await _in(node, self._call)

        if self._calls:
            self._background.start(call())

    async def _call(self, own: Replicated[Any]) -> None:
        with suppress(TooLarge):
            call = self._history.call(self._any_call(), own)
            await _cancel_after(self._random.choice(CANCELS_S), call)

    def _repeat(self, node: ObjectNode[Any], use: Use, pause_s: float) -> None:
        async def repeat() -> None:
            while self._is_busy:
                await _in(node, use)
                await self._background.sleep(self._random.uniform(0, 2 * pause_s))

        self._background.start(repeat())

    async def _try_own_lock(self, own: Replicated[Any]) -> None:
        await _cancel_after(self._random.choice(LOCK_CANCELS_S), _take_own_lock(own))

    async def _race_reads(self, node: ObjectNode[Any], _: object) -> None:
        """Begin overlapping reads at a member, while a call at any member commits."""
        self._call_within(0, self._random.choice(self._cluster.nodes))
        for _ in range(3):
            await asyncio.sleep(self._random.uniform(0, 0.004))
            self._background.start(_in(node, partial(self._read, node)))

    async def _read(self, node: ObjectNode[Any], own: Replicated[Any]) -> None:
        cut_off, latest = self._cut_off, self._history.last_index
        machine, read = node.machine, self._random.choice(READS)
        try:
            index, result = await read(own)
        except (StorageError, OSError) as error:
            if isinstance(error, TimeoutError) and read is _with_until:
                return
            is_explained = any(words in str(error) for words in machine.failures)
            if not (is_explained and read in (_with_backup, _with_compaction)):
                raise
        else:
            self._results.keep(read.__name__.removeprefix("_with_"), result)
            assert index >= latest, f"a read is stale: {node} has {index} of {latest} entries"
            is_alone = cut_off and cut_off == self._cut_off and cut_off[0] is node
            assert not is_alone, f"{node} has answered a read although it is cut off"


def _watch_snapshots(node: ObjectNode[Any], _: object) -> None:
    """Compare each snapshot with the object as it was then. Few snapshots are ever loaded."""
    machine = cast(StrictMachine, node.host._object)

    def compared(chunks: Iterator[bytes], expected: dict[str, bytes]) -> Iterator[bytes]:
        data = bytearray()
        for chunk in chunks:
            data += chunk
            yield chunk
        if {name: bytes(raw) for name, raw in split(data)[1].items()} != expected:
            machine.report(f"a snapshot of {node} differs from the object at its index")

    tap(machine, "snapshot", lambda snapshot: compared(snapshot(), machine.image(machine.state)))


async def _take_own_lock(own: Replicated[Any]) -> None:
    """Take a lock that no other process uses. A lease that is left behind outlasts the example."""
    name = f"lock of n{own.status().member} since {own._member.started_at}"
    async with own.lock(name, ttl_s=LONG_TTL_S):
        pass


async def _with_read(own: Replicated[Any]) -> Read:
    return await own.read(lambda state: (own.node.applied_index, state))


async def _with_until(own: Replicated[Any]) -> Read:
    before = own.node.applied_index

    def if_new(state: object) -> Read | None:
        return (own.node.applied_index, state) if own.node.applied_index > before else None

    return cast(Read, await own.until(if_new, 0.5))


async def _with_leader(own: Replicated[Any]) -> Read:
    leader = await own.leader(LockUsers.names[0])
    return own.node.applied_index, leader


async def _with_backup(own: Replicated[Any]) -> Read:
    file = own._settings.data_dir.with_name(f"backup-{own.node.clock.now()}")
    await own.backup(file)
    index = verify(file).about.index
    file.unlink()
    return index, None


async def _with_compaction(own: Replicated[Any]) -> Read:
    await own.compact()
    return own.node.applied_index, None


READS = *3 * (_with_read, _with_until), _with_leader, _with_backup, _with_compaction
"""The ways to see all earlier calls."""


ENDLESS_WAITS: list[Use] = [Replicated.serve_forever, lambda own: own.until(lambda _: False)]
"""Only the member's stop ends them."""


async def _cancel_after(seconds: float | None, request: Awaitable[object]) -> None:
    try:
        async with asyncio.timeout(seconds) as timeout:
            await request
    except TimeoutError:
        assert timeout.expired(), "a request without a timeout raises TimeoutError"


async def _in(node: ObjectNode[Any], use: Use) -> None:
    """Run a use in a member's process, unless that is down. It may fail, or crash meanwhile."""
    if node.is_serving:
        host, machine = node.host, node.machine
        try:
            with suppress(Unavailable, OutcomeUnknown, LockLost):
                await node.use(use)
        except Stopped:
            assert machine.stop_began_at or host._failure or machine.is_dead, f"{node} runs on"
