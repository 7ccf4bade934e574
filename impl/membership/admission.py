"""Peer admission: decides whose messages a node accepts, and under which server ID.

Connections know member numbers, and Raft knows server IDs. Every connection starts with an offer,
which has the sender's introduction and evidence. From these the rules of ``spec.identity`` and
``spec.fencing`` derive this node's identity, its fence, and the server behind each connection.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from functools import partial

from impl.membership.identity_files import IdentityStore
from impl.membership.invitation import Invitation, show_cluster
from impl.membership.legacy_handshake import (
    evidence_in,
    for_any_release,
    has_had_data,
    introduction_in,
    says_data_was_lost,
)
from impl.node.node import Node
from impl.transport.links import Peers
from impl.transport.wire import Checksum, NodeMessage, Offer, PeerMessage
from spec.divergence import are_current, overwrites_committed
from spec.fast_replace import replace
from spec.fencing import (
    Cause,
    Fence,
    after_rollback,
    after_takeover,
    check_evidence,
    defers_to,
    fence_of,
    have_diverged,
    why_ignored,
    with_history,
    with_own_mark,
    with_witnessed,
)
from spec.identity import (
    Identity,
    Introduction,
    as_identified,
    exchanges_messages,
    initialized,
    introduce,
    is_foreign,
    is_incarnation,
    may_campaign,
    member_numbers,
    member_of,
    next_identity,
    propose_cluster_id,
)
from spec.membership import peers as peers_of
from spec.messages import AppendEntries, InstallSnapshot
from spec.quorum import is_quorum
from spec.replacement import response_for_lost_partner
from spec.state import Configuration, Log, Server, ServerId

log = logging.getLogger(__name__)

BOOTSTRAP_WAIT_S = 1.5
"""How long a node listens before it bootstraps or leads alone; or an election timeout, if longer.

