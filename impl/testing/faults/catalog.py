"""The faults, shared by the state machine and the scenarios.

A fault is an asynchronous generator: it starts the fault, yields a description, and heals it.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass
from itertools import product
from random import Random
from typing import Any

from impl.testing.faults import stray_connections
from impl.testing.simulator.clusters import Cluster, Operator
from impl.testing.simulator.disk import LATENCY_S
from impl.testing.simulator.names import Answer
from impl.testing.simulator.network import Direction, NetworkLoop
from impl.testing.simulator.nodes import Node, ServerNode

CLOCK_OFFSETS_MS = 200, -200, -3_600_000, 3_600_000, 3_600_000, 3000
BAD_RETURN_S = 4.0


class Nemesis:
    """Injects faults into a cluster, one at a time into each part of a node, such as its disk."""

    def __init__(self, cluster: Cluster[Any]) -> None:
        self.cluster = cluster
        self.loop = cluster.loop
        self.busy: set[tuple[Node, str]] = set()
        """The parts that have a fault now."""
        self.injected: Counter[str] = Counter()
        self._partitions: Counter[Direction] = Counter()

    def idle(self, part: str) -> list[Node]:
        """Return the running voters that have no fault in ``part``, such as their disk."""
        voters = self.cluster.intended_voters()
        return [node for node in voters if node.task and (node, part) not in self.busy]

    @asynccontextmanager
    async def inject(self, name: str, node: Node, random: Random) -> AsyncIterator[str]:
        """Keep a fault active during the block, and yield its description.

        The node must be among ``idle(FAULTS[name].part)``. ``random`` chooses the variant.
        """
        with self.occupy(node, FAULTS[name].part):
            async with FAULTS[name].begin(self, node, random) as description:
                self.injected[name] += 1
                yield description

    @contextmanager
    def occupy(self, node: Node, part: str) -> Iterator[None]:
        """Keep other faults away from one part of a node, such as its disk, during the block."""
        self.busy.add((node, part))
        yield
        self.busy.discard((node, part))

    @contextmanager
    def partition(self, links: set[Direction]) -> Iterator[None]:
        """Cut these one-way network links during the block. Partitions may overlap."""
        self._partitions += Counter(links)
        self.loop.cut |= links
        yield
        self._partitions -= Counter(links)
        self.loop.cut -= links - self._partitions.keys()

    @contextmanager
    def separate(self, some: Iterable[object], others: Iterable[object]) -> Iterator[None]:
        """Cut all links between two groups of nodes, in both directions, during the block."""
        links = {*product(map(str, some), map(str, others))}
        with self.partition(links | {(to, source) for source, to in links}):
            yield

    def restart(self, node: Node) -> None:
        """Start a node, unless it has been removed from the cluster meanwhile."""
        if node in self.cluster.nodes:
            node.start()


Definition = Callable[[Nemesis, Node, Random], AsyncIterator[str]]


@dataclass(frozen=True, slots=True)
class Fault:
    """A registered fault definition."""

    part: str
    """What it affects: "process", "clock", "disk" or "network"."""
    begin: Callable[[Nemesis, Node, Random], AbstractAsyncContextManager[str]]
    loses_data: bool
    """Whether the node loses its directory, which a cluster of one does not survive."""
    needs_operator: bool
    """Whether it applies only to servers, as one that sends ``RAFT`` commands does."""


FAULTS: dict[str, Fault] = {}


def fault(
    part: str, *, loses_data: bool = False, needs_operator: bool = False
) -> Callable[[Definition], Definition]:
    """Register a fault under the name of the decorated function."""

    def register(function: Definition) -> Definition:
        begin = asynccontextmanager(function)
        FAULTS[function.__name__] = Fault(part, begin, loses_data, needs_operator)
        return function

    return register


# --- Processes and machines ----------------------------------------------------------------------


def cut_power(node: Node, random: Random) -> None:
    """Cut the power of a node, whose disk may keep some of the names and pages without an fsync."""
    node.lose_power(are_names_durable=random.random() < 0.5, kept_share=random.choice([0.5, 0]))


@fault("process")
async def crash(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    node.kill()
    yield f"{node} is killed"
    nemesis.restart(node)


@fault("process")
async def power_loss(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    cut_power(node, random)
    yield f"{node} loses power"
    nemesis.restart(node)


@fault("process")
async def blackout(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    victims = [node, *(other for other in nemesis.idle("process") if other is not node)]
    for victim in victims:
        cut_power(victim, random)
    yield f"{', '.join(map(str, victims))} lose power"
    for victim in victims:
        nemesis.restart(victim)


@fault("process")
async def restart(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    await node.stop()
    yield f"{node} is stopped gracefully"
    nemesis.restart(node)


@fault("process")
async def pause(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    machine = node.machine
    machine.pause()
    yield f"{node} is paused"
    machine.resume()


@fault("process")
async def suspend(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    machine, began = node.machine, nemesis.loop.time()
    machine.pause()
    yield f"the machine of {node} is suspended"
    machine.slept_s += nemesis.loop.time() - began
    machine.resume()


@fault("process", needs_operator=True)
async def transfer(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    assert isinstance(nemesis.cluster, Operator)
    assert isinstance(node, ServerNode)
    yield f"{node} is asked to lead"
    await nemesis.cluster.transfer(node)


@fault("process", needs_operator=True)
async def replace(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    assert isinstance(nemesis.cluster, Operator)
    assert isinstance(node, ServerNode)
    yield f"{node} is to be replaced, unless it is n1, which all clients know"
    if node.member > 1:
        await nemesis.cluster.replace(node)


@fault("process")
async def move(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    await node.stop()
    nemesis.cluster.move(node)
    yield f"{node} moves to another address"
    nemesis.restart(node)


@fault("process", loses_data=True)
async def twin(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Start a second node with this member's number; it may take over if the member is away."""
    async with nemesis.cluster.maintenance:
        duplicate = nemesis.cluster.twin(node)
        duplicate.start()
        yield f"a second process runs as {node}"
        await duplicate.stop()
        await nemesis.cluster.recover(node)


