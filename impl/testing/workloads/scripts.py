"""A client that executes operations as Lua scripts, which read a key and then write it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import closing, suppress
from itertools import count
from random import Random

from impl.testing.example.situations import Situation, Situations
from impl.testing.workloads.clients import NotExecuted, PlainClient, UnknownOutcome, Words, steps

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
    b"DELEX": b"""
        if redis.call('GET', KEYS[1]) ~= ARGV[2] then return 0 end
        return redis.call('DEL', KEYS[1])""",
}
"""Each script does what its command does, provided that scripts are atomic."""
DELAYS_S = 0.003, 0.01, 0.001, 0.03
"""How long a script follows the write with which it races."""
NO_CHANGE = b"DEL", b"never set"
"""A write that makes the reads behind it in a pipeline go through the log."""


def evaluation(words: Words, number: int) -> Words:
    """Return an EVAL that does what a command does. Successive numbers take different paths."""
    name, key, *arguments = words
    source = SCRIPTS[name]
    if number % 3 == 2:  # a new script that seems only to read runs at the node that receives it
        source = source.replace(b"'SET'", b"'S' .. 'ET'").replace(b"'DEL'", b"'D' .. 'EL'")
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
        client = PlainClient([self._port], Random(0))
        with closing(client), suppress(NotExecuted, UnknownOutcome):
            self._results.append(await client.send([words]))

    def check(self) -> None:
        """Check that no two increments have returned the same number."""
        results = self._results
        assert len(set(results)) == len(results), (
            f"an increment of {self._key!r} is lost: {results}"
        )


class ScriptClient(PlainClient):
    """Sends a script in place of each command that has one."""

    def __init__(self, ports: Sequence[int], random: Random, situations: Situations) -> None:
        super().__init__(ports, random)
        self._situations = situations
        self._numbers = count()

    async def ask(self, words: Words) -> object:
        name = words[0]
        if name not in SCRIPTS or steps(words) != [words]:
            return await super().ask(words)
        number = next(self._numbers)
        before = [NO_CHANGE] if name == b"GET" and number % 5 < 2 else []
        result = await self.send([*before, evaluation(words, number)])
        if name != b"GET" and result:
            self._situations.reach(Situation.SCRIPT)
        return result
