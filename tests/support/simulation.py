"""Real nodes on a fake clock, network and disk: one thread, one random order, no waiting.

``World`` owns time, the packets on their way and the disks; a node that crashes leaves its disk
without what was not synced. Every step that a node takes is held against the claims of
``spec.invariants``, every client's operation goes into a history.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any

from impl.clock.local import Timing
from impl.node.compaction import CompactionLimits
from impl.node.limits import Limits
from impl.node.node import Node
from impl.node.requests import Done, NotDone, Outcome, Unknown
from impl.redis.session import Session
from impl.storage.files import StorageError
from impl.storage.snapshots import SnapshotFileReceiver
from impl.store.store import KeyValueStore
from impl.testing.checks import state_of
from impl.transport.wire import LENGTH, NEWEST, PEER, NodeMessage, PeerMessage
from spec.cluster import facts
from spec.events import Effects, Event, Persist
from spec.log import base_index
from spec.properties.base import Step
from spec.properties.catalog import PROPERTIES, WITNESSES
from spec.raft import SERVER
from spec.state import Command, Configuration, Index, Server, ServerId
from tests.support.cluster import SHAPES, Cluster, Shape
from tests.support.memory_storage import MemoryStorage

TIMING = Timing(request_s=0.8)
LIMITS = Limits(
    unacknowledged_bytes=200,
    message_bytes=100,
    batch_commands=4,
    batch_bytes=100,
    answer_bytes=100,
    applied_commands_at_once=2,
    compaction=CompactionLimits(
        entries=4,
        bytes=400,
        trailing_entries=2,
        trailing_bytes=100,
        most_bytes=1000,
        piece_bytes=64,
        pause_s=0.05,
        slice_s=0,
        turn_s=0.001,
        lost_after_s=0.01,
    ),
)
"""Each is reached again and again: one that does not let go stops the cluster."""

ON_STEPS = [
    c for c in PROPERTIES + WITNESSES if SHAPES[c.name] is Shape.STEP and c.in_force(SERVER)
]
START_MS = 1_700_000_000_000
"""When the world begins, in milliseconds since 1970."""


@dataclass(slots=True)
class Call:
    """A call that a clock was asked for; also its timer."""

    call: Callable[[], None]
    is_cancelled: bool = False

    def cancel(self) -> None:
        """Do not call."""
        self.is_cancelled = True


class FakeClock:
    """The clock of one life of one node: it moves when the world says so."""

    def __init__(self, world: World, server_id: ServerId) -> None:
        self._world = world
        self._server_id = server_id
        self._calls: list[tuple[float, int, Call]] = []
        self.ready: deque[Callable[[], None]] = deque()

    def now(self) -> float:
        """The world's time."""
        return self._world.now

    def wall_ms(self) -> int:
        """The world's time since 1970, and what is wrong with this node's clock."""
        wrong_ms = self._world.wrong_ms.get(self._server_id, 0)
        return START_MS + int(1000 * self._world.now) + wrong_ms

    def call_soon(self, call: Callable[[], None]) -> None:
        """When the node's turn is over."""
        self.ready.append(call)

    def call_later(self, delay_s: float, call: Callable[[], None]) -> Call:
        """When time has passed."""
        timer = Call(call)
        heapq.heappush(self._calls, (self.now() + delay_s, self._world.number(), timer))
        return timer

    def next_call(self) -> float:
        """When the next timer is due."""
        return self._calls[0][0] if self._calls else float("inf")

    def run(self) -> None:
        """Everything that is due, and what follows from it."""
        while self.ready or self.next_call() <= self.now():
            if self.ready:
                self.ready.popleft()()
            else:
                timer = heapq.heappop(self._calls)[2]
                if not timer.is_cancelled:
                    timer.call()


@dataclass(slots=True)
class FakeDisk:
    """A disk that syncs when the world says so."""

    storage: MemoryStorage
    waiting: deque[Callable[[], None]] = field(default_factory=deque)
    refusal: str = ""

    def write(self, batch: Sequence[Persist], durable: Callable[[], None]) -> None:
        """Queue the batch."""
        self.storage.write(batch)
        self.waiting.append(durable)


