"""Chooses when a leader should transfer leadership, and to which member (D3.10)."""

import logging
from collections import Counter
from collections.abc import Container
from dataclasses import dataclass

from impl.consensus.clock.local import LoopClock
from impl.consensus.node.core import RaftCore
from impl.consensus.node.io_interfaces import Network
from impl.consensus.node.leadership.commit_stall import CommitStall
from impl.consensus.node.persistence import Persistence
from impl.consensus.node.snapshots.compaction import Compaction
from spec.events import TransferLeadership
from spec.extensions.transfer import successors
from spec.membership import peers
from spec.recovery.identity import member_of
from spec.state import ServerId

log = logging.getLogger("impl.node.node")

TRANSFER_RETRY_S = 1.0
"""The interval between attempts to transfer leadership, since each attempt blocks writes."""


@dataclass(eq=False, kw_only=True)
class Succession:
    """Offers leadership to the other members in turn."""

    core: RaftCore
    network: Network
    clock: LoopClock
    persistence: Persistence
    compaction: Compaction

    def __post_init__(self) -> None:
        self._attempts: Counter[ServerId] = Counter()
        """How often leadership was offered to each member."""
        self._next_transfer_at = 0.0
        self._stall = CommitStall(self.clock, self.network)

    def choose_successor(self, unhealthy: Container[ServerId] = ()) -> ServerId | None:
        """Choose a reachable successor (D3.10): prefer a healthy one, then the least tried."""
        if not self.core.leads:
            return None
        failures = self.network.failures()
        reachable = [i for i in successors(self.core.server) if i not in failures]
        return min(reachable, key=lambda i: (i in unhealthy, self._attempts[i]), default=None)

    def transfer_to_successor(self, reason: str, unhealthy: Container[ServerId] = ()) -> None:
        """Try to transfer leadership to another member; call it again until that succeeds."""
        if (
            self.clock.now() >= self._next_transfer_at
            and (successor := self.choose_successor(unhealthy)) is not None
        ):
            self._attempts[successor] += 1
            self._next_transfer_at = self.clock.now() + TRANSFER_RETRY_S
            log.warning("%s: transferring leadership to n%d", reason, member_of(successor))
            self.core.handle(TransferLeadership(to=successor))

    def transfer_if_disk_unhealthy(self, timeout_s: float) -> None:
        """Transfer leadership if this node's disk, or one that it needs, is full, hung or slow."""
        is_disk_full = self.compaction.is_overdue and self.compaction.failure
        is_slowest = self.persistence.is_slowest(self.core.server, timeout_s)
        if self.core.leads and (is_disk_full or is_slowest):
            self.transfer_to_successor("the disk is full, hangs or is slow")
        elif better := self._stall.better_leaders(self.core.server, timeout_s):
            reason = "too few of the reachable members store entries"
            self.transfer_to_successor(reason, unhealthy=set(peers(self.core.server)) - better)
