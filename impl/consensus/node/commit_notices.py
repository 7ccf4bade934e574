"""Decides when a commit gets a message of its own, so that followers apply the entry promptly.

Every entry carries the commit index. Among near members that are kept busy, an extra message would
almost double the work of a write, so there a commit waits briefly for the next entry.
"""

from asyncio import TimerHandle
from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from impl.consensus.clock.local import LoopClock
from impl.consensus.node.flow_control import FlowControl
from impl.consensus.node.requests.pacing import Pacer
from spec.state import Index

IDLE_S = 0.020
"""After this long without a commit, no further entry is expected."""
SERVICE_TIMES = 1.5
"""How long a commit waits for an entry: a little longer than that waits for its clients."""


@dataclass(eq=False)
class CommitNotices:
    """Asks a leader's flow control to announce commits."""

    clock: LoopClock
    pacer: Pacer
    replication: FlowControl
    schedule_turn: Callable[[], None]

    def __post_init__(self) -> None:
        self._index = Index(0)
        self._committed_at = -inf
        self._timer: TimerHandle | None = None

    def on_committed(self, index: Index) -> None:
        """Announce a commit now, or soon."""
        now = self.clock.now()
        is_busy = now - self._committed_at < IDLE_S
        self._index, self._committed_at = index, now
        if not (is_busy and self.pacer.is_near):
            self._announce()
        elif self._timer is None:
            wait_s = SERVICE_TIMES * self.pacer.service_s
            self._timer = self.clock.call_later(wait_s, self._on_timeout)

    def announce_in_this_turn(self) -> None:
        """Stop waiting: the commit leaves with this turn's entry, or else by itself."""
        self.replication.announced = self._index
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_timeout(self) -> None:
        self._timer = None
        # An entry may be about to follow, or applying and replying may have used up the wait.
        if wait_s := self.pacer.service_s if self.pacer.is_collecting else self.pacer.expecting_s:
            self._timer = self.clock.call_later(wait_s, self._on_timeout)
        else:
            self._announce()

    def _announce(self) -> None:
        self.announce_in_this_turn()
        self.schedule_turn()
