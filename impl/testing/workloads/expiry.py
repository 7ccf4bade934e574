"""A client that reads a key at the very moment when it expires."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress

from impl.testing.workloads.clients import NotExecuted, PlainClient, UnknownOutcome

TTL_MS = 40


async def read_around_expiry(one: PlainClient, other: PlainClient, key: bytes) -> None:
    """Check that a new key is gone once its node says that no time is left, and stays gone."""
    with closing(one), closing(other), suppress(NotExecuted, UnknownOutcome):
        await one.send([(b"SET", key, b"brief", b"PX", b"%d" % TTL_MS)])
        left_ms = await one.send([(b"PTTL", key)])
        assert isinstance(left_ms, int)
        assert left_ms != -1, f"a key has lost its time to live: {key!r}"
        await asyncio.sleep(min(max(left_ms, 0), TTL_MS) / 1000)
        left_ms = await one.send([(b"PTTL", key)])
        value = await one.send([(b"GET", key)])
        assert isinstance(left_ms, int)
        assert left_ms > 0 or value is None, f"an expired key is read: {key!r}"
        if value is None:
            assert await other.send([(b"GET", key)]) is None, f"an expired key returns: {key!r}"
