"""A client that fills the store up to ``maxmemory``, with keys that expire soon."""

from __future__ import annotations

from contextlib import closing, suppress

from impl.testing.clients import NotExecuted, OutOfMemory, PlainClient, UnknownOutcome
from impl.testing.situations import Situation, Situations

SHARES = 3
"""So many values fill the quota."""
TTL_MS = 700


async def fill(client: PlainClient, quota: int, situations: Situations) -> None:
    """Write large values until one is refused, and check that the quota has limited them."""
    keys = [b"ballast:%d" % number for number in range(SHARES + 2)]
    value = b"x" * (quota // SHARES)
    with closing(client), suppress(NotExecuted, UnknownOutcome):
        try:
            for key in keys:
                await client.send([(b"SET", key, value, b"PX", b"%d" % TTL_MS)])
        except OutOfMemory:
            situations.reach(Situation.QUOTA)
        stored = await client.send([(b"EXISTS", *keys)])
        assert isinstance(stored, int)
        assert stored <= SHARES, f"the quota is exceeded: {stored} values of {len(value)} bytes"