The members of an existing cluster try to connect to it at least this often.
"""

# Why a peer takes no part, as a predicate of the sentence "n2 ...".
LOST = "has lost its data"
FOREIGN = "belongs to another cluster"
OUTDATED = "runs a version without cluster IDs"
UNDECIDED = "has not joined a cluster yet"
REPLACED = "has a directory that was replaced"
DIVERGED = "has a log that contradicts this node's"
LATE = "started after the cluster was created, and has no vote until a quorum admits it"
_REASONS = {
    Cause.NO_CLUSTER: UNDECIDED,
    Cause.STALE_COPY: LOST,
    Cause.REPLACED: REPLACED,
    Cause.CONTRADICTED: DIVERGED,
}


class Admission:
    """The node's network: admits peers, and maps their member numbers to Raft server IDs.

    Call ``attach`` before anything else.
    """

    def __init__(
        self, peers: Peers, records: IdentityStore, initial: Configuration, invitation: Invitation
    ) -> None:
        """Set up peer admission; ``initial`` is the data directory's first configuration."""
        self._peers, self._records, self._initial = peers, records, initial
        self._invitation = invitation
        invitation.check_directory(records.identity)
        self.flush = peers.flush
        self.evidence = records.evidence
        self.introductions: dict[ServerId, Introduction] = {}
        """The introductions of the connected peers, by member number."""
        self.invited: dict[ServerId, Introduction] = {}
        """Those whose cluster this node may join, while it has none for good."""
        self.is_ready: Callable[[], bool] = lambda: False
        """Returns whether this node serves clients."""
        self.overwriting: set[ServerId] = set()
        """The connected peers that have tried to overwrite committed entries of this node."""
        self.exclusions: dict[ServerId, str] = {}
        """Why connected peers take no part, by member number."""
        self.has_waited = False
        self.checksums: tuple[Checksum, ...] | None = None
        """What an embedded member offers for comparison."""
        self.on_offer_received: Callable[[], None] = lambda: None
        """Called when an offer has arrived."""
        self._routes: dict[ServerId, ServerId] = {}
        """The member number at which each server is reached."""
        self._sources: dict[ServerId, ServerId] = {}
        """The server whose messages arrive from each member number."""
        self._is_storing = self._is_switching = False
        self._introduced: tuple[Identity, Server, Introduction] | None = None
        """The last introduction, with what it was derived from."""
        self._checked: dict[ServerId, tuple[Introduction, Offer]] = {}
        """The last offer of each peer whose evidence was checked, with this node's introduction."""
        self._summarized: Log | None = None
        """The log that the evidence describes, while its last term has no command."""

    def attach(self, node: Node) -> None:
        """Start to decide which peers are admitted, and to deliver their messages to ``node``."""
        self._node = node
        self._peers.gate = self
        self._peers.deliver = self._deliver
        self._peers.on_connected = self._peers.on_disconnected = self._on_connection

    def start(self) -> None:
        """Fence the node (bar it from Raft) if need be, and start the wait before bootstrapping."""
        self.note_history()
        self._update_fence()
        self._update_campaigning({})
        wait_s = max(BOOTSTRAP_WAIT_S, self._node.timing.election_timeout_s[1])
        self._node.clock.call_later(wait_s, self._end_wait)

    def _end_wait(self) -> None:
        self.has_waited = True
        self._reevaluate()

    @property
    def identity(self) -> Identity:
        """The data directory's identity (incarnation, server ID and cluster), as stored on disk."""
        return self._records.identity

    @property
    def introduction(self) -> Introduction:
        """What this node tells its peers about itself in the handshake, such as its identity."""
        identity, server, last = self.identity, self._node.server, self._introduced
        if last is None or last[0] is not identity or last[1] is not server:
            own = introduce(identity, server, may_bootstrap=self._invitation.may_bootstrap)
            last = self._introduced = identity, server, own
        return last[2]

    @property
    def storage_error(self) -> str:
        """Why the identity cannot be stored; empty if it can."""
        return self._records.error

    def server_at(self, member: ServerId) -> ServerId | None:
        """Return the Raft server ID of the admitted peer with this member number, if any."""
        return next((server for server, at in self._routes.items() if at == member), None)

    def participants(self) -> list[Introduction]:
        """Return what each admitted peer has said about itself in its handshake."""
        return [self.introductions[m] for m in self._routes.values() if m in self.introductions]

    def predecessor_witness(self) -> ServerId | None:
        """Return a connected peer that has seen an earlier directory of this member, if any."""
        for member, offer in sorted(self._peers.offers().items()):
            if says_data_was_lost(self.identity, offer) and not self.is_foreign(member, offer):
                return member
        return None

    def is_late(self, member: ServerId) -> bool:
        """Return whether an initial member has had no directory in this cluster so far."""
        identity = self.identity
        if identity.cluster is None or identity.is_upgraded:
            return False
        is_founder = member in member_numbers(identity.cluster)
        return member in self._node.server.configuration.old and not is_founder

    def serves_without(self, member: ServerId) -> bool:
        """Return whether this node is ready, and reaches a quorum that does not need a member."""
        server = self._node.server
        others = {i for i in (server.server_id, *self._routes) if member_of(i) != member}
        return self.is_ready() and is_quorum(server.configuration, others)

    # --- An operator's decisions ------------------------------------------------------------

    def create_cluster(self) -> bool:
        """Begin to store the ID of a new cluster, if that is possible now; return whether it is."""
        identity = initialized(self.introduction, self.invited.values())
        if identity is None or self._is_storing:
            return False
        self._store_identity(identity)
        return True

    def declare_lost(self, servers: frozenset[ServerId]) -> None:
        """Take over from these servers, and never admit them again."""
        self.evidence = after_takeover(self.evidence, servers)
        self.tick()

    def stop_awaiting(self, members: frozenset[ServerId]) -> None:
        """No longer admit the successors of these members, which a takeover has removed."""
        self.evidence = replace(self.evidence, awaited=self.evidence.awaited - members)
        self.save()

    def accept_rollback(self) -> None:
        """Make this node and its peers forget what any of them has acknowledged."""
        rollbacks = self.evidence.rollbacks + 1
        self.evidence = after_rollback(self.evidence, self._node.server, rollbacks)
        self.tick()

    # --- The node's network -----------------------------------------------------------------

    def send(self, to: ServerId, message: PeerMessage) -> bool:
        """Queue a message for a server; return ``False`` if it certainly will not be sent."""
        member = self._routes.get(to)
        if member is None:
            return self._respond_for_lost_partner(to, message)
        if type(message) is InstallSnapshot:  # the receiver needs the history that it covers
            self.note_history()
            self._peers.links[member].offer()
        elif type(message) is AppendEntries and self._note_opening():
            self._peers.offer_changes()
        return self._peers.send(member, message)

    def _note_opening(self) -> bool:
        """Update the evidence if the log's last term is just opening; return whether it did.

        Both ends of a connection must compare the openings before the next AppendEntries.
        """
        entries, openings = self._node.server.log, self.evidence.openings
        if entries is self._summarized:
            return False
        if are_current(entries, openings):
            self._summarized = None
            return False
        self._summarized = entries
        self.note_history()
        return self.evidence.openings != openings

    def _respond_for_lost_partner(self, to: ServerId, message: PeerMessage) -> bool:
        node = self._node
        if isinstance(message, NodeMessage):
            return False
        response = response_for_lost_partner(node.server, self.evidence.declared_lost, to, message)
        if response is not None:
            node.clock.call_soon(partial(node.receive, to, response))
        return response is not None

    def _deliver(self, member: ServerId, message: PeerMessage) -> None:
        source = self._sources.get(member)
        if source is None:
            return
        if type(message) is not AppendEntries:
            self._node.receive(source, message)
        elif overwrites_committed(self.evidence.history, self._node.server, message):
            self.overwriting.add(member)
            self._reevaluate()
        else:
            self._node.receive(source, message)
            if self._note_opening():
                self._reevaluate()

    def failures(self) -> Mapping[ServerId, str]:
        """Return the servers that cannot be reached now, each with the reason."""
        by_member, by_server = self._peers.failures(), {}
        for server in (*peers_of(self._node.server), *self._routes, *by_member):
            member = member_of(server)
            if member in by_member:
                by_server[server] = by_member[member]
            elif self.server_at(member) not in (None, server):
                by_server[server] = LATE if self.is_late(member) else LOST
        return by_server

    @property
    def spoken(self) -> Mapping[ServerId, int]:
        """The newest wire protocol version that each server supported when it last connected."""
        spoken, servers = self._peers.spoken, peers_of(self._node.server)
        known = [i for i in (*servers, *self._routes) if member_of(i) in spoken]
        return {**spoken, **{i: spoken[member_of(i)] for i in known}}

    def reached_by(self, server: ServerId) -> tuple[int, ...]:
        """Return the member numbers that another server says it can reach."""
        return self._peers.offers().get(member_of(server), Offer()).reaches

    def removed_by(self) -> ServerId | None:
        """Return the member number of a leader which says that this node is not a member."""
        return self._peers.removed_by()

    # --- The transport's gate ---------------------------------------------------------------

    def offer(self, peer: ServerId) -> Offer:
        """Return the handshake for a peer: this node's identity, data-loss evidence and so on."""
        own = self.introduction
        return Offer(
            introduction=own,
            evidence=for_any_release(self.evidence),
            checksums=self.checksums,
            serves_without=self.serves_without(peer),
            is_empty=not own.has_entries and own.identity.server_id is None,
            had_data=has_had_data(self.evidence, peer),
        )

    def on_offer(self) -> None:
        """Re-evaluate this node's identity, fencing and admitted peers after a handshake."""
        self._reevaluate()
        self.on_offer_received()

    def is_foreign(self, peer: ServerId, offer: Offer) -> bool:
        """Return whether a peer is in another cluster, or in one that this node may not join."""
        own, theirs = self.introduction, introduction_in(peer, offer)
        if own.has_entries or exchanges_messages(own, theirs):
            return is_foreign(own, theirs)
        return not self._invitation.covers(peer, offer)

    def is_admitted(self, peer: ServerId) -> bool:
        """Return whether messages from this member number count."""
        return peer in self._sources

    def _on_connection(self, member: ServerId) -> None:
        """Treat what was in flight as lost, since a connection has opened or closed."""
        self._checked.pop(member, None)
        self.overwriting.discard(member)
        if (source := self._sources.get(member)) is not None:
            self._node.disconnected(source)
        self._routes = {server: at for server, at in self._routes.items() if at != member}
        self._reevaluate()

    # --- Deciding ---------------------------------------------------------------------------

    def tick(self) -> None:
        """Update, store and send the evidence that reveals lost data; call it often each second."""
        self._checked.clear()  # this node may have committed what contradicts an earlier offer
        self._reevaluate()
        if self._records.error:
            self._choose_identity()
        self.save()
        self._peers.offer_changes()

    def save(self) -> None:
        """Store the evidence that reveals lost data, including all that peers have acknowledged."""
        self.note_history()
        self._collect_evidence(self._peers.offers())
        if self._node.is_term_durable or self.evidence.fence is not None:
            self._records.write_evidence(self.evidence)

    def note_history(self) -> None:
        """Record committed log positions in the data-loss evidence, before a snapshot hides it."""
        self.evidence = with_history(self.evidence, self._node.server)

    def close(self) -> None:
        """Store the evidence that reveals lost data a last time, at shutdown."""
        if self._node.is_term_durable or self.evidence.fence is not None:
            self._records.close(self.evidence)

    def _reevaluate(self) -> None:
        offers = self._peers.offers()
        before = self._node.fence, self._routes
        self.introductions = {m: introduction_in(m, offer) for m, offer in offers.items()}
        self.note_history()
        self.invited = self._invited_among(offers)
        if not self._records.error:  # after an error, only ``tick`` tries again
            self._choose_identity()
        self._collect_evidence(self._unchecked(offers))
        self._update_fence()
        self._update_routes(offers)
        self._update_campaigning(offers)
        if (self._node.fence, self._routes) != before:
            self._peers.offer_changes()

    def _unchecked(self, offers: Mapping[ServerId, Offer]) -> Mapping[ServerId, Offer]:
        """Return the offers whose evidence is still to be checked, and note them as checked.

        Under load each peer sends an offer at each tick. Checking all offers whenever one arrives
        would take time that is quadratic in the number of peers.
        """
        own, checked = self.introduction, self._checked
        self._checked = {member: (own, offer) for member, offer in offers.items()}
        return {m: offer for m, offer in offers.items() if checked.get(m) != (own, offer)}

    def _invited_among(self, offers: Mapping[ServerId, Offer]) -> dict[ServerId, Introduction]:
        if self.introduction.has_entries and self.identity.cluster is not None:
            return {}
        return {
            member: self.introductions[member]
            for member, offer in offers.items()
            if self._invitation.covers(member, offer)
            and not have_diverged(self.evidence, evidence_in(member, offer))
        }

    def _choose_identity(self) -> None:
        if self._is_storing:
            return
        own, others = self.introduction, self.introductions
        wanted = next_identity(
            own,
            self.invited.values(),
            [peer for member, peer in others.items() if member not in self.invited],
            has_waited=self.has_waited,
            had_data=not own.has_entries and self.predecessor_witness() is not None,
        )
        wanted = propose_cluster_id(wanted, self._node.server, others.values())
        if (
            own.has_entries
            and wanted.server_id != own.identity.server_id
            and self._node.disk_busy_s
        ):
            return  # a restart takes the whole log for durable
        if wanted != own.identity or self._records.error:
            self._store_identity(wanted)

    def _store_identity(self, wanted: Identity) -> None:
        changes_cluster = wanted.cluster != self.identity.cluster
        self._is_switching |= wanted.server_id != self.identity.server_id
        self._is_switching |= changes_cluster and not self.introduction.has_entries
        self._is_storing = True
        self._update_fence()
        self._records.write_identity(wanted, partial(self._on_identity_stored, self.identity))

    def _on_identity_stored(self, former: Identity) -> None:
        self._is_storing = False
        if self._records.error:
            return
        if self._is_switching:
            self._is_switching = False
            self._node.restart_as(as_identified(self.identity, self._node.server, self._initial))
        if self.identity.cluster not in (None, former.cluster):
            is_new = is_incarnation(self._node.server.server_id)
            message = "joined cluster %s as a new server" if is_new else "bootstrapped cluster %s"
            log.info(message, show_cluster(self.identity.cluster))
        self._reevaluate()
        self._peers.offer_changes()

    def _collect_evidence(self, offers: Mapping[ServerId, Offer]) -> None:
        server, own = self._node.server, self.introduction
        evidence = self.evidence
        if self._node.is_term_durable and self._node.fence is None:
            evidence = with_own_mark(evidence, server)
        for member, offer in offers.items():
            peer, theirs = introduction_in(member, offer), evidence_in(member, offer)
            if exchanges_messages(own, peer) and peer.identity.server_id is not None:
                evidence = check_evidence(evidence, server, theirs)
                if peer.has_entries or own.identity.cluster is not None:
                    evidence = with_witnessed(evidence, server, peer.identity.server_id, theirs)
        self.evidence = evidence

    def _update_fence(self) -> None:
        fence = fence_of(self.identity, self.evidence)
        if fence is None and self._is_switching:
            fence = Fence(cause=Cause.NO_CLUSTER)
        self._node.set_fence(fence)

    def _update_campaigning(self, offers: Mapping[ServerId, Offer]) -> None:
        server = self._node.server
        defers = any(
            defers_to(server, peer, evidence_in(member, offers[member]))
            for peer, member in self._routes.items()
            if member in offers
        )
        is_allowed = may_campaign(self.identity, server, has_waited=self.has_waited)
        self._node.may_campaign = is_allowed and not defers

    def _update_routes(self, offers: Mapping[ServerId, Offer]) -> None:
        """Map each peer connection to its Raft server ID, and notify the node of changes."""
        node, routes, sources = self._node, self._routes, self._sources
        exclusions = {member: self._why_excluded(member, offers[member]) for member in offers}
        self.exclusions = {member: reason for member, reason in exclusions.items() if reason}
        self._routes, self._sources = {}, {}
        for member, link in self._peers.links.items():
            # Version 3 answers no offer. Only a cluster without an ID sends to it all the same.
            if link.is_open and (to := self._server_in(member, link.answer or Offer())):
                self._routes[to] = member
            offer = self._peers.incoming_offer(member)
            if offer is not None and (source := self._server_in(member, offer)):
                self._sources[member] = source
        for server in self._routes.keys() - routes.keys():
            node.connected(server)
        for server in {*sources.values(), *routes} - {*self._sources.values(), *self._routes}:
            node.disconnected(server)

    def _server_in(self, member: ServerId, offer: Offer) -> ServerId | None:
        """Return the Raft server ID in a peer's handshake; ``None`` if it is not admitted."""
        peer = introduction_in(member, offer)
        is_admitted = self._node.fence is None and exchanges_messages(self.introduction, peer)
        return (
            peer.identity.server_id
            if is_admitted and not self._why_excluded(member, offer)
            else None
        )

    def _why_excluded(self, member: ServerId, offer: Offer) -> str:
        own, peer = self.introduction, introduction_in(member, offer)
        if own.identity.cluster is not None and offer.introduction is None:
            return OUTDATED
        if is_foreign(own, peer):
            return FOREIGN
        if own.identity.server_id is None:
            return ""
        if not exchanges_messages(own, peer):
            is_lost = own.identity.cluster is None and has_had_data(self.evidence, member)
            return LOST if is_lost else UNDECIDED
        cause = why_ignored(
            self.evidence, peer.identity.server_id or member, evidence_in(member, offer)
        )
        if cause is not None:
            return _REASONS[cause]
        return DIVERGED if member in self.overwriting else ""
