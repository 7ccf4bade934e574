"""Pipelining clients, whose commands must take effect in the order sent."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from random import Random

import hiredis

from impl.testing.workloads.plain_client import REPLY_S, NotExecuted, UnknownOutcome, result_of
from tests.support.redis_commands import encoded

LONGEST = 200
"""Commands per connection: each grows the value, and the nodes' change history is bounded."""
AT_ONCE = 50
PAUSE_S = 0.02
REST_S = 0.3
"""Between two connections."""


@dataclass(slots=True)
class Sent:
    """What one connection has appended to its key: 1, 2, 3 and so on."""

    key: bytes
    acknowledged: list[int] = field(default_factory=list)
    refused: list[int] = field(default_factory=list)
    """The commands that were certainly not executed."""

    def check(self, value: bytes) -> None:
        """Check that each command took effect at most once, in the order sent."""
        found = [int(number) for number in value.split(b",")[:-1]]
        assert len(found) == len(set(found)), f"{self.key!r} has writes that ran twice: {found}"
        assert found == sorted(found), f"{self.key!r} is not in the order sent: {found}"
        lost = set(self.acknowledged) - set(found)
        assert not lost, f"{self.key!r} lacks acknowledged writes: {lost}"
        done = set(self.refused) & set(found)
        assert not done, f"{self.key!r} has writes that were refused: {done}"


class Pipelines:
    """A sequence of connections, each with its own key."""

    def __init__(
        self, ports: Sequence[int], prefix: bytes, random: Random, rest_s: float = REST_S
    ) -> None:
        self._ports = ports
        self._prefix = prefix
        self._random = random
        self._rest_s = rest_s
        self.sent: list[Sent] = []

    async def run(self, ended: asyncio.Event) -> None:
        """Run until ``ended`` is set."""
        for number in count():
            if ended.is_set():
                return
            sent = Sent(self._prefix + b"%d" % number)
            with suppress(OSError, EOFError, TimeoutError):
                async with asyncio.timeout(2 * REPLY_S):
                    await self._use(sent, ended)
            self.sent.append(sent)
            await asyncio.sleep(self._rest_s)

    async def _use(self, sent: Sent, ended: asyncio.Event) -> None:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self._random.choice(self._ports)
        )
        reading = asyncio.create_task(self._read_replies(reader, sent))
        try:
            last = 0
            while last < LONGEST and not ended.is_set() and not reading.done():
                numbers = range(last + 1, last + 1 + self._random.randint(1, AT_ONCE))
                writer.write(b"".join(encoded(b"APPEND", sent.key, b"%d," % n) for n in numbers))
                await writer.drain()
                last = numbers[-1]
                await asyncio.sleep(self._random.uniform(0, PAUSE_S))
            writer.write(encoded(b"PING"))
            await reading
        finally:
            reading.cancel()
            writer.transport.abort()

    async def _read_replies(self, reader: asyncio.StreamReader, sent: Sent) -> None:
        """Record the replies, which arrive in command order, up to that of PING."""
        parser = hiredis.Reader()
        number = 0
        while True:
            data = await reader.read(1 << 16)
            if not data:
                raise EOFError
            parser.feed(data)
            while (reply := parser.gets()) is not False:
                if reply == b"PONG":
                    return
                number += 1
                try:
                    result_of(reply)
                except NotExecuted:
                    sent.refused.append(number)
                except UnknownOutcome:
                    continue
                else:
                    sent.acknowledged.append(number)
