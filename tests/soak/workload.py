"""Clients of all kinds that work concurrently, and the checks of their results."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from random import Random

from impl.client import Client
from impl.testing.checks.linearizability import broken_keys
from impl.testing.workloads.clients import History, LibraryClient, PlainClient, use
from tests.soak.connection_state_workload import Sessions
from tests.soak.history_files_and_watcher import Watcher
from tests.soak.lock_workload import Lock
from tests.soak.pipeline_workload import Pipelines
from tests.soak.ttl_workload import ExpiringKeys

PREFIX = b"r:"
PAUSE_S, REST_S = 0.15, 1.0
"""Between requests, and between pipelines: the CPU time should go to faults, not to commands."""
QUIET_S = 2.0
"""All messages in flight have arrived after this time."""


class Clients:
    """Clients that may use any of some ports."""

    def __init__(self, ports: Sequence[int], random: Random) -> None:
        self._ports = ports
        self._random = random
        self._history = History()
        self._pipelines = Pipelines(ports, b"order:", random, REST_S)
        self._sessions = Sessions(ports, random)
        self._lock = Lock(ports, random)
        self._numbers: list[int] = []
        self.count = 0
        """How many results were checked."""

    @asynccontextmanager
    async def working(self) -> AsyncIterator[None]:
        """Run all clients during the block."""
        ports, random, ended = self._ports, self._random, asyncio.Event()
        self._watcher = Watcher(ports, PREFIX)
        self._watching = asyncio.create_task(self._watcher.run())
        self._keeper = PlainClient(ports, random)
        self._expiring = ExpiringKeys(self._keeper, PREFIX)
        await self._expiring.begin()
        clients = [*(PlainClient(ports, random) for _ in range(2)), LibraryClient(ports)]
        async with asyncio.TaskGroup() as group:
            for client in clients:
                group.create_task(use(client, self._history, PREFIX, random, ended, PAUSE_S))
            for others in (self._pipelines, self._sessions, self._lock):
                group.create_task(others.run(ended))
            group.create_task(self._increment(ended))
            yield
            ended.set()

    async def _increment(self, ended: asyncio.Event) -> None:
        """Increment a counter with ``impl.client``, many requests at once."""
        async with self._client() as client:

            async def increment() -> None:
                while not ended.is_set():
                    self._numbers.append(await client.increment("count"))
                    await asyncio.sleep(PAUSE_S)

            await asyncio.gather(*(increment() for _ in range(4)))

    def _client(self) -> Client:
        return Client([f"127.0.0.1:{port}" for port in self._ports], timeout_s=60)

    async def check(self) -> None:
        """Check all results. Raises ``AssertionError``."""
        once = list(range(1, len(self._numbers) + 1))
        assert sorted(self._numbers) == once, "an increment did not happen once"
        async with self._client() as client:
            assert int(await client.get("count") or 0) == len(once), "increments are lost"
            for sent in self._pipelines.sent:
                sent.check(await client.get(sent.key) or b"")
        await self._expiring.check()
        self._keeper.close()
        operations = self._history.take()
        self.count = len(operations) + len(once) + self._sessions.count + self._lock.count
        assert not (broken := broken_keys(operations)), f"{broken} are not linearizable"
        await asyncio.sleep(QUIET_S)
        missed = self._watcher.missed(operations)
        self._watching.cancel()
        self._watcher.close()
        assert not missed, f"the watcher did not get exactly one event for {missed}"
