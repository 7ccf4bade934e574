"""Clients that vanish at any byte of any kind of command, and one that behaves well beside them."""

import asyncio
import socket
import struct
import time
from collections.abc import Sequence
from contextlib import suppress
from random import Random

from tests.support.processes import PATIENCE_S

LARGE = "x" * 100_000
SCRIPT = "return(redis.call('INCR',KEYS[1]))"
REQUESTS = {
    "local": ["PING", "CLIENT LIST"],
    "read": ["GET v:large", "MGET v:large v:large v:large v:count"],
    "scan": ["KEYS v:*"],
    "write": ["INCR v:count"],
    "large write": [f"SET v:large {LARGE}"],
    "pipeline": ["INCR v:count", "GET v:large"] * 20,
    "transaction": ["MULTI", "INCR v:count", "GET v:large", "EXEC"],
    "watched transaction": ["WATCH v:other", "MULTI", "INCR v:count", "SELECT 1", "EXEC"],
    "script": [f"EVAL {SCRIPT} 1 v:count"],
    "reading script": ["EVAL_RO return(redis.call('GET',KEYS[1])) 1 v:large"],
    "script in a transaction": ["MULTI", f"EVAL {SCRIPT} 1 v:count", "EXEC"],
    "blocked read": ["XREAD BLOCK 200 STREAMS watch:v:count $"],
    "tracking": ["HELLO 3", "CLIENT TRACKING ON", "GET v:count", "INCR v:count"],
    "subscription": ["SUBSCRIBE +switch-master"],
    "administration": ["RAFT STATUS"],
}
"""What a client sends before it vanishes. Its keys begin with ``v:``."""
ENDINGS = "reset", "half-close", "stop reading"
PAUSE_S = 0.02


def encoded(*commands: str) -> bytes:
    data = b""
    for words in map(str.split, commands):
        data += b"*%d\r\n" % len(words)
        data += b"".join(b"$%d\r\n%b\r\n" % (len(word), word.encode()) for word in words)
    return data


async def connect(address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    host, _, port = address.rpartition(":")
    return await asyncio.open_connection(host, int(port))


async def vanish(address: str, request: bytes, ending: str, random: Random) -> None:
    """Send a request up to some byte, or all of it, read some bytes of the replies, and end."""
    reader, writer = await connect(address)
    try:
        writer.write(request[: random.choice([None, None, random.randrange(len(request))])])
        with suppress(TimeoutError, asyncio.IncompleteReadError):
            async with asyncio.timeout(random.uniform(0, PAUSE_S)):
                await reader.readexactly(random.choice([0, 1, random.randrange(len(LARGE))]))
        if ending == "half-close":
            writer.write_eof()
        if ending != "reset":
            writer.transport.pause_reading()
            await asyncio.sleep(random.uniform(0, 5 * PAUSE_S))
        linger = struct.pack("ii", ending == "reset", 0)
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
    finally:
        writer.transport.abort()


async def keep_vanishing(address: str, random: Random, ended: asyncio.Event) -> int:
    """Go through each kind of request with each ending, until the end; return how many."""
    count = 0
    while True:
        cases = [(kind, ending) for kind in REQUESTS for ending in ENDINGS]
        for kind, ending in random.sample(cases, len(cases)):
            if ended.is_set():
                return count
            with suppress(OSError):  # the node may be down, or the connection may hang
                async with asyncio.timeout(1):
                    await vanish(address, encoded(*REQUESTS[kind]), ending, random)
                    count += 1
            await asyncio.sleep(random.uniform(0, PAUSE_S))


async def behave_well(address: str, seconds: float) -> None:
    """Increment a counter over one connection. Raise ``AssertionError`` if a reply is missing."""
    reader, writer = await connect(address)
    end, last = time.monotonic() + seconds, 0
    try:
        while time.monotonic() < end:
            writer.write(encoded("INCR v:count"))
            reply = await asyncio.wait_for(reader.readline(), PATIENCE_S)
            assert reply, f"{address} has closed the connection of a client that behaves well"
            if not reply.startswith(b"-"):  # a busy machine may cause an election
                assert int(reply[1:]) > last
                last = int(reply[1:])
            await asyncio.sleep(0.002)
    except OSError as error:
        raise AssertionError(f"no reply from {address}: {error!r}") from None
    finally:
        writer.transport.abort()


async def vanish_beside_good_clients(
    addresses: Sequence[str], random: Random, seconds: float
) -> int:
    """Let clients vanish at each node of a healthy cluster; return how many have."""
    ended = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        vanishing = [group.create_task(keep_vanishing(a, random, ended)) for a in 3 * [*addresses]]
        await asyncio.gather(*(behave_well(address, seconds) for address in addresses))
        ended.set()
    return sum(task.result() for task in vanishing)
