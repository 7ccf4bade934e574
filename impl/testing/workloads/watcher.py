"""A client that follows changes with ``XREAD``, and resumes at any node."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import closing, suppress
from random import Random
from typing import Any

import hiredis

from impl.client.connection import Connection
from impl.testing.example.situations import Situation, Situations
from impl.testing.workloads.clients import (
    REPLY_S,
    NotExecuted,
    PlainClient,
    UnknownOutcome,
    result_of,
)

KEYS = b"watched:a", b"watched:b"
BLOCK_MS = 300


class Watcher:
    """Watches two counters that rise together, so it must see a=1, b=1, a=2, b=2, and so on."""

    def __init__(self, ports: Sequence[int], random: Random, situations: Situations) -> None:
        self._ports, self._random, self._situations = ports, random, situations
        self._position = b"0"
        self._port: int | None = None
        self._seen: int | None = None
        """The number of the last change that it saw; ``None`` at first, and after ``TRIMMED``."""
        self._acknowledged = 0
        """How many changes there certainly are."""

    async def change(self) -> None:
        """Increment both counters in one transaction."""
        commands = [(b"MULTI",), *((b"INCR", key) for key in KEYS), (b"EXEC",)]
        client = PlainClient(self._ports, self._random)
        with closing(client), suppress(NotExecuted, UnknownOutcome):
            value = await client.send(commands)
            assert isinstance(value, int), f"a transaction is not atomic: it returns {value!r}"
            self._acknowledged = max(self._acknowledged, len(KEYS) * value)

    @property
    def is_behind(self) -> bool:
        """Whether it has yet to see a change that was acknowledged."""
        return self._seen is not None and self._seen < self._acknowledged

    async def poll(self) -> None:
        """Wait a moment for the next changes at any node, and check them."""
        port, was_behind = self._random.choice(self._ports), self.is_behind
        try:
            async with asyncio.timeout(REPLY_S):
                with closing(await Connection.open(f"127.0.0.1:{port}")) as connection:
                    reply = await self._read(connection)
        except (OSError, NotExecuted, UnknownOutcome):
            return
        if reply is None:
            is_missed = was_behind and self._seen is not None
            assert not is_missed, f"a watcher gets no changes after {self._position.decode()}"
            return
        if self._port not in (None, port):
            self._situations.reach(Situation.WATCHER_RESUMED)
        self._port = port
        ((_, changes),) = reply
        for position, fields in changes:
            self._check(dict(zip(fields[::2], fields[1::2], strict=True)))
            self._position = position

    async def _read(self, connection: Connection) -> Any:
        """Return the reply to ``XREAD``. Skip to the present if the position is too old."""
        options = "COUNT", self._random.choice([1, 3, 100]), "BLOCK", BLOCK_MS
        read = "XREAD", *options, "STREAMS", "watch:watched:", self._position
        (reply,) = await connection.ask_all([read])
        if not isinstance(reply, hiredis.ReplyError):
            return reply
        if not str(reply).startswith("TRIMMED"):
            return result_of(reply)
        self._situations.reach(Situation.WATCHER_TRIMMED)
        (revision,) = await connection.ask_all([("REVISION",)])
        self._position, self._seen = str(result_of(revision)).encode(), None
        return None

    def _check(self, change: dict[bytes, bytes]) -> None:
        number = len(KEYS) * (int(change[b"value"]) - 1) + KEYS.index(change[b"key"]) + 1
        is_next = self._seen in (None, number - 1)
        assert is_next, f"a watcher skips or repeats changes: number {number} follows {self._seen}"
        self._seen = number
