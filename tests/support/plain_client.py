"""A client that sends one command at a time, and says whether it has taken effect."""

import asyncio
from collections.abc import Sequence
from random import Random

import hiredis

from impl.addresses import split_address
from impl.client.connection import encode
from impl.client.failover import NOT_DONE
from impl.testing.linearizability.requests import Words

REPLY_S = 5.0
"""How long a client waits for a reply."""


class NotExecuted(Exception):
    """The command certainly did not take effect."""


class UnknownOutcome(Exception):
    """The command may have taken effect, or may still do so."""


def result_of(reply: object) -> object:
    """Return the result in a reply, or raise ``NotExecuted`` or ``UnknownOutcome``."""
    if not isinstance(reply, hiredis.ReplyError):
        return reply
    code = str(reply).partition(" ")[0]
    if code == "UNKNOWN":
        raise UnknownOutcome
    assert code in {*NOT_DONE, "OOM"}, f"a valid command was refused: {reply}"
    raise NotExecuted


class PlainClient:
    """An ordinary Redis client: it has one connection to any node, and never retries."""

    def __init__(self, addresses: Sequence[str], random: Random) -> None:
        self._addresses = addresses
        self._random = random
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def send(self, commands: Sequence[Words]) -> object:
        """Send commands in one write, and return the last result. Disconnect if one fails."""
        try:
            return await self._exchange(commands)
        except NotExecuted, UnknownOutcome:
            self.close()
            raise

    async def _exchange(self, commands: Sequence[Words]) -> object:
        if self._streams is None:
            try:
                host, port = split_address(self._random.choice(self._addresses))
                async with asyncio.timeout(REPLY_S):
                    self._streams = await asyncio.open_connection(host, port)
            except OSError:
                raise NotExecuted from None
        reader, writer = self._streams
        writer.write(b"".join(encode(words) for words in commands))
        parser = hiredis.Reader()
        replies: list[object] = []
        try:
            async with asyncio.timeout(REPLY_S):
                while len(replies) < len(commands):
                    parser.feed(await reader.readuntil(b"\n"))
                    while (reply := parser.gets()) is not False:
                        replies.append(result_of(reply))
        except OSError, EOFError, TimeoutError:
            raise UnknownOutcome from None
        return replies[-1]

    def close(self) -> None:
        """Close the connection. The next command opens another."""
        if self._streams is not None:
            self._streams[1].transport.abort()
            self._streams = None
