"""Notices that a node or its connection has died, during a command that may take minutes.

The node is silent on that connection until the command ends. So the kernel probes the connection,
as far as the next proxy, and a second connection probes the node itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager

import hiredis

from impl.client.connection import Connection, now

SILENCE_S = 10.0
"""A node that sends nothing on either connection for this time counts as dead."""
PROBE_S = 0.5

Connect = Callable[[], Awaitable[Connection]]


@contextmanager
def ending_if_dead(
    limit: asyncio.Timeout, connection: Connection, connect: Connect, silence_s: float
) -> Iterator[None]:
    """Let ``limit`` expire early if the node is silent. ``connect`` opens a second connection."""
    connection.keep_alive(silence_s)
    watching = asyncio.create_task(_watch(limit, connection, connect, silence_s))
    try:
        yield
    finally:
        watching.cancel()


async def _watch(
    limit: asyncio.Timeout, connection: Connection, connect: Connect, silence_s: float
) -> None:
    await asyncio.sleep(PROBE_S)
    try:
        await _probe(connect, silence_s)
    except (ConnectionAbortedError, hiredis.ReplyError):
        return  # the node refuses another client, so it is alive
    except OSError:  # what has ended the second connection may have ended the first in silence
        await asyncio.sleep(PROBE_S)
    while (left_s := connection.silent_since + silence_s - now()) > 0:
        await asyncio.sleep(left_s)
    if not limit.expired():
        limit.reschedule(now())


async def _probe(connect: Connect, silence_s: float) -> None:
    """Keep asking on one connection, until that fails."""
    async with asyncio.timeout(silence_s) as limit:
        with closing(await connect()) as second:
            while True:
                await second.ask_all([("RAFT", "LEADER")])  # even a full node answers this
                limit.reschedule(now() + silence_s)
                await asyncio.sleep(PROBE_S)
