"""A client that pipelines writes, transactions, scripts and reads, and checks their order."""

import asyncio
from contextlib import closing, suppress
from itertools import count, islice
from random import Random
from typing import cast

from impl.client.connection import Connection, encode
from impl.store.redis.scripts.eval_commands import LONG_REPLY
from impl.testing.linearizability.requests import Words
from tests.support.plain_client import (
    REPLY_S,
    NotExecuted,
    PlainClient,
    UnknownOutcome,
    result_of,
)

PADDED_READ = b"return {redis.call('GET', KEYS[1]), ('x'):rep(%d)}" % LONG_REPLY
"""Its reply is so long that a thread renders it."""
AT_A_LIMIT = b"redis.call('APPEND', KEYS[1], '0,') redis.pcall('SETRANGE', KEYS[1], 2^30, 'x')"
"""It must change nothing."""
SCRIPTS = {
    b"GET": b"return redis.call('GET', KEYS[1])",
    b"APPEND": b"""
        local value = (redis.call('GET', KEYS[1]) or '') .. ARGV[1]
        redis.call('SET', KEYS[1], value)
        return #value""",
    b"INCR": b"""
        local number = (redis.call('GET', KEYS[1]) or 0) + 1
        redis.call('SET', KEYS[1], number)
        return number""",
}
"""Each script does what its command does, provided that scripts are atomic."""
DELAYS_S = 0.003, 0.01, 0.001, 0.03
"""How long a script follows the write with which it races."""


def evaluation(words: Words, number: int) -> Words:
    """Return an EVAL that does what a command does. Successive numbers take different paths."""
    name, key, *arguments = words
    source = SCRIPTS[name]
    if number % 3 == 2:  # a new script that seems only to read runs at the node that receives it
        source = source.replace(b"'SET'", b"'S' .. 'ET'")
        source += b" -- %d" % number
    if number % 2:  # the key is undeclared
        return b"EVAL", source.replace(b"KEYS[1]", b"ARGV[#ARGV]"), b"0", *arguments, key
    return b"EVAL", source, b"1", key, *arguments


class ContendedCounter:
    """A counter that a script increments while a plain increment is still on its way."""

    def __init__(self, port: int, key: bytes) -> None:
        self._port = port
        self._key = key
        self._races = count()
        self._results: list[object] = []

    async def race(self) -> None:
        """Increment the counter in both ways, a moment apart."""
        number, plain = next(self._races), (b"INCR", self._key)
        delay_s = DELAYS_S[number % len(DELAYS_S)]
        await asyncio.gather(self._send(plain, 0), self._send(evaluation(plain, number), delay_s))

    async def _send(self, words: Words, delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        client = PlainClient([f"127.0.0.1:{self._port}"], Random(0))
        with closing(client), suppress(NotExecuted, UnknownOutcome):
            self._results.append(await client.send([words]))

    def check(self) -> None:
        """Check that no two increments have returned the same number."""
        results = self._results
        assert len(set(results)) == len(results), (
            f"an increment of {self._key!r} is lost: {results}"
        )


def _append(key: bytes, number: int) -> list[Words]:
    """Return commands that append a number. The last reply has the new length."""
    append = b"APPEND", key, b"%d," % number
    match number % 5:
        case 2:
            return [evaluation(append, number)]
        case 3:
            return [(b"EVAL", AT_A_LIMIT, b"1", key), append]
        case 4:
            return [(b"MULTI",), append, (b"EXEC",)]
    return [append]


def _read(key: bytes, number: int) -> list[Words]:
    """Return the read that follows the append of a number, if one does."""
    reads: dict[int, Words] = {
        2: (b"GET", key),
        3: (b"MGET", key),
        5: evaluation((b"GET", key), number),
        6: (b"EVAL_RO", PADDED_READ, b"1", key),
        9: (b"GETRANGE", key, b"0", b"-1"),
    }
    return [reads[number % 13]] if number % 13 in reads else []


def _first_result(reply: object) -> object:
    if isinstance(reply, ConnectionError):
        raise UnknownOutcome
    return result_of(reply[0] if isinstance(reply, list) else reply)


def _numbers_in(value: bytes) -> list[int]:
    return [int(number) for number in value.split(b",")[:-1]]


class Pipeline:
    """One connection that appends 1, 2, 3 and so on to its own key, without awaiting replies."""

    def __init__(self, port: int, key: bytes) -> None:
        self.key = key
        self.acknowledged: set[int] = set()
        self.refused: set[int] = set()
        self._lengths: dict[int, int] = {}
        self._reads: dict[int, bytes] = {}
        """For a number, what its append and the read behind that have returned."""
        self._counter = ContendedCounter(port, key + b":count")
        """Its increments compete with the pipeline for the leader's next entry."""
        self._port = port
        self._connection: Connection | None = None
        self._connecting = asyncio.Lock()
        self.sent = 0

    @property
    def is_open(self) -> bool:
        """Whether the pipeline can send. It never reconnects, as that could reorder commands."""
        return self._connection is None or self._connection.is_open

    async def send(self, count: int = 1) -> None:
        """Send so many more appends and some reads in one write, and record the replies."""
        if count > 1:
            await asyncio.gather(self._send(count), self._counter.race())
        else:  # a scenario that sends step by step controls all requests
            await self._send(count)

    async def _send(self, count: int) -> None:
        with suppress(OSError):
            async with asyncio.timeout(2 * REPLY_S):
                async with self._connecting:
                    if self._connection is None:
                        self._connection = await Connection.open(f"127.0.0.1:{self._port}")
                numbers, self.sent = range(self.sent + 1, self.sent + count + 1), self.sent + count
                await self._exchange(self._connection, numbers)

    async def _exchange(self, connection: Connection, numbers: range) -> None:
        groups = [(n, _append(self.key, n), _read(self.key, n)) for n in numbers]
        commands = [words for _, append, read in groups for words in (*append, *read)]
        pending = connection.request(b"".join(map(encode, commands)), len(commands))
        replies = iter(await asyncio.gather(*pending, return_exceptions=True))
        for number, append, read in groups:
            *_, reply = islice(replies, len(append))
            self._record(number, reply)
            if read:
                with suppress(NotExecuted, UnknownOutcome):
                    self._reads[number] = cast(bytes, _first_result(next(replies)) or b"")

    def _record(self, number: int, reply: object) -> None:
        try:
            self._lengths[number] = cast(int, _first_result(reply))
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
        self._counter.check()
        numbers = _numbers_in(value)
        assert numbers == sorted(set(numbers)), f"pipelined writes are out of order: {numbers}"
        lost, executed = self.acknowledged - set(numbers), self.refused & set(numbers)
        assert not lost, f"acknowledged pipelined writes are lost: {lost} of {self.key!r}"
        assert not executed, f"refused pipelined writes took effect: {executed} of {self.key!r}"
        for number, length in self._lengths.items():
            is_at_end = _numbers_in(value[:length])[-1:] == [number]
            assert is_at_end, f"pipelined write {number} returned the length {length} of {value!r}"
        for number, read in self._reads.items():
            seen = set(_numbers_in(read))
            missed = {n for n in self.acknowledged if n <= number} - seen
            is_right = value.startswith(read) and not missed and max(seen, default=0) <= number
            assert is_right, f"the read behind pipelined write {number} got {read!r} of {value!r}"
