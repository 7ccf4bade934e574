"""Keys with a TTL, which must expire on time despite node and clock faults."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

from impl.testing.linearizability.requests import Words
from tests.soak.clients import RedisClient
from tests.support.plain_client import NotExecuted, UnknownOutcome

TTLS_MS = 4_000, 20_000, 600_000
TOLERANCE_MS = 1_000


@dataclass(frozen=True, slots=True)
class ExpiringKey:
    """A key whose TTL started between ``asked`` and ``answered``."""

    key: bytes
    ms: int
    asked: float
    answered: float


class ExpiringKeys:
    """The expiring keys of one client."""

    def __init__(self, client: RedisClient, prefix: bytes) -> None:
        self._client = client
        self._now = asyncio.get_running_loop().time
        self._keys = (prefix + b"life%d" % number for number in count())
        self._begun: list[ExpiringKey] = []

    async def begin(self) -> None:
        """Write the keys."""
        for ms in TTLS_MS:
            while True:
                key = next(
                    self._keys
                )  # a new key for each attempt, since an earlier one may arrive late
                asked = self._now()
                if await self._ask((b"PSETEX", key, b"%d" % ms, b"x")) == "OK":
                    self._begun.append(ExpiringKey(key, ms, asked, self._now()))
                    break

    async def check(self, behind_s: float = 0) -> None:
        """Raise ``AssertionError`` if a key has expired too early or too late.

        The cluster clock may legitimately be behind by ``behind_s``.
        """
        for written in self._begun:
            left_ms = None
            while left_ms is None:
                asked = self._now()
                left_ms = await self._ask((b"PTTL", written.key))
            answered = self._now()
            assert isinstance(left_ms, int)
            least = written.ms - 1000 * (answered - written.asked) - TOLERANCE_MS
            most = max(0, written.ms - 1000 * (asked - written.answered - behind_s)) + TOLERANCE_MS
            assert least <= max(0, left_ms) <= most, (
                f"{left_ms} ms are left: {least=} {most=} {written}"
            )

    async def _ask(self, words: Words) -> object:
        """Return the reply, or None if there is none."""
        with suppress(NotExecuted, UnknownOutcome):
            return await self._client.ask(words)
        return None