@dataclass(slots=True)
class FakeFiles:
    """Snapshot files that survive crashes."""

    storage: MemoryStorage
    clock: FakeClock
    is_full: Callable[[], bool]
    """Does a write fail now? It may do so between any two steps."""

    def save(self, chunks: Iterator[bytes], done: Callable[[bytes | StorageError], None]) -> None:
        """Write a file, a chunk between two turns."""
        writer = self.storage.begin_snapshot()

        def go_on() -> None:
            chunk = next(chunks, None)
            if self.is_full():
                done(StorageError("the disk is full"))
            elif chunk is None:
                done(writer.finish())
            else:
                writer.write(chunk)
                self.clock.call_later(0.001, go_on)

        self.clock.call_later(0.001, go_on)

    def chunks(self, data: bytes) -> Iterable[bytes]:
        """See ``impl.node.compaction``."""
        return self.storage.snapshot_chunks(data)

    def read(self, data: bytes, offset: int, size: int) -> bytes:
        """See ``impl.node.compaction``."""
        return self.storage.read_snapshot(data, offset, size)

    def receive(self, data: bytes) -> SnapshotFileReceiver:
        """See ``impl.node.compaction``."""
        return self.storage.receive_snapshot(data)

    def finish(self, receiver: SnapshotFileReceiver, done: Callable[[bool], None]) -> None:
        """Between two turns."""

        def finish() -> None:
            if self.is_full():
                done(False)
                return
            receiver.finish()  # pieces are not damaged here
            done(True)

        self.clock.call_soon(finish)


@dataclass(frozen=True, slots=True, eq=False)
class Packet:
    """A message on its way, as bytes."""

    source: ServerId
    to: ServerId
    frame: bytes
    message: PeerMessage
    number: int
    """Packets of one node to another are numbered in the order in which they were sent."""
    is_of_nodes: bool
    """Raft's own messages may arrive twice and in any order. The others depend on connections,
    which repeat nothing and keep the order."""


@dataclass(slots=True)
class FakeNetwork:
    """What one node sends goes to the world's packets."""

    world: World
    me: ServerId

    @property
    def spoken(self) -> Mapping[ServerId, int]:
        """All have one version."""
        return dict.fromkeys(self.world.disks, NEWEST)

    def send(self, to: ServerId, message: PeerMessage) -> bool:
        """Put a packet on its way, unless nobody is there."""
        if to not in self.world.nodes:
            return False
        is_of_nodes = isinstance(message, NodeMessage)
        frame, number = PEER.frame(message), self.world.number()
        self.world.packets.append(Packet(self.me, to, frame, message, number, is_of_nodes))
        return True

    def flush(self) -> None:
        """Packets are on their way at once."""

    def removed_by(self) -> None:
        """Leaders do not say so here."""

    def troubles(self) -> Mapping[ServerId, str]:
        """Who is down."""
        return {i: "refused" for i in self.world.disks if i not in self.world.nodes}


@dataclass(slots=True, eq=False)
class Operation:
    """What one client asked and, if it was told, what it was answered."""

    words: tuple[bytes, ...]
    invoked: int
    result: object = None
    returned: float = float("inf")
    """Place in the order of all invocations and returns; never, while the outcome is unknown."""
    is_void: bool = False
    """It certainly did not happen."""
    waits_for: Node | None = None
    """Until this node has said something."""


class Connection:
    """A client that does not wait for answers: it appends 1, 2, 3 and so on to a key of its own.

    As ``impl.redis.connection`` does, it asks for all that waits when it was answered.
    """

    def __init__(self, world: World, server_id: ServerId, key: bytes) -> None:
        self.server_id = server_id
        self.key = key
        self.acknowledged: list[int] = []
        self.refused: list[int] = []
        """Those that were certainly not done."""
        self._world = world
        self._node = world.nodes[server_id]
        self._waiting: list[int] = []
        self._is_asking = False
        self._last = 0

    @property
    def is_open(self) -> bool:
        """Does the node run that it leads to?"""
        return self._world.nodes.get(self.server_id) is self._node

    def send(self, count: int = 1) -> None:
        """So many more commands."""
        self._waiting += range(self._last + 1, self._last + count + 1)
        self._last += count
        self._ask()
        self._world.settle(self.server_id)

    def _ask(self) -> None:
        if self._is_asking or not self._waiting:
            return
        numbers, self._waiting = self._waiting, []

        def answer(outcome: Outcome) -> None:
            if isinstance(outcome, Done):
                self.acknowledged.extend(numbers)
            elif isinstance(outcome, NotDone):
                self.refused.extend(numbers)
            self._is_asking = False
            self._ask()

        self._is_asking = True
        self._node.write([command(b"APPEND", self.key, b"%d," % n) for n in numbers], answer)

    def check(self, value: bytes) -> None:
        """Each command took effect once or not at all, in the order in which they were sent."""
        found = [int(number) for number in value.split(b",")[:-1]]
        assert found == sorted(set(found)), f"not in the order in which they were sent: {found}"
        assert set(self.acknowledged) <= set(found), "an acknowledged write is lost"
        assert not set(self.refused) & set(found), "a write was done that was refused"


MakeNode = Callable[..., Node]


