"""Divergence detection: members compare checksums, and one that cannot be in a majority stops.

After commands were applied, the leader appends a *check* to the log. Every member that applies it
computes checksums of its state and of its results since the previous check, and sends them to its
peers in its offer. So the comparison changes nothing that is replicated. A member that knows of a
difference, and of no majority for its own copy, is in *dispute*: it answers nothing until further
members decide.

The last checksum on which a majority agreed is stored; see ``replay_check``.
"""

import logging
from collections.abc import Callable, Iterator
from functools import partial

from impl.consensus.member import Member
from impl.consensus.node.requests.writes import command_of
from impl.consensus.transport.wire import Checksum
from impl.embedding.member.base_state_machine import CHECK_TIME, Application, Digest
from impl.embedding.member.replay_check import ReplayCheck, differing, names_of
from spec.events import ClientRequest
from spec.log import last_index
from spec.recovery.identity import numbers_in
from spec.state import ServerId

log = logging.getLogger("impl.embedding.checksums")

INTERVAL_S = 1.0
"""The shortest time between two checks."""
IDLE_INTERVAL_S = 60.0
"""The time between checks without commands, which find a read that has changed the object."""
PAUSE_FACTOR = 50
"""Checks are this many times further apart than one takes."""
KEPT = 3
"""How many checksums a member offers, for peers that lag."""


