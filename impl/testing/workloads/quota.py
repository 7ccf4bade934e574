"""A client that fills the store up to ``maxmemory``, with keys that expire soon."""

from __future__ import annotations

from contextlib import closing, suppress

from impl.testing.example.situations import Situation, Situations
from impl.testing.workloads.clients import NotExecuted, OutOfMemory, PlainClient, UnknownOutcome

SHARES = 3
"""So many values fill the quota."""
KEYS = [b"ballast:%d" % number for number in range(SHARES + 2)]
EXPIRY = b"PX", b"700"


async def fill(client: PlainClient, quota: int, situations: Situations) -> None:
    """Try to exceed the quota at once, and then step by step. Renew a lease when it is reached."""
    value = b"x" * (quota // SHARES)
    with closing(client), suppress(NotExecuted, UnknownOutcome):
        await _overshoot(client, len(value))
        await client.send([(b"SET", b"lease", b"held", *EXPIRY)])
        try:
            for key in KEYS:
                await client.send([(b"SET", key, value, *EXPIRY)])
        except OutOfMemory:
            situations.reach(Situation.QUOTA)
        await _renew(client)
        stored = await client.send([(b"EXISTS", *KEYS)])
        assert isinstance(stored, int)
        assert stored <= SHARES, f"the quota is exceeded: {stored} values of {len(value)} bytes"


async def _overshoot(client: PlainClient, length: int) -> None:
    """Check that a short transaction is refused if its values alone exceed the quota."""
    steps = [(b"SETRANGE", key, b"%d" % length, b"x") for key in KEYS]
    with suppress(OutOfMemory):
        await client.send([(b"MULTI",), *steps, (b"EXEC",)])
        raise AssertionError(f"a transaction exceeded the quota with {len(KEYS)} values")


async def _renew(client: PlainClient) -> None:
    try:
        await client.send([(b"SET", b"lease", b"held", b"IFEQ", b"held", *EXPIRY)])
    except OutOfMemory:
        raise AssertionError("the quota refused to renew a lease, which adds no data") from None
