"""Clients whose guarantees go beyond linearizability: pipelines, a lock, client-side caches."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import combinations
from math import inf

from impl.client_connection import Connection, encode
from impl.testing.clients import REPLY_S, NotExecuted, PlainClient, UnknownOutcome, result_of

TTL_TOLERANCE_S = 0.5
"""By how much the cluster's time may differ from true time over the life of a lock."""


class Pipeline:
    """One connection that appends 1, 2, 3 and so on to its own key, without awaiting replies."""

    def __init__(self, port: int, key: bytes) -> None:
        self.key = key
        self.acknowledged: set[int] = set()
        self.refused: set[int] = set()
        self._port = port
        self._connection: Connection | None = None
        self._connecting = asyncio.Lock()
        self.sent = 0

    @property
    def is_open(self) -> bool:
        """Whether the pipeline can send. It never reconnects, as that could reorder commands."""
        return self._connection is None or self._connection.is_open

    async def send(self, count: int = 1) -> None:
        """Send so many more commands in one write, and record the replies that come."""
        with suppress(OSError):
            async with asyncio.timeout(2 * REPLY_S):
                async with self._connecting:
                    if self._connection is None:
                        self._connection = await Connection.open(f"127.0.0.1:{self._port}")
                numbers, self.sent = range(self.sent + 1, self.sent + count + 1), self.sent + count
                data = b"".join(encode(("APPEND", self.key, f"{n},")) for n in numbers)
                replies = self._connection.request(data, count)
                outcomes = await asyncio.gather(*replies, return_exceptions=True)
                for number, reply in zip(numbers, outcomes, strict=True):
                    if not isinstance(reply, ConnectionError):
                        self._record(number, reply)

    def _record(self, number: int, reply: object) -> None:
        try:
            result_of(reply)
            self.acknowledged.add(number)
        except NotExecuted:
            self.refused.add(number)
        except UnknownOutcome:
            pass

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()

    def check(self, value: bytes) -> None:
        """Check that each command took effect at most once, in order, and as its reply says."""
        numbers = [int(number) for number in value.split(b",")[:-1]]
        assert numbers == sorted(set(numbers)), f"pipelined writes are out of order: {numbers}"
        lost, executed = self.acknowledged - set(numbers), self.refused & set(numbers)
        assert not lost, f"acknowledged pipelined writes are lost: {lost} of {self.key!r}"
        assert not executed, f"refused pipelined writes took effect: {executed} of {self.key!r}"


@dataclass(slots=True)
class Attempt:
    """One ``SET lock NX PX``, in the loop's time."""

    ttl_s: float
    sent: float
    answered: float = inf
    is_granted: bool | None = None
    """``None`` while the outcome is unknown."""


class Lock:
    """A lock that is never released, so each holder has it for its whole time to live."""

    def __init__(self) -> None:
        self._attempts: list[Attempt] = []

    async def acquire(self, client: PlainClient, ttl_s: float) -> None:
        """Try once to take the lock with ``SET NX PX``, record the result, and close the client."""
        now = asyncio.get_running_loop().time
        self._attempts.append(attempt := Attempt(ttl_s, now()))
        words = b"SET", b"lock", b"held", b"NX", b"PX", b"%d" % (1000 * ttl_s)
        with closing(client), suppress(UnknownOutcome):
            try:
                attempt.is_granted = await client.send([words]) == "OK"
                attempt.answered = now()
            except NotExecuted:
                self._attempts = [other for other in self._attempts if other is not attempt]

    def check(self) -> None:
        """Check that no two holders overlap, and that each refusal has a possible holder."""
        granted = [attempt for attempt in self._attempts if attempt.is_granted]
        for one, other in combinations(granted, 2):
            assert any(
                second.answered >= first.sent + first.ttl_s - TTL_TOLERANCE_S
                for first, second in ((one, other), (other, one))
            ), f"the lock has two holders: {one} and {other}"
        possible = [attempt for attempt in self._attempts if attempt.is_granted is not False]
        for refused in self._attempts:
            assert refused.is_granted is not False or any(
                refused.sent <= holder.answered + holder.ttl_s + TTL_TOLERANCE_S
                for holder in possible
            ), f"the lock outlives its time to live: {refused} after {possible}"


class Cache:
    """A client-side cache on one connection with ``CLIENT TRACKING``."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._connection = _TrackingConnection()
        self._turn = asyncio.Lock()

    @property
    def values(self) -> Mapping[bytes, object]:
        """The cached values. All are dropped with the connection."""
        return self._connection.values if self._connection.is_open else {}

    def agrees_with(self, values: Mapping[bytes, object]) -> bool:
        """Return whether every cached value is among these."""
        return self.values.items() <= values.items()

    async def read(self, key: bytes, *, between_writes: bool = False) -> None:
        """Fetch a key, and keep its value until it is invalidated."""
        async with self._turn:
            try:
                async with asyncio.timeout(REPLY_S):
                    if not self._connection.is_open:
                        self._connection = await _TrackingConnection.open(f"127.0.0.1:{self._port}")
                        await self._connection.pipeline((b"HELLO", b"3"))
                        if (
                            await self._connection.pipeline((b"CLIENT", b"TRACKING", b"ON"))
                            != b"OK"
                        ):
                            raise ConnectionError("the server refused CLIENT TRACKING ON")
                    write = [(b"SET", b"cache", b"busy")] * between_writes
                    await self._connection.pipeline(*write, (b"GET", key), *write)
            except OSError:
                self._connection.close()


class _TrackingConnection(Connection):
    """Applies replies and invalidations to the cache in the order in which they arrive."""

    def __init__(self) -> None:
        super().__init__()
        self.values: dict[bytes, object] = {}
        self._requests: deque[tuple[bytes, ...]] = deque()

    async def pipeline(self, *commands: tuple[bytes, ...]) -> object:
        """Send commands in one write, and return the last reply."""
        self._requests += commands
        replies = self.request(b"".join(map(encode, commands)), len(commands))
        return (await asyncio.gather(*replies))[-1]

    def replied(self, reply: object) -> None:
        match reply:
            case [b"invalidate", list() | None as keys]:
                for key in keys or list(self.values):
                    self.values.pop(key, None)
            case _:
                name, key, *_ = self._requests.popleft()
                if name == b"GET" and not isinstance(reply, Exception):
                    self.values[key] = reply
                super().replied(reply)
