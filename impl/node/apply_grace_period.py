"""How long the other servers may be silent because they apply a large entry.

An entry is applied in one go: a server with 100,000 new keys answers nobody for a second. That must
not look like a failure, or one client's command would cost the leader its place.
"""

from __future__ import annotations

from impl.clock.local import LoopClock
from spec.log import entry_at, last_index
from spec.state import Command, Index, Leader, Server

APPLY_S_PER_BYTE = 5e-7
"""What applying takes at worst: many small keys, on a busy machine."""
SLOWER = 4
"""The others may take so many times as long."""
LARGE = 1 << 18
"""Less than this is applied before anybody notices."""
LATEST = 100
"""Entries that are looked at."""


class Grace:
    """See the module."""

    def __init__(self, clock: LoopClock) -> None:
        self._clock = clock
        self._others_apply_until = 0.0

    def applied_in(self, took_s: float) -> None:
        """To apply entries took long here; if this server leads, the others do it now."""
        self._others_apply_until = self._clock.now() + SLOWER * took_s

    def left_s(self, server: Server, applied: Index) -> float:
        """How long to wait for the others still."""
        if isinstance(server.role, Leader):
            return max(0.0, self._others_apply_until - self._clock.now())
        last = last_index(server.log)  # the leader may be applying what is not applied here yet
        latest = range(max(applied + 1, last - LATEST), last + 1)
        entries = [entry_at(server.log, Index(index)) for index in latest]
        size = sum(len(e.payload.data) for e in entries if e and isinstance(e.payload, Command))
        return size * APPLY_S_PER_BYTE if size >= LARGE else 0.0