# --- Clocks --------------------------------------------------------------------------------------


@fault("clock")
async def clock_drift(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    node.speed = random.choice([0.8, 0.98, 1.02, 1.25])
    yield f"the monotonic clock of {node} runs at {node.speed} times the true rate"
    node.speed = 1.0
    node.drifts += 1


@fault("clock")
async def clock_jump(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    node.clock_offset_ms = random.choice(CLOCK_OFFSETS_MS)
    yield f"the wall clock of {node} is ahead by {node.clock_offset_ms} ms"
    node.clock_offset_ms = 0


# --- Disks ---------------------------------------------------------------------------------------


@fault("disk")
async def slow_disk(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    node.disk.takes_s = 0.01, random.choice([0.05, 3, 0.9])
    yield f"the disk of {node} takes up to {node.disk.takes_s[1]} s"
    node.disk.takes_s = LATENCY_S


@fault("disk")
async def hung_disk(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    node.disk.hangs = True
    yield f"the disk of {node} hangs"
    node.disk.hangs = False


@fault("disk")
async def full_disk(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    node.disk.is_full, node.disk.frees = True, random.choice([7, 7, 0])
    yield f"the disk of {node} is full, except for up to {node.disk.frees} pages now and then"
    node.disk.is_full = False


@fault("disk")
async def bad_disk(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    with _failing_fsyncs(nemesis, node, random):
        yield f"some fsyncs of {node} fail, and a power loss may follow each"


@fault("disk")
async def bad_return(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Kill a node, and restart it on a disk that fails some fsyncs while it catches up."""
    if node not in nemesis.idle("process"):
        yield f"{node} has another fault"
        return
    node.kill()
    yield f"{node} is killed, and returns with a disk on which some fsyncs fail"
    await asyncio.sleep(1)
    with _failing_fsyncs(nemesis, node, random):
        nemesis.restart(node)
        await asyncio.sleep(BAD_RETURN_S)


@contextmanager
def _failing_fsyncs(nemesis: Nemesis, node: Node, random: Random) -> Iterator[None]:
    timers: list[asyncio.TimerHandle] = []

    def lose_power() -> None:
        if node in nemesis.idle("process"):
            cut_power(node, random)
            node.start()

    def on_failure() -> None:
        if random.random() < 0.7:
            delay_s = random.uniform(0, random.choice([0.2, 2]))
            timers.append(
                nemesis.loop.call_later(delay_s, lose_power, context=nemesis.loop.outside)
            )

    node.disk.on_failure, node.disk.bad_share = on_failure, random.choice([0.5, 0.5, 1])
    yield
    node.disk.on_failure = None
    node.disk.tested.clear()
    for timer in timers:
        timer.cancel()


@fault("process", loses_data=True)
async def lost_disk(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    async with _then_wiped(nemesis, node):
        node.kill()
        yield f"{node} loses its disk"


@fault("process", loses_data=True)
async def removed_files(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    names = ["store/journal.db-wal", "store/watermark", "store", ""]
    async with _then_wiped(nemesis, node):
        node.remove(name := random.choice(names))
        yield f"data/{name} of {node} is deleted while it runs"


@fault("process", loses_data=True)
async def emptied_file(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    async with _then_wiped(nemesis, node):
        node.empty(name := random.choice(["store/watermark", "store/journal.db-wal"]))
        yield f"data/{name} of {node} is truncated while it runs"


@asynccontextmanager
async def _then_wiped(nemesis: Nemesis, node: Node) -> AsyncIterator[None]:
    async with nemesis.cluster.maintenance:
        yield
        node.kill()
        node.wipe()
        node.start()
        await nemesis.cluster.recover(node)


# --- The network ---------------------------------------------------------------------------------


def _links_from(nemesis: Nemesis, node: Node) -> set[Direction]:
    return {(str(node), str(other)) for other in nemesis.cluster.others(node)}


@fault("network")
async def isolate(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    out = _links_from(nemesis, node)
    back = {(to, source) for source, to in out}
    variants = (out, "cannot send to"), (back, "cannot hear"), (out | back, "is isolated from")
    links, effect = random.choice(variants)
    with nemesis.partition(links):
        yield f"{node} {effect} its peers"


@fault("network")
async def partition(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Split the cluster in two, with the node in the largest possible minority."""
    others = [str(other) for other in nemesis.cluster.others(node)]
    minority = [str(node), *random.sample(others, max(0, len(others) // 2 - 1))]
    with nemesis.separate(minority, {*others} - {*minority}):
        yield f"a partition separates {', '.join(minority)} from the other nodes"


@fault("network")
async def cut_link(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    other = random.choice(nemesis.cluster.others(node) or ["clients"])
    with nemesis.separate([node], [other]):
        yield f"{node} and {other} cannot reach each other"


@fault("process")
async def wrong_port(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    await node.stop()
    node.flags["listen_peers"] = f"127.0.0.1:{9000 + node.member}"
    nemesis.restart(node)
    yield f"{node} listens on a port that its peers do not know"
    await node.stop()
    del node.flags["listen_peers"]
    nemesis.restart(node)


@fault("process")
async def reused_address(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Kill a node, and let another program answer at its peer address for a while."""
    node.kill()
    with node.stand_ins:
        await stray_connections.listen_in_place_of(node, random)
        yield f"{node} is killed, and another program gets its address"
    nemesis.restart(node)


@fault("process")
async def new_ip_address(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Restart a node, at a new IP address if it has a host name, as Kubernetes restarts a pod."""
    names, host = nemesis.loop.names, node.process.settings.peer_address.host
    node.kill()
    old = names.address_of(host)
    names.renumber(host)
    new = names.address_of(host)
    answers = {
        "returns the old address": Answer((old,)),
        "returns both addresses": Answer((old, new)),
        "is slow": Answer((new,), takes_s=2.5),
        "fails": Answer(()),
    }
    behaviour = random.choice(list(answers))
    names.wrong_answers[host] = answers[behaviour]
    nemesis.restart(node)
    yield f"{node} restarts at {new}, and the name server {behaviour}"
    names.wrong_answers.pop(host, None)


@fault("process", needs_operator=True)
async def wrong_certificate(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    assert isinstance(node, ServerNode)
    right = node.authority
    node.kill()
    node.authority = random.choice([each for each in (None, "other") if each != right])
    nemesis.restart(node)
    yield f"{node} restarts with {'a foreign' if node.authority else 'no'} certificate"
    node.kill()
    node.authority = right
    nemesis.restart(node)


@fault("network")
async def drop_messages(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Lose messages while the connections stay open, as the partitions of ``cluster up`` do."""
    with dropping_messages(node):
        yield f"{node} drops all messages from and to its peers"


@contextmanager
def dropping_messages(node: Node) -> Iterator[None]:
    """Let the present process of a node drop all messages during the block."""
    peers = node.process.peers
    peers.is_cut_off = True
    yield
    peers.is_cut_off = False


@fault("network")
async def slow_link(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    with delaying_messages(nemesis, node, slow_s := random.choice([0.02, 0.1, 0.4])):
        yield f"messages from {node} take {slow_s} s"


@contextmanager
def delaying_messages(nemesis: Nemesis, node: Node, slow_s: float) -> Iterator[None]:
    """Delay what a node sends to its peers during the block. Later messages queue behind that."""
    links = _links_from(nemesis, node)
    nemesis.loop.slow_s.update(dict.fromkeys(links, slow_s))
    yield
    for link in links:
        del nemesis.loop.slow_s[link]


@fault("network")
async def narrow_link(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    bytes_per_s = random.choice([2_000, 10_000, 50_000])
    with limiting_bandwidth(nemesis, node, bytes_per_s):
        yield f"the links from {node} carry {bytes_per_s} bytes per second"


@contextmanager
def limiting_bandwidth(nemesis: Nemesis, node: Node, bytes_per_s: float) -> Iterator[None]:
    """Limit the bandwidth for what a node sends to its peers during the block."""
    links = _links_from(nemesis, node)
    nemesis.loop.narrow_bytes_per_s.update(dict.fromkeys(links, bytes_per_s))
    yield
    for link in links:
        del nemesis.loop.narrow_bytes_per_s[link]


@fault("network")
async def hung_connection(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    ends = [end for end in nemesis.loop.connections if end.machine is node.machine]
    links = [end for end in ends if end.other.machine] or ends
    for end in random.sample(links, min(len(links), 1)):
        end.hangs = True
    yield f"one connection of {node} hangs"


@fault("network")
async def reset_links(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    reset_links_of(nemesis.loop, node)
    yield f"the connections between {node} and its peers are reset"


def reset_links_of(loop: NetworkLoop, node: Node) -> None:
    """Reset the connections between a node and other machines. Its clients stay connected."""
    for end in list(loop.connections):
        if end.machine is node.machine and end.other.machine:
            end.reset_connection()


@fault("network")
async def reset_connections(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    for end in [end for end in nemesis.loop.connections if end.machine is node.machine]:
        if random.random() < 0.7:
            end.reset_connection()
    yield f"connections of {node} are reset in the middle of a message"
