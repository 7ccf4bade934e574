"""A client that executes operations as Lua scripts, which read a key and then write it."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from impl.testing.clients import PlainClient, Words, steps
from impl.testing.situations import Situation, Situations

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


class ScriptClient(PlainClient):
    """Sends a script in place of each command that has one."""

    def __init__(self, ports: Sequence[int], random: Random, situations: Situations) -> None:
        super().__init__(ports, random)
        self._situations = situations

    async def ask(self, words: Words) -> object:
        name, *arguments = words
        if name not in SCRIPTS or steps(words) != [words]:
            return await super().ask(words)
        result = await self.send([(b"EVAL", SCRIPTS[name], b"1", *arguments)])
        if name != b"GET" and result:
            self._situations.reach(Situation.SCRIPT)
        return result
