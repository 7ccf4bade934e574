"""Ticks: empty entries that advance the time of the log, so that keys expire."""

from dataclasses import dataclass

from impl.consensus.clock.cluster import ClusterClock
from impl.consensus.node.core import RaftCore
from impl.consensus.node.requests.writes import Writes
from impl.machine import StateMachine


@dataclass(eq=False)
class Ticks:
    """Appends a tick at a leader, or asks the leader for one."""

    core: RaftCore
    machine: StateMachine
    time: ClusterClock
    writes: Writes

    def append_if_due(self) -> None:
        """Append an empty, timestamped entry if an expiry is due and no write is queued.

        The entry of a queued write has a timestamp too, and so does the work of a tick. But that of
        a prepared write may take long.
        """
        if (
            self.core.leads
            and self.time.is_checked()
            and all(write.is_prepared for write in self.writes.queue)
        ):
            due = self.machine.next_due()
            if due is not None and due <= self.time.now_ms():
                self.writes.add_as_leader((), lambda outcome: None)

    def request(self) -> None:
        """Ask the leader to append a timestamped entry now, since a read waits for an expiry."""
        if self.core.leads:
            self.append_if_due()
        elif self.core.leader_id is not None:
            self.time.ask(self.core.leader_id)
