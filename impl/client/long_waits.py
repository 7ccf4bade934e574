"""Notices that a node or its connection has died, during a command that may take minutes.

The node is silent on that connection until the command ends. So the kernel probes the connection,
as far as the next proxy, and further connections probe the node itself.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager

import hiredis

from impl.client.connection import Connection, now

SILENCE_S = 10.0
"""A node that sends nothing on any connection for this time counts as dead."""
PROBE_S = 0.5
PROBES = 2
"""One connection may hang by itself. If two fall silent together, the command's has too."""

Connect = Callable[[], Awaitable[Connection]]


@contextmanager
def ending_if_dead(
    limit: asyncio.Timeout, connection: Connection, connect: Connect, silence_s: float
) -> Iterator[None]:
    """Let ``limit`` expire early if the node is silent. ``connect`` opens another connection."""
    connection.keep_alive(silence_s)
    watching = asyncio.create_task(_watch(limit, connection, connect, silence_s))
    try:
        yield
    finally:
        watching.cancel()


async def _watch(
    limit: asyncio.Timeout, connection: Connection, connect: Connect, silence_s: float
) -> None:
    heard_at = now()

    def on_answer() -> None:
        nonlocal heard_at
        heard_at = now()

    await asyncio.sleep(PROBE_S)
    probes = [asyncio.create_task(_probe(connect, silence_s, on_answer)) for _ in range(PROBES)]
    try:
        while (left_s := max(heard_at, connection.silent_since) + silence_s - now()) > 0:
            await asyncio.sleep(left_s)
    finally:
        for probe in probes:
            probe.cancel()
    if not limit.expired():
        limit.reschedule(now())


async def _probe(connect: Connect, silence_s: float, on_answer: Callable[[], None]) -> None:
    """Keep asking on one connection, and on a new one whenever that fails."""
    while True:
        try:
            async with asyncio.timeout(silence_s) as limit:
                with closing(await connect()) as connection:
                    while True:
                        await connection.ask_all([("RAFT", "LEADER")])  # even a full node answers
                        on_answer()
                        limit.reschedule(now() + silence_s)
                        await asyncio.sleep(PROBE_S)
        except ConnectionAbortedError, hiredis.ReplyError:
            on_answer()  # the node refuses another client, so it is alive
        except OSError:
            pass
        await asyncio.sleep(silence_s / 4)
