"""No reply or close makes a real client repeat a write, in an outage or at a graceful stop.

ioredis and node-redis take part if npm can install them. ``execution/test_retrying_clients.py``
imitates go-redis.
"""

import asyncio
import json
import os
import signal
import subprocess
import sys
from contextlib import AsyncExitStack, closing, suppress
from pathlib import Path

import pytest
import redis

from tests.support import clients
from tests.support.processes import PATIENCE_S, SLOW, Nodes, eventually

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

FOLDER = Path(clients.__file__).parent
SHAPES = {
    "lone": ("alone", 1, 0),
    "short": ("pipeline", 20, 0),
    "transaction": ("transaction", 20, 0),
    "long": ("pipeline", 200, 8000),
}
"""The form, the number of increments, and the bytes between them."""
FAULT_AFTER_BYTES, BYTES_PER_S = 200_000, 1e6
REQUEST_TIMEOUT_S = 5


@pytest.fixture(scope="module", params=["redis-py", "ioredis", "redis"])
def program(request, tmp_path_factory):
    """Return the command of one library's client, with its environment."""
    if request.param == "redis-py":
        return [sys.executable, FOLDER / "increments.py"], os.environ
    folder = tmp_path_factory.mktemp("npm")
    install = ["npm", "install", "--prefix", folder, "--ignore-scripts", f"{request.param}@6"]
    try:
        subprocess.run(install, check=True, capture_output=True, timeout=PATIENCE_S)
    except OSError, subprocess.SubprocessError:
        pytest.skip(f"npm cannot install {request.param}")
    environment = os.environ | {"NODE_PATH": str(folder / "node_modules")}
    return ["node", FOLDER / "increments.cjs", request.param], environment


class Balancer:
    """Connects one client to the first node that accepts, on a link that the fault interrupts."""

    def __init__(self, ports: list[int]) -> None:
        self._ports, self._passed = ports, 0
        self.is_halfway, self.has_failed = asyncio.Event(), asyncio.Event()

    async def serve(self, from_client, to_client) -> None:
        with closing(to_client):
            for port in self._ports:
                with suppress(ConnectionRefusedError):
                    from_node, to_node = await asyncio.open_connection("127.0.0.1", port)
                    with closing(to_node):
                        sending = asyncio.create_task(self._copy(from_client, to_node, True))
                        await self._copy(from_node, to_client, False)
                        sending.cancel()
                    return

    async def _copy(self, reader, writer, is_request: bool) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)
                await writer.drain()
                if is_request:
                    self._passed += len(data)
                    await asyncio.sleep(len(data) / BYTES_PER_S)
                    if self._passed > FAULT_AFTER_BYTES:
                        self.is_halfway.set()
                        await self.has_failed.wait()


async def outcomes_through(fault, nodes: Nodes, program) -> dict[str, list[bool]]:
    """Begin the long pipeline before the fault, and the others during it."""
    command, environment = program
    leader = nodes.leader()
    ports = [leader.clients, *(node.clients for node in nodes.values() if node is not leader)]
    balancers, processes = {}, {}
    async with AsyncExitStack() as running, asyncio.timeout(PATIENCE_S):
        for shape, (form, count, pad) in SHAPES.items():
            balancers[shape] = Balancer(ports)
            server = await asyncio.start_server(balancers[shape].serve, "127.0.0.1", 0)
            running.callback(server.close)
            words = *command, server.sockets[0].getsockname()[1], form, shape, count, pad
            processes[shape] = process = await asyncio.create_subprocess_exec(
                *map(str, words), stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment
            )
            running.push_async_callback(end, process)
            assert await process.stdout.readline() == b"ready\n"

        def go_on() -> None:
            balancers["long"].has_failed.set()
            for shape in SHAPES.keys() - {"long"}:
                processes[shape].stdin.write(b"\n")

        processes["long"].stdin.write(b"\n")
        await balancers["long"].is_halfway.wait()
        with redis.Redis(port=leader.clients) as client:
            while not client.get("long0"):
                await asyncio.sleep(0.01)
        await fault(nodes, leader, go_on)
        return {
            shape: json.loads(await each.stdout.readline()) for shape, each in processes.items()
        }


async def end(process) -> None:
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()


async def lost_majority(nodes: Nodes, leader, go_on) -> None:
    others = [node for node in nodes.values() if node is not leader]
    for node in others:
        node.kill()
    await asyncio.sleep(2)  # the leader steps down, so that it refuses what follows
    go_on()
    await asyncio.sleep(REQUEST_TIMEOUT_S + 1)
    for node in others:
        node.start(nodes.first)


async def graceful_stop(nodes: Nodes, leader, go_on) -> None:
    leader.signal(signal.SIGTERM)
    await asyncio.sleep(0.2)
    go_on()
    assert await asyncio.to_thread(leader.wait) == 0


@pytest.mark.parametrize("fault", [lost_majority, graceful_stop])
def test_no_increment_counts_twice(program, fault, tmp_path):
    nodes = Nodes(tmp_path, 3, **SLOW, request_timeout=f"{REQUEST_TIMEOUT_S}s")
    try:
        nodes.start()
        outcomes = asyncio.run(outcomes_through(fault, nodes, program))
        with redis.Redis(port=nodes.leader().clients) as client:
            eventually(lambda: client.set("up", 1), "the cluster serves")
            for shape, successes in outcomes.items():
                values = client.mget(f"{shape}{n}" for n in range(len(successes)))
                assert set(values) <= {b"1", None}, shape
                assert all(value for value, ok in zip(values, successes, strict=True) if ok), shape
    finally:
        nodes.stop()
    assert any(outcomes["long"]), "a part was executed before the fault"
    assert not all(outcomes["long"]), "the fault has come in the middle of the pipeline"
