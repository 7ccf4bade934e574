"""A lock as the Redis documentation recommends it: one holder at a time, released by a script."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import count
from random import Random

from impl.testing.workloads.clients import NotExecuted, PlainClient, UnknownOutcome

RELEASE = b"""
if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0
"""
HOLDERS = 2
PAUSE_S = 0.2
TTL_S = 3.0
"""The time to live, which frees the lock if its holder does not return."""
TOLERANCE_S = 1.0
"""How far the cluster's time may differ from true time."""


class Lock:
    """Clients that compete for the lock."""

    def __init__(self, ports: Sequence[int], random: Random) -> None:
        self._ports = ports
        self._random = random
        self._holder = b""
        self.count = 0
        """How often it was taken."""

    async def run(self, ended: asyncio.Event) -> None:
        """Acquire and release the lock until ``ended`` is set. Raises ``AssertionError``."""
        async with asyncio.TaskGroup() as group:
            for number in range(HOLDERS):
                group.create_task(self._use(b"holder %d" % number, ended))

    async def _use(self, name: bytes, ended: asyncio.Event) -> None:
        client, now = PlainClient(self._ports, self._random), asyncio.get_running_loop().time
        take = b"NX", b"PX", b"%d" % (1000 * TTL_S)
        for number in count():
            if ended.is_set():
                break
            token, asked = b"%b, %d" % (name, number), now()
            holds_s = self._random.uniform(0, PAUSE_S)
            is_taken = await self._ask(client, b"SET", b"lock", token, *take) == "OK"
            if is_taken and now() + holds_s < asked + TTL_S - TOLERANCE_S:
                assert not self._holder, f"{self._holder!r} and {token!r} have one lock"
                self._holder = token
                self.count += 1
                await asyncio.sleep(holds_s)
                self._holder = b""
            # It may have been taken although no answer came.
            while await self._ask(client, b"EVAL", RELEASE, b"1", b"lock", token) is None:
                await asyncio.sleep(PAUSE_S)
            await asyncio.sleep(self._random.uniform(0, PAUSE_S))
        client.close()

    async def _ask(self, client: PlainClient, *words: bytes) -> object:
        """Return the reply; ``None`` if the outcome is unknown or the lock is held."""
        try:
            return await client.send([words])
        except (NotExecuted, UnknownOutcome):
            client.close()
            return None
