"""``raftctl`` and the Python client, on a cluster of one node, whose CPU time counts too."""

import asyncio
import io
from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing, closing, contextmanager, redirect_stdout, suppress
from typing import Any, NamedTuple, cast

import click

from benchmarks.growth.cases import Trial, case
from benchmarks.growth.library import LONG_S, hold
from benchmarks.store.cluster import Connection, ask, leader_of, processes, running, wait_for
from checked_raft import BlockingClient, Client
from impl.__main__ import main
from impl.store.cli.local_cluster import HOST, LocalCluster, choose_ports

BATCH = 1000


class Node(NamedTuple):
    """A running node."""

    port: int
    pids: list[int]

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"


@contextmanager
def node_with(trial: Trial, keys: int) -> Iterator[Node]:
    with running(LocalCluster.open(trial.folder / "cluster", size=1, port=7411)) as nodes:
        leader_of(nodes)
        node = Node(nodes.ports[1].clients, [nodes.processes[1].pid])
        fill(node.port, keys)
        yield node


def fill(port: int, keys: int) -> None:
    with closing(Connection(port)) as connection:
        for first in range(0, keys, BATCH):
            numbers = range(first, min(first + BATCH, keys))
            connection.pipeline([("SET", f"key {number}", number) for number in numbers])


def raftctl(node: Node, *words: object) -> None:
    """Run a command in this process."""
    endpoints = [] if words[1:2] in (("verify",), ("restore",)) else ["--endpoints", node.address]
    if code := main.main([*map(str, words), *endpoints], standalone_mode=False):
        raise SystemExit(f"raftctl {words[0]} exits with {code}")


@case("`raftctl import`: keys", 5000)
def import_keys(trial: Trial) -> None:
    port = choose_ports(1, 7421)[0].clients
    redis = ["redis-server", "--bind", HOST, "--port", str(port), "--save", ""]
    with processes([redis], trial.folder), node_with(trial, 0) as node:
        wait_for(lambda: ask(port, "PING"), "Redis")
        fill(port, trial.size)
        with trial.timed(node.pids):
            raftctl(node, "import", f"redis://{HOST}:{port}")


@case("`raftctl compact`, and `snapshot save`, `verify` and `restore`: keys", 30_000)
def back_up(trial: Trial) -> None:
    file, new = trial.folder / "backup", f"1={trial.folder / 'new'}"
    with node_with(trial, trial.size) as node, trial.timed(node.pids):
        raftctl(node, "compact")
        raftctl(node, "snapshot", "save", file)
        raftctl(node, "snapshot", "verify", file)
        raftctl(node, "snapshot", "restore", file, new, "--members", f"1={HOST}:1")


@case("`raftctl set` and `get`: KiB of a value", 100)
def set_and_get(trial: Trial) -> None:
    with node_with(trial, 0) as node, trial.timed(node.pids):
        for _ in range(20):
            raftctl(node, "set", "key", (trial.size << 10) * "x")
            raftctl(node, "get", "key")


@case("`raftctl del`: keys", 6000)
def delete(trial: Trial) -> None:
    with node_with(trial, trial.size) as node, trial.timed(node.pids):
        raftctl(node, "del", *(f"key {number}" for number in range(trial.size)))


@case("`raftctl log dump`: entries", 400)
def dump(trial: Trial) -> None:
    with node_with(trial, 0) as node:
        for number in range(trial.size):
            ask(node.port, "SET", "key", number)
        with trial.timed(node.pids):
            for _ in range(10):
                raftctl(node, "log", "dump", "--count", trial.size)


@case("`raftctl watch`: changes", 900)
def watch(trial: Trial) -> None:
    class UntilLastChange(io.StringIO):
        def write(self, text: str) -> int:
            if f'"key {trial.size - 1}"' in text:
                raise KeyboardInterrupt
            return super().write(text)

    with node_with(trial, trial.size) as node, trial.timed(node.pids):
        for _ in range(5):
            with suppress(click.Abort), redirect_stdout(UntilLastChange()):
                raftctl(node, "watch", "key", "--after", 0)


def with_client(trial: Trial, request: Callable[[Client, int], Awaitable[object]]) -> None:
    """Time so many requests of one client at once."""

    async def run(node: Node) -> None:
        async with Client([node.address], timeout_s=LONG_S) as client:
            await client.set("key", 0)
            with trial.timed(node.pids):
                await asyncio.gather(*(request(client, number) for number in range(trial.size)))

    with node_with(trial, 0) as node:
        asyncio.run(run(node))


@case("`Client`: writes at once", 1000)
def write_at_once(trial: Trial) -> None:
    with_client(trial, lambda client, number: client.set(f"key {number}", number))


@case("`Client`: watchers", 80)
def watchers(trial: Trial) -> None:
    async def await_change(client: Client, number: int) -> None:
        async with aclosing(cast(Any, client.watch(f"key {number}.", "0"))) as changes:
            await asyncio.gather(anext(changes), client.set(f"key {number}.", 1))

    with_client(trial, await_change)


@case("`Client`: locks that are held together", 100)
def hold_locks(trial: Trial) -> None:
    together = asyncio.Barrier(trial.size)
    with_client(trial, lambda client, n: hold(client.lock(str(n), ttl_s=LONG_S), together))


@case("`Client`: waiters for one lock", 20)
def wait_for_lock(trial: Trial) -> None:
    with_client(trial, lambda client, _: hold(client.lock("one"), asyncio.Barrier(1)))


@case("`BlockingClient`: writes in a row", 200)
def write_blocking(trial: Trial) -> None:
    with (
        node_with(trial, 0) as node,
        BlockingClient([node.address]) as client,
        trial.timed(node.pids),
    ):
        for number in range(trial.size):
            client.call(Client.set, "key", number)
