"""``python -m benchmarks.store.latency``: each kind of request, beside its physical limit.

Three whole members run in the simulator. Clients are next to their member and computing takes no
time, so all that exceeds the limit is waiting. The times are virtual, and the same on any machine.
"""

import argparse
import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import permutations, product
from random import Random
from statistics import mean
from typing import Any
from unittest.mock import patch

from benchmarks.common import replace_between
from benchmarks.store.load_generator import RATE_LIMITER
from checked_raft import command
from checked_raft.testing import Simulation
from impl.client.connection import Connection
from impl.testing import Operator, ServerNode, simulate
from impl.testing.simulator import network
from impl.testing.simulator.clusters import Cluster

BEGIN, END = "<!-- begin: latency -->", "<!-- end: latency -->"
CLIENTS = (1, 48)
WARM_UP, REQUESTS = 3, 6
"""How many requests of each client are discarded, and how many are then measured."""
SETTLE_S = 2.0
NO_LATENCY_S = (1e-7, 1e-7)
DEFAULTS = {
    "election_timeout_min": "150ms",
    "election_timeout_max": "300ms",
    "heartbeat": "40ms",
    "request_timeout": "5s",
    "snapshot_entries": "100000",
}
"""The defaults of a real server, where those of the simulator differ."""


@dataclass(frozen=True)
class Hardware:
    """The speed of the network between the members, and of their disks."""

    round_trip_ms: float
    fsync_ms: float

    @property
    def one_way_s(self) -> float:
        """How long one message takes."""
        return self.round_trip_ms / 2000

    def set_disks(self, cluster: Cluster[Any]) -> None:
        """Give a cluster these disks."""
        for node in cluster.nodes:
            node.disk.takes_s = self.fsync_ms / 1000, self.fsync_ms / 1000


HARDWARE = (Hardware(1, 1), Hardware(10, 2), Hardware(50, 5))


@dataclass(frozen=True)
class Load:
    """The clients of one cell of the table."""

    leader: ServerNode
    node: ServerNode
    """The member that the clients are connected to."""
    clients: int
    limit_s: float


Workload = Callable[[Load], Coroutine[Any, Any, list[float]]]
"""Runs a load, and returns its latencies in seconds."""


def now() -> float:
    """Return the virtual time."""
    return asyncio.get_running_loop().time()


async def connect(node: ServerNode) -> closing[Connection]:
    """Open a client's connection."""
    return closing(await Connection.open(f"127.0.0.1:{node.clients}"))


async def send(lines: Sequence[str], pause: float, load: Load) -> list[float]:
    """Let each client repeat a pipeline, after random pauses of ``pause`` limits on average."""
    random = Random(0)
    latencies = []

    async def client(number: int) -> None:
        values = {"KEY": f"key{number}", "LIMITER": RATE_LIMITER}
        pipeline = [[values.get(word, word) for word in line.split()] for line in lines]
        with await connect(load.node) as connection:
            await asyncio.sleep(random.uniform(0, load.limit_s))
            for request in range(WARM_UP + REQUESTS):
                if pause:
                    await asyncio.sleep(pause * load.limit_s * random.expovariate(1))
                began = now()
                for reply in await connection.ask_all(pipeline):
                    if isinstance(reply, Exception):
                        raise reply
                if request >= WARM_UP:
                    latencies.append(now() - began)

    await asyncio.gather(*map(client, range(load.clients)))
    return latencies


def repeated(*lines: str, pause: float = 0) -> Workload:
    """Return the workload of one pipeline, in which KEY stands for the client's own key."""
    return partial(send, lines, pause)


async def watch(load: Load) -> list[float]:
    """Time the last write of a burst, from its start at the leader until each watcher has it."""

    async def watcher() -> float:
        with await connect(load.node) as connection:
            await connection.ask("XREAD", "BLOCK", 0, "STREAMS", "watch:watched", "$")
            return now()

    latencies = []
    with await connect(load.leader) as writer:
        for number in range(REQUESTS):
            watchers = asyncio.gather(*(watcher() for _ in range(load.clients)))
            await asyncio.sleep(4 * load.limit_s)
            await writer.ask("SET", "other", number)
            began = now()
            await writer.ask("SET", "watched", number)
            latencies += [seen - began for seen in await watchers]
    return latencies


@dataclass(frozen=True)
class Kind:
    """A kind of request, and what it cannot do without."""

    name: str
    workload: Workload
    fsyncs: int = 1
    follower_round_trips: float = 2


KINDS = (
    Kind("`SET`", repeated("SET KEY 1")),
    Kind("`GET`", repeated("GET KEY"), fsyncs=0),
    Kind("`SET` at random times", repeated("SET KEY 1", pause=2)),
    Kind("`GET` at random times", repeated("GET KEY", pause=2), fsyncs=0),
    Kind("`SET IFEQ`", repeated("SET KEY 1 IFEQ 1")),
    Kind("`INCR`, one key", repeated("INCR shared")),
    Kind("transaction", repeated("MULTI", "INCR KEY", "GET shared", "EXEC")),
    Kind("script", repeated("EVAL LIMITER 1 KEY")),
    Kind("script, one key", repeated("EVAL LIMITER 1 shared")),
    Kind("script that reads", repeated("EVAL return(redis.call('GET',KEYS[1])) 1 KEY"), fsyncs=0),
    Kind("mixed pipeline", repeated(*["SET KEY 1", "MGET KEY shared"] * 4)),
    Kind("watcher", watch, follower_round_trips=1.5),
)
LOCK = "embedded lock hand-over"
ON_THE_PAGE = ("`SET`", "`GET`", LOCK)
"""The rows that ``--write`` measures."""


