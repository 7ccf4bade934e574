"""Keeps a node's ``Evidence`` up to date, by ``spec.recovery.fencing``, and stores it."""

from __future__ import annotations

from collections.abc import Mapping

from impl.consensus.membership.identity_files import IdentityStore
from impl.consensus.node.node import Node
from impl.consensus.transport.peers import Peers
from impl.consensus.transport.wire import Offer
from spec._util.fast_replace import replace
from spec.log import base_index
from spec.recovery.divergence import START, Position, are_current, signed
from spec.recovery.fencing import (
    Copy,
    Evidence,
    after_rollback,
    after_takeover,
    check_evidence,
    last_entry,
    newest_copy,
    summary_up_to,
    with_history,
    with_own_mark,
    with_summary_of,
    with_witnessed,
)
from spec.recovery.identity import Introduction, exchanges_messages
from spec.state import Server, ServerId, Snapshot


class EvidenceKeeper:
    """Collects the evidence that reveals lost data, from the node's log and its peers' offers."""

    def __init__(self, node: Node, records: IdentityStore, peers: Peers) -> None:
        self._node, self._records, self._peers = node, records, peers
        self._nonce = peers.run or 0
        self.evidence = records.evidence
        self._summarized: Server | None = None
        """The state that the evidence describes."""
        self._expected: tuple[Snapshot, Evidence] | None = None
        """The snapshot that is being received, with the evidence of its sender."""
        self._current: tuple[object, object] = None, None
        """The last log and evidence whose openings were found to be up to date."""

    def note_history(self) -> None:
        """Bring the summary of the log up to date. Call it before a snapshot hides entries."""
        server = self._node.server
        if server is not self._summarized:
            evidence = with_history(self.evidence, server)
            if self._expected is not None and server.log.snapshot == self._expected[0]:
                evidence = with_summary_of(evidence, server, self._expected[1])
                self._expected = None
            self.evidence = replace(
                evidence, openings=signed(evidence.openings, server, self._nonce)
            )
            self._summarized = server

    def expect_snapshot(self, snapshot: Snapshot, theirs: Evidence) -> None:
        """Keep the summary of a snapshot's entries, since its sender may be gone when it is due."""
        self.note_history()
        self._expected = snapshot, theirs

    def note_opening(self) -> None:
        """Bring the openings up to date. That is cheap enough to do for each message."""
        log, evidence = self._node.server.log, self.evidence
        if log is self._current[0] and evidence is self._current[1]:
            return
        if are_current(log, evidence.openings):
            self._current = log, evidence
        else:
            self.note_history()

    def note_own_mark(self) -> None:
        """Raise the mark that peers remember of this node to what is durable now."""
        if self._node.is_term_durable and self._node.fence is None:
            self.evidence = with_own_mark(self.evidence, self._node.server)

    def collect(self, own: Introduction, offers: Mapping[ServerId, Offer]) -> None:
        """Check this node against its peers' evidence, and record what they have acknowledged."""
        self.note_history()
        server, evidence = self._node.server, self.evidence
        for offer in offers.values():
            peer, theirs = offer.introduction, offer.evidence
            if exchanges_messages(own, peer) and peer.identity.server_id is not None:
                evidence = check_evidence(evidence, server, theirs)
                if peer.has_entries or own.identity.cluster is not None:
                    evidence = with_witnessed(evidence, server, peer.identity.server_id, theirs)
        self.evidence = evidence

    def save(self) -> None:
        """Store the evidence in the background, if it has changed."""
        if self._may_store():
            self._records.write_evidence(self.evidence)
        if compacted := base_index(self._node.server.log):
            self._records.write_compacted(summary_up_to(self.evidence, compacted))

    def close(self) -> None:
        """Store the evidence a last time, at shutdown."""
        if self._may_store():
            self._records.close(self.evidence)

    def _may_store(self) -> bool:
        return self._node.is_term_durable or self.evidence.fence is not None

    # --- An operator's decisions ------------------------------------------------------------

    def declare_lost(self, servers: frozenset[ServerId]) -> None:
        """Take over from these servers, and never admit them again."""
        self.evidence = after_takeover(self.evidence, servers)
        self.save()

    def stop_awaiting(self, members: frozenset[ServerId]) -> None:
        """No longer admit the successors of these members, which a takeover has removed."""
        self.evidence = replace(self.evidence, awaited=self.evidence.awaited - members)
        self.save()

    def accept_rollback(self, own: Introduction) -> None:
        """Make this node and its peers forget what was acknowledged, and elect the newest copy."""
        rollbacks, newest = self.evidence.rollbacks + 1, self._newest_copy(own)
        self.evidence = after_rollback(self.evidence, self._node.server, rollbacks, newest)
        self.save()

    def _newest_copy(self, own: Introduction) -> Position:
        copies = [
            Copy(evidence=offer.evidence, last_entry=offer.last_entry or _committed(offer))
            for offer in self._peers.offers().values()
            if offer.introduction.is_member and exchanges_messages(own, offer.introduction)
        ]
        if own.is_member:
            copies.append(Copy(evidence=self.evidence, last_entry=last_entry(self._node.server)))
        return newest_copy(copies)


def _committed(offer: Offer) -> Position:
    return max(offer.evidence.history, default=START)
