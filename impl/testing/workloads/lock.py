"""Clients that compete for a lock with a time to live."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import combinations
from math import inf

from impl.testing.workloads.clients import NotExecuted, PlainClient, UnknownOutcome

TTL_TOLERANCE_S = 0.5
"""By how much the cluster's time may differ from true time over the life of a lock."""


@dataclass(slots=True)
class Attempt:
    """One ``SET lock NX PX``, in the loop's time."""

    ttl_s: float
    sent: float
    answered: float = inf
    is_granted: bool | None = None
    """``None`` while the outcome is unknown."""


class Lock:
    """A lock that is never released, so each holder has it for its whole time to live."""

    def __init__(self) -> None:
        self._attempts: list[Attempt] = []

    @property
    def grants(self) -> int:
        """How often the lock was granted."""
        return sum(bool(attempt.is_granted) for attempt in self._attempts)

    async def acquire(self, client: PlainClient, ttl_s: float) -> None:
        """Try once to take the lock with ``SET NX PX``, record the result, and close the client."""
        now = asyncio.get_running_loop().time
        self._attempts.append(attempt := Attempt(ttl_s, now()))
        words = b"SET", b"lock", b"held", b"NX", b"PX", b"%d" % (1000 * ttl_s)
        with closing(client), suppress(UnknownOutcome):
            try:
                attempt.is_granted = await client.send([words]) == "OK"
                attempt.answered = now()
            except NotExecuted:
                self._attempts = [other for other in self._attempts if other is not attempt]

    def check(self) -> None:
        """Check that no two holders overlap, and that each refusal has a possible holder."""
        granted = [attempt for attempt in self._attempts if attempt.is_granted]
        for one, other in combinations(granted, 2):
            assert any(
                second.answered >= first.sent + first.ttl_s - TTL_TOLERANCE_S
                for first, second in ((one, other), (other, one))
            ), f"the lock has two holders: {one} and {other}"
        possible = [attempt for attempt in self._attempts if attempt.is_granted is not False]
        for refused in self._attempts:
            assert refused.is_granted is not False or any(
                refused.sent <= holder.answered + holder.ttl_s + TTL_TOLERANCE_S
                for holder in possible
            ), f"the lock outlives its time to live: {refused} after {possible}"