class World:
    """A cluster of real nodes and everything around them."""

    def __init__(
        self,
        size: int = 3,
        outside: int = 0,
        seed: int = 0,
        node: MakeNode = Node,
        machine: Callable[[], Any] = KeyValueStore,
        limits: Limits | None = None,
        wrong_ms: dict[ServerId, int] | None = None,
    ) -> None:
        first = Configuration(old=frozenset(ServerId(i) for i in range(1, size + 1)))
        nobody = Configuration(old=frozenset())
        self.now = 0.0
        self.wrong_ms = wrong_ms or {}
        """How far the wall clocks of nodes are ahead."""
        self.packets: list[Packet] = []
        self.disks = {
            ServerId(i): FakeDisk(MemoryStorage(first if i <= size else nobody, syncs_itself=False))
            for i in range(1, size + outside + 1)
        }
        self.nodes: dict[ServerId, Node] = {}
        self.clocks: dict[ServerId, FakeClock] = {}
        self.blocked: set[tuple[ServerId, ServerId]] = set()
        """(source, to): what is sent there is lost."""
        self.stalled: set[tuple[ServerId, ServerId]] = set()
        """(source, to): what is sent there arrives later."""
        self.hanging: set[ServerId] = set()
        """Nodes whose disks are full or hang: no write of theirs ends."""
        self._arrived: dict[tuple[ServerId, ServerId], int] = {}
        self.judge = Cluster(size=0, options=SERVER)
        self.operations: list[Operation] = []
        self.connections: list[Connection] = []
        self.machines: dict[ServerId, Any] = {}
        self.states: dict[Index, dict[str, object]] = {}
        """What a machine remembers that has applied the log up to an index."""
        self.random = Random(seed)
        self._compared: dict[Any, Index] = {}
        self._number = 0
        self._has_changed = True
        self._node = node
        self._machine = machine
        self._limits = limits or LIMITS
        for server_id in self.disks:
            self.start(server_id)

    def number(self) -> int:
        """A number greater than those before."""
        self._number += 1
        return self._number

    # Nodes

    def start(self, server_id: ServerId) -> None:
        """A node starts from what its disk has."""
        stored = self.disks[server_id].storage.load()
        clock = FakeClock(self, server_id)
        machine = self.machines[server_id] = self._machine()
        node = self._node(
            server=stored.recovered(server_id),
            options=SERVER,
            machine=machine,
            disk=self.disks[server_id],
            network=FakeNetwork(self, server_id),
            clock=clock,
            random=Random(self.random.random()),
            timing=TIMING,
            limits=self._limits,
            files=FakeFiles(
                self.disks[server_id].storage, clock, lambda: server_id in self.hanging
            ),
            observe=self.observe,
        )
        self.nodes[server_id] = node
        self.clocks[server_id] = clock
        node.start()
        self.settle(server_id)

    def crash(self, server_id: ServerId, synced: int = 0) -> None:
        """A node dies at once; ``synced`` of its pending writes have reached the disk."""
        disk = self.disks[server_id]
        disk.storage.sync(min(synced, len(disk.waiting)))
        disk.storage.crash()
        disk.waiting.clear()
        del self.nodes[server_id]
        del self.clocks[server_id]
        for other in self.nodes:
            self.nodes[other].disconnected(server_id)
            self.settle(other)

    def settle(self, server_id: ServerId) -> None:
        """Let a node finish what it has begun; its machine is what it was elsewhere by then."""
        self.clocks[server_id].run()
        node, machine = self.nodes[server_id], self.machines[server_id]
        if node.applied_index != self._compared.get(machine) and not node._applying._is_restoring:
            self._compared[machine] = node.applied_index
            state = state_of(machine)
            assert state == self.states.setdefault(node.applied_index, state), "replicas differ"
            assert node._compaction.log_bytes == applied_bytes(node), "it is not known how long"

    def observe(self, before: Server, event: Event, after: Server, effects: Effects) -> None:
        """A node took a step."""
        if after is before and not effects:
            return
        self._has_changed = True
        judge, step = self.judge, Step(before, event, after, effects)
        judge.servers[after.server_id] = after
        judge.history |= dict.fromkeys(facts(before, after, effects))
        for claim in ON_STEPS:
            judge.judge(claim, step)

    def check(self) -> None:
        """Hold all claims about states and history against this moment, if it is a new one."""
        if not self._has_changed:
            return
        self._has_changed = False
        for shape in (Shape.PRESENT, Shape.PRESENT_AND_HISTORY, Shape.HISTORY):
            self.judge.check(shape)

    # Network, disk, time

    def deliver(self, packet: Packet) -> None:
        """A packet arrives, unless nobody is there or the way is blocked."""
        node, way = self.nodes.get(packet.to), (packet.source, packet.to)
        if way in self.stalled:
            self.packets.append(packet)
            return
        is_overtaken = packet.number < self._arrived.get(way, 0)
        if (
            node is not None
            and way not in self.blocked
            and not (packet.is_of_nodes and is_overtaken)
        ):
            self._arrived[way] = max(packet.number, self._arrived.get(way, 0))
            node.receive(packet.source, PEER.value(packet.frame[LENGTH.size :]))
            self.settle(packet.to)

    def sync(self, server_id: ServerId) -> None:
        """The oldest pending write of a node becomes durable."""
        disk = self.disks[server_id]
        if disk.waiting and server_id not in self.hanging:
            disk.storage.sync(1)
            disk.waiting.popleft()()
            self.settle(server_id)

    def pass_time(self, seconds: float) -> None:
        """Time passes; timers go off in their order."""
        end = self.now + seconds
        while (due := min((c.next_call() for c in self.clocks.values()), default=end)) < end:
            self.now = max(self.now, due)
            for server_id in list(self.clocks):
                self.settle(server_id)
        self.now = end

    def go_well(self, seconds: float, *, disks_sync: bool = True) -> None:
        """All works as it should for a while: packets take 1 ms, and so does a sync."""
        end = self.now + seconds
        while self.now < end:
            packets, self.packets = self.packets, []
            for packet in packets:
                self.deliver(packet)
            if disks_sync:
                for server_id in list(self.nodes):
                    self.sync(server_id)
            is_busy = self.packets or (disks_sync and self._are_disks_busy())
            due = min((clock.next_call() for clock in self.clocks.values()), default=end)
            self.pass_time(0.001 if is_busy else min(max(due - self.now, 0.001), end - self.now))

    def _are_disks_busy(self) -> bool:
        return any(disk.waiting for i, disk in self.disks.items() if i not in self.hanging)

    # Clients, who ask again as soon as they are answered

    def write(self, at: ServerId, *words: bytes) -> Operation:
        """A client sends one command that changes something."""
        return self._ask(at, words, lambda node, answer: node.write([command(*words)], answer))

    def connect(self, at: ServerId) -> Connection:
        """A client that sends its commands without waiting for answers."""
        connection = Connection(self, at, b"connection%d" % len(self.connections))
        self.connections.append(connection)
        return connection

    def write_in_session(self, at: ServerId, call: tuple[bytes, ...], *words: bytes) -> Operation:
        """A client sends a command of a session, ``call``, that it may send again (§8)."""
        operation = Operation(words, self.number())
        self.operations.append(operation)
        self.send_again(at, call, operation)
        return operation

    def send_again(self, at: ServerId, call: tuple[bytes, ...], operation: Operation) -> None:
        """The same command of the same session; every answer to it is the same."""
        data = command(b"SESSION", b"CALL", *call, *operation.words)

        def answer(outcome: Outcome) -> None:
            if isinstance(outcome, Done):
                (result,) = outcome.results
                if operation.returned < float("inf"):
                    assert result == operation.result, "a command sent again was done again"
                else:
                    operation.result, operation.returned = result, self.number()

        self.nodes[at].write([data], answer)
        self.settle(at)

    def nobody_waits(self) -> bool:
        """Has every client been told something that has asked a node which still runs?"""
        asked = [o.waits_for for o in self.operations]
        asked += [c._node for c in self.connections if c._is_asking]
        return not any(node in asked for node in self.nodes.values())

    def read(self, at: ServerId, *words: bytes) -> Operation:
        """A client sends one command that only looks."""
        return self._ask(at, words, lambda node, answer: node.read([query(*words)], answer))

    def _ask(
        self,
        at: ServerId,
        words: tuple[bytes, ...],
        begin: Callable[[Node, Callable[[Outcome], None]], None],
    ) -> Operation:
        operation = Operation(words, self.number(), waits_for=self.nodes[at])
        self.operations.append(operation)

        def answer(outcome: Outcome) -> None:
            operation.waits_for = None
            match outcome:
                case Done(results=results):
                    (operation.result,) = results
                    operation.returned = self.number()
                case NotDone():
                    operation.is_void = True
                    operation.returned = self.number()
                case Unknown():
                    pass

        begin(self.nodes[at], answer)
        self.settle(at)
        return operation


def applied_bytes(node: Node) -> int:
    """The bytes of the commands in a node's log, as far as they are applied."""
    log = node.server.log
    applied = log.entries[: node.applied_index - base_index(log)]
    return sum(len(entry.payload.data) for entry in applied if isinstance(entry.payload, Command))


def one_action(*words: bytes) -> Any:
    """What the clients' protocol makes of one command."""
    parts = [b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)]
    (action,) = Session(dict).feed(b"".join(parts))
    return action


def command(*words: bytes) -> bytes:
    """The bytes in the log for one command of a client."""
    encoded: bytes = one_action(*words).command
    return encoded


def query(*words: bytes) -> object:
    """The query for one command of a client."""
    return one_action(*words).query
