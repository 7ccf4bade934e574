"""``now()`` of a replicated object: the log's time, plus its *lag* behind the wall clocks.

Locks use the log's time, which never makes up for a pause. So that ``now()`` stays right, the
leader logs a greater lag once a quorum of wall clocks is ahead. The lag never shrinks.

It is stored in the announcements (``Coordination.announce``), which release 0.12 reads but ignores.
A member of that release would give commands another time, so the lag grows only when there is none,
and from then on such a peer is refused.
"""

from contextlib import suppress

from impl.consensus.clock.cluster import LONGEST_STEP_MS
from impl.consensus.member import Member
from impl.consensus.node.clock_correction import correct_clock, share_skew
from impl.consensus.transport.handshake import OLDEST_RELEASE
from impl.consensus.transport.wire import Release
from impl.embedding.classes.versions import LAG
from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from impl.embedding.objects.exactly_once_calls import Caller
from impl.errors import ClientError

FIRST_WITH_LAG = 0, 13
NO_MEMBER = 0
"""The number under which a lag is announced, so that no member's announcement is replaced."""


class ObjectTime:
    """Keeps ``now()`` close to the wall clocks, and from going back."""

    def __init__(self, machine: ObjectMachine, member: Member) -> None:
        self._machine, self._node, self._peers = machine, member.node, member.peers
        self.latest_ms = 0
        """The latest ``now()`` of a read at this member."""
        share_skew(self._node, lambda: -machine.coordination.lag_ms, self._can_correct)
        self._peers.oldest_release = self._oldest_release

    def of_read(self, log_ms: int, latest_ms: int) -> int:
        """Return ``now()`` for a read, given the cluster time and ``latest_ms`` at its start.

        This member's cluster clock goes back to the leader's, but ``now()`` must not.
        """
        machine = self._machine
        now_ms = max(max(log_ms, machine.time_ms) + machine.coordination.lag_ms, latest_ms)
        self.latest_ms = max(self.latest_ms, now_ms)
        return now_ms

    async def correct(self, caller: Caller) -> None:
        """Raise the lag whenever this member leads and finds it too small. It never returns."""

        async def set_skew(skew_ms: int) -> bool:
            term = self._node.server.current_term
            with suppress(ClientError):
                return await caller.as_leader(term, "announce", NO_MEMBER, {LAG: [-skew_ms]})
            return False

        await correct_clock(self._node, set_skew)

    def _can_correct(self, error_ms: int) -> bool:
        machine, offers = self._machine, self._peers.offers().values()
        announced = machine.coordination.commands
        return (
            -LONGEST_STEP_MS < error_ms < 0
            and all(LAG in announced.get(member, ()) for member in machine.members())
            and all(offer.release and offer.release >= FIRST_WITH_LAG for offer in offers)
        )

    def _oldest_release(self) -> Release:
        return FIRST_WITH_LAG if self._machine.coordination.lag_ms else OLDEST_RELEASE
