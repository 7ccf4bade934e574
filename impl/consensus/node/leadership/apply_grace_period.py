"""A grace period for servers that are silent because they are applying a large entry.

An entry is applied without yielding: a server that adds 100,000 keys is unresponsive for a second.
That must not look like a failure, or one client's command could depose the leader.
"""

from impl.consensus.clock.local import LoopClock
from spec.log import entry_at, last_index
from spec.state import Command, Index, Leader, Server

APPLY_S_PER_BYTE = 5e-7
"""The worst-case cost of applying: many small keys, on a busy machine."""
SLOWER = 4
"""Other servers may be slower by this factor."""
LATEST = 100
"""How many of the latest entries are examined."""


class ApplyGracePeriod:
    """Estimates how long other servers may still be busy applying entries."""

    def __init__(self, clock: LoopClock, heartbeat_s: float, min_bytes: int) -> None:
        self._heartbeat_s, self._min_bytes = heartbeat_s, min_bytes
        self._clock = clock
        self._others_apply_until = 0.0

    def applied_in(self, took_s: float) -> None:
        """Record a local apply, which other servers may still be doing, however short its entry."""
        if took_s > self._heartbeat_s:
            self._others_apply_until = self._clock.now() + SLOWER * took_s

    def left_s(self, server: Server, applied: Index) -> float:
        """Return the remaining grace period, in seconds."""
        measured_s = max(0.0, self._others_apply_until - self._clock.now())
        if isinstance(server.role, Leader):
            return measured_s
        last = last_index(server.log)  # the leader may be applying entries not yet applied here
        latest = range(max(applied + 1, last - LATEST), last + 1)
        entries = [entry_at(server.log, Index(index)) for index in latest]
        size = sum(len(e.payload.data) for e in entries if e and isinstance(e.payload, Command))
        return max(measured_s, size * APPLY_S_PER_BYTE if size >= self._min_bytes else 0.0)
