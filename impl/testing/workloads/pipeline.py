"""A client that pipelines writes, which must take effect in order."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from impl.client_connection import Connection, encode
from impl.testing.clients import REPLY_S, NotExecuted, UnknownOutcome, result_of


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