class DivergenceDetector:
    """Compares checksums of this member's state with its peers', to detect that it has diverged."""

    def __init__(
        self, member: Member, application: Application, on_diverged: Callable[[str], None]
    ) -> None:
        self._member, self._node, self._application = member, member.node, application
        self._on_diverged = on_diverged
        self.replay = ReplayCheck(member.settings.data_dir, application, on_diverged)
        self.agreed_index = self.replay.state_index
        """The last check at which this copy was that of a majority."""
        self.saving = 0
        self.warning = ""
        """The last difference that has not stopped this member."""
        self.dispute = ""
        """A difference that no majority has decided yet."""
        self._logged: set[tuple[ServerId, str]] = set()
        self._own: dict[int, tuple[Checksum, dict[ServerId, Checksum]]] = {}
        """The last checksums by index, each with those of the peers."""
        self._compared: dict[ServerId, tuple[Checksum, ...]] = {}
        """What the peers offered at the last comparison."""
        self._previous = self._asked_index = 0
        self._finished_at, self._took_s = -float("inf"), 0.0
        application.on_called = self.replay.record_results
        application.on_check = self._on_check
        member.admission.checksums = ()
        member.admission.on_offer_received = self._on_offer

    def _on_offer(self) -> None:
        """Compare new checksums at once, since their sender may stop before the next tick."""
        offered = {peer: offer.checksums for peer, offer in self._member.peers.offers().items()}
        if offered != self._compared:
            self._compare()

    def tick(self) -> None:
        """Compare checksums with the peers, and request new ones if due; call it regularly."""
        self._compare()
        application, since_s = self._application, self._node.clock.now() - self._finished_at
        is_due = since_s >= max(INTERVAL_S, PAUSE_FACTOR * self._took_s)
        is_due |= application.may_have_overflowed
        is_stale = since_s >= IDLE_INTERVAL_S and not application.RESULTS_ARE_BINDING
        if is_due and (application.unchecked_bytes or is_stale or self._has_unchecked_peer()):
            self.request()

    def request(self) -> None:
        """As leader, log an entry that has all members checksum their state, unless one waits."""
        node = self._node
        if node.leads and node.applied_index >= min(self._asked_index, last_index(node.server.log)):
            node.handle(ClientRequest(commands=(command_of(CHECK_TIME, ()),)))
            self._asked_index = last_index(node.server.log)

    def _offered(self) -> dict[ServerId, tuple[Checksum, ...]]:
        """Return the state checksums that each connected member has sent in its handshake."""
        members, admission = numbers_in(self._node.server.configuration), self._member.admission
        return {
            peer: offer.checksums
            for peer, offer in self._member.peers.offers().items()
            if offer.checksums is not None and peer in members and admission.is_admitted(peer)
        }

    def _has_unchecked_peer(self) -> bool:
        """Return whether a peer sent no checksum for the last checked index, as when it lags."""
        return any(
            all(theirs.index != self._previous for theirs in offered)
            for offered in self._offered().values()
            if self._previous
        )

    def _on_check(self) -> None:
        """Checksum the state when the log entry that asks all members to do so is applied.

        This is skipped if such entries come in a burst, as when the log is replayed.
        """
        application, index = self._application, self._node.applied_index + 1
        parts = application.result_checksums
        is_growing = application.may_have_overflowed
        self._previous = index
        application.checked(index)
        is_rested = self._node.clock.now() - self._finished_at >= self._took_s * PAUSE_FACTOR / 10
        if is_rested or is_growing or index == self.replay.state_index:
            application.freeze_for(self._compute(index, parts))

    def _compute(self, index: int, parts: dict[str, int]) -> Iterator[int]:
        application, began_at = self._application, self._node.clock.now()
        digest = Digest(parts)
        yield from application.measure(digest)
        application.size, application.problems = digest.size, digest.problems
        self._finished_at = self._node.clock.now()
        self._took_s = self._finished_at - began_at
        self._record(Checksum(index, digest.checksums))

    def _record(self, own: Checksum) -> None:
        if not self.replay.check_state(own):
            return
        self._own = dict([*self._own.items(), (own.index, (own, {}))][-KEPT:])
        self._member.admission.checksums = tuple(checksum for checksum, _ in self._own.values())
        self._member.peers.offer_changes()
        self._compare()

    def _compare(self) -> None:
        if self._node.refusal is not None:
            return
        offered = self._compared = self._offered()
        size = len(numbers_in(self._node.server.configuration))
        for own, peers in self._own.values():
            for peer, checksums in offered.items():
                for theirs in checksums:
                    if theirs.index == own.index:
                        peers[peer] = theirs
            differences = {peer: differing(own, theirs) for peer, theirs in peers.items()}
            others = {
                p: parts for p in peers if (parts := self._application.binding(differences[p]))
            }
            if others and 2 * len(others) >= size:
                self._on_diverged(self._explain(own, others))
                return
            self._log(own, differences)
            disputed = {part for parts in others.values() for part in parts}
            supporters = [
                peer
                for peer, theirs in peers.items()
                if peer not in others and disputed <= theirs.parts.keys()
            ]
            if 2 * (1 + len(supporters)) > size:
                self._agree(own)
            elif others:
                self.dispute = self._explain(own, others)

    def _log(self, own: Checksum, differences: dict[ServerId, list[str]]) -> None:
        for peer, parts in differences.items():
            if parts and (peer, names_of(parts)) not in self._logged:
                self._logged.add((peer, names_of(parts)))
                self.warning = self._explain(own, {peer: parts})
                log.error("%s", self.warning)

    def _agree(self, own: Checksum) -> None:
        self.dispute = ""
        if own.index > self.agreed_index:
            self.agreed_index = own.index
            self.saving += 1
            self._member.files.write_in_background(
                partial(self.replay.save_state, own), self._on_saved
            )

    def _on_saved(self, _: bool) -> None:
        self.saving -= 1

    def _explain(self, own: Checksum, others: dict[ServerId, list[str]]) -> str:
        parts = names_of([part for each in others.values() for part in each])
        peers = " and ".join(f"n{peer}" for peer in sorted(others))
        after = self.agreed_index if self.agreed_index < own.index else 0
        commands = self._application.suspects(after)
        return (
            f"the copy of n{self._member.settings.member} has diverged from {peers} in its {parts}"
            f", in log entries {after + 1} to {own.index}{commands and f' (commands: {commands})'}"
        )