@dataclass(frozen=True)
class Cell:
    """A mean latency and its physical limit."""

    mean_ms: float
    limit_ms: float

    @property
    def meets_target(self) -> bool:
        """Whether the latency is at most 2 ms or 10 percent above the limit."""
        return round(self.mean_ms, 1) <= self.limit_ms + max(2, self.limit_ms / 10)

    def __str__(self) -> str:
        return f"{self.mean_ms:.1f}" if self.meets_target else f"**{self.mean_ms:.1f}**"


@contextmanager
def store_on(hardware: Hardware) -> Iterator[Callable[[Kind, bool, int], Cell]]:
    """Run three servers, and yield a function that measures one cell on them."""

    def measure(kind: Kind, at_leader: bool, clients: int) -> Cell:
        leader, follower, _ = cluster.by_role()
        round_trips = 1 if at_leader else kind.follower_round_trips
        limit_ms = round_trips * hardware.round_trip_ms + kind.fsyncs * hardware.fsync_ms
        load = Load(leader, leader if at_leader else follower, clients, limit_ms / 1000)
        return Cell(1000 * mean(simulation.run(kind.workload(load))), limit_ms)

    with patch.object(network, "LATENCY_S", NO_LATENCY_S), simulate(seed=1) as simulation:
        cluster = Operator(simulation.loop, simulation.disks, 3, **DEFAULTS)
        hardware.set_disks(cluster)
        for one, other in permutations(cluster.nodes, 2):
            cluster.loop.slow_s[str(one), str(other)] = hardware.one_way_s
        simulation.run(cluster.start())
        simulation.run(asyncio.sleep(SETTLE_S))
        yield measure


@dataclass
class Counter:
    """The object of the embedded members, of which only the locks are used."""

    value: int = 0

    @command
    def add(self) -> None:
        """Count."""
        self.value += 1


def lock_hand_over(hardware: Hardware, at_leader: bool, locks: int) -> Cell:
    """Time locks from the leader's release until a waiter holds them.

    That takes two writes. A waiter at a follower must also learn of the first, and forward its own.
    """
    limit_ms = (2 if at_leader else 3.5) * hardware.round_trip_ms + 2 * hardware.fsync_ms
    limit_s = limit_ms / 1000
    random = Random(0)

    async def hold(name: str, held: asyncio.Event) -> float:
        async with leader.host.lock(name):
            held.set()
            await asyncio.sleep(random.uniform(3, 4) * limit_s)
            return now()

    async def acquire(name: str, held: asyncio.Event) -> float:
        await held.wait()
        async with waiter.host.lock(name):
            return now()

    async def hand_over(name: str) -> float:
        held = asyncio.Event()
        released, acquired = await asyncio.gather(
            leader.call(partial(hold, name, held)), waiter.call(partial(acquire, name, held))
        )
        return acquired - released

    async def run() -> list[float]:
        await asyncio.sleep(SETTLE_S)
        await hand_over("warm-up")
        return await asyncio.gather(*(hand_over(f"lock{number}") for number in range(locks)))

    members = Simulation(Counter, strict=False, heartbeat=0.040, snapshot_entries=100_000)
    with patch.object(network, "LATENCY_S", (hardware.one_way_s,) * 2), members:
        hardware.set_disks(members._cluster)
        leader, follower, _ = members._cluster.by_role()
        waiter = leader if at_leader else follower
        return Cell(1000 * mean(members._simulation.run(run())), limit_ms)


def table(names: Sequence[str], networks: Sequence[Hardware]) -> str:
    """Measure the kinds of request with these names."""
    rows: dict[str, list[str]] = {}

    def add(name: str, at_leader: bool, cells: Sequence[Cell]) -> None:
        row = rows.setdefault(f"{name} | {'leader' if at_leader else 'follower'}", [])
        row.append(f"{' / '.join(map(str, cells))} ({cells[0].limit_ms:g})")

    kinds = [kind for kind in KINDS if kind.name in names]
    for hardware in networks:
        with store_on(hardware) as measure:
            for kind, at_leader in product(kinds, (True, False)):
                add(kind.name, at_leader, [measure(kind, at_leader, n) for n in CLIENTS])
        if LOCK in names:
            for at_leader in (True, False):
                add(LOCK, at_leader, [lock_hand_over(hardware, at_leader, n) for n in CLIENTS])
    titles = [f"round trip {h.round_trip_ms:g} ms, fsync {h.fsync_ms:g} ms" for h in networks]
    lines = [f"| request | at | {' | '.join(titles)} |", "|---|---|" + "---|" * len(titles)]
    lines += [f"| {name} | {' | '.join(row)} |" for name, row in rows.items()]
    return "\n".join(lines)


def main() -> None:
    """Print the table, and write it if asked to."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.store.latency", description=__doc__)
    parser.add_argument("word", nargs="?", default="", help="only rows with this in their name")
    parser.add_argument("--ms", type=float, nargs=2, metavar=("ROUND_TRIP", "FSYNC"))
    parser.add_argument("--write", action="store_true", help="write the main rows to BENCHMARKS.md")
    options = parser.parse_args()
    if options.write and (options.word or options.ms):
        parser.error("--write chooses its own rows and networks")
    every = ON_THE_PAGE if options.write else (*(kind.name for kind in KINDS), LOCK)
    names = [name for name in every if options.word in name]
    if not names:
        parser.error(f"no row has {options.word!r} in its name")
    if options.ms and not all(0 < ms <= 60 for ms in options.ms):
        parser.error("--ms takes times above 0 and up to 60, which the default timers allow")
    text = table(names, [Hardware(*options.ms)] if options.ms else HARDWARE)
    print(text)
    if options.write:
        replace_between(BEGIN, END, text)


if __name__ == "__main__":
    main()
