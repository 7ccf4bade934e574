"""Connections that use per-connection state: the database, watched keys and transactions.

Commands are pipelined. A one-page model of Redis predicts each reply. After the first error that a
fault explains, the rest of the connection is not checked.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import count
from random import Random

import hiredis

from impl.testing.workloads.clients import REPLY_S, NotExecuted, UnknownOutcome, Words, result_of
from tests.support.redis_commands import encoded

DATABASES = 3
NAMES = b"a", b"b"
LENGTH = 30
PAUSES = 0.2
REST_S = 1.0
"""Between two connections."""


class Model:
    """One connection, and the keys that only it uses."""

    def __init__(self) -> None:
        self.database = 0
        self.keys: defaultdict[tuple[int, bytes], list[bytes]] = defaultdict(list)
        """All values that a key has had."""
        self.watched: dict[tuple[int, bytes], int] = {}
        self.queue: list[Words] | None = None

    def answer(self, words: Words) -> object:
        """Apply a command, and return its reply."""
        match words:
            case [b"MULTI"]:
                self.queue = []
                return b"OK"
            case [b"DISCARD"]:
                self.queue, self.watched = None, {}
                return b"OK"
            case [b"EXEC"]:
                queue, watched = self.queue or [], self.watched
                self.queue, self.watched = None, {}
                if any(len(self.keys[place]) != number for place, number in watched.items()):
                    return None
                return [self.answer(each) for each in queue]
            case _ if self.queue is not None:
                self.queue.append(words)
                return b"QUEUED"
            case [b"SELECT", number]:
                self.database = int(number)
            case [b"UNWATCH"]:
                self.watched = {}
            case [b"PING"]:
                return b"PONG"
            case [name, key, *rest]:
                return self._use(name, (self.database, key), rest)
        return b"OK"

    def _use(self, name: bytes, place: tuple[int, bytes], rest: Sequence[bytes]) -> object:
        values = self.keys[place]
        value = values[-1] if values else b""
        match name:
            case b"GET":
                return value or None
            case b"WATCH":
                self.watched.setdefault(place, len(values))
            case b"SET":
                values.append(rest[0])
            case b"APPEND":
                values.append(value + rest[0])
                return len(values[-1])
        return b"OK"


def draw(random: Random, model: Model, prefix: bytes) -> Words:
    """Draw a command that is valid in the model's state."""
    key, value = prefix + random.choice(NAMES), b"%d" % random.randrange(100)
    found: list[Words] = [
        *[(b"GET", key), (b"SET", key, value), (b"APPEND", key, value), (b"PING",)],
        (b"SELECT", b"%d" % random.randrange(DATABASES)),
    ]
    if model.queue is None:
        found += [(b"WATCH", key), (b"WATCH", key), (b"MULTI",), (b"MULTI",), (b"UNWATCH",)]
    else:
        found += [(b"EXEC",), (b"EXEC",), (b"EXEC",), (b"DISCARD",)]
    return random.choice(found)


class Sessions:
    """One connection after the other, each with keys of its own."""

    def __init__(self, ports: Sequence[int], random: Random) -> None:
        self._ports = ports
        self._random = random
        self.count = 0
        """How many replies were checked."""

    async def run(self, ended: asyncio.Event) -> None:
        """Run until ``ended`` is set. Raises ``AssertionError``."""
        for number in count():
            if ended.is_set():
                return
            with suppress(OSError, EOFError, TimeoutError, NotExecuted, UnknownOutcome):
                async with asyncio.timeout(2 * REPLY_S):
                    await self._use(b"session%d:" % number)
            await asyncio.sleep(REST_S)

    async def _use(self, prefix: bytes) -> None:
        model = Model()
        port = self._random.choice(self._ports)
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        sent: list[tuple[Words, object]] = []
        try:
            for words in self._commands(model, prefix):
                sent.append((words, model.answer(words)))
                writer.write(encoded(*words))
                if self._random.random() < PAUSES:
                    await asyncio.sleep(self._random.choice([0, 0.003]))
            await self._check(reader, sent)
        finally:
            writer.transport.abort()

    def _commands(self, model: Model, prefix: bytes) -> Iterator[Words]:
        """Create all keys first: if a missing key is watched, EXEC may abort spuriously."""
        for database in range(DATABASES):
            yield b"SELECT", b"%d" % database
            yield from ((b"SET", prefix + name, b"0") for name in NAMES)
        yield from (draw(self._random, model, prefix) for _ in range(LENGTH))

    async def _check(
        self, reader: asyncio.StreamReader, sent: Sequence[tuple[Words, object]]
    ) -> None:
        parser = hiredis.Reader()
        for place, (words, expected) in enumerate(sent):
            while (reply := parser.gets()) is False:
                if not (data := await reader.read(1 << 16)):
                    raise EOFError
                parser.feed(data)
            if isinstance(reply, hiredis.ReplyError):
                result_of(reply)
            before = b"; ".join(b" ".join(words) for words, _ in sent[: place + 1]).decode()
            assert reply == expected, f"{words} gives {reply}, not {expected}, after {before}"
            self.count += 1
