"""Peer admission: decides whose messages a node accepts, and under which server ID.

Connections know member numbers, and Raft knows server IDs. Every connection starts with an offer,
which has the sender's introduction and evidence. This module gives the offers to
``spec.recovery.protocol``, and applies its answers: the fence, and the server behind each
connection.
"""

from collections.abc import Callable, Mapping
from itertools import starmap

from impl.consensus.membership.exclusions import DIVERGED, LATE, LOST, RETURNED, why_excluded
from impl.consensus.membership.identity_files import IdentityStore
from impl.consensus.membership.invitation import Invitation
from impl.consensus.membership.keeper import Keeper
from impl.consensus.node.node import Node
from impl.consensus.transport.peers import Peers
from impl.consensus.transport.wire import Checksum, Offer
from spec._util.fast_replace import replace
from spec.membership import peers as peers_of
from spec.quorum import is_quorum
from spec.recovery import events, protocol
from spec.recovery.divergence import START
from spec.recovery.fencing import (
    Evidence,
    last_entry,
    may_lead,
)
from spec.recovery.identity import (
    Identity,
    Introduction,
    member_numbers,
    member_of,
)
from spec.state import Configuration, Follower, Leader, ServerId

BOOTSTRAP_WAIT_S = 1.5
"""How long a node listens before it bootstraps or leads alone; or an election timeout, if longer.

The members of an existing cluster try to connect to it at least this often.
"""


class Admission:
    """The transport's gate: exchanges offers, and decides which server each peer is."""

    def __init__(
        self,
        node: Node,
        peers: Peers,
        records: IdentityStore,
        initial: Configuration,
        invitation: Invitation,
    ) -> None:
        """Set up peer admission; ``initial`` is the data directory's first configuration."""
        self._node, self._peers, self.invitation = node, peers, invitation
        settings = events.Settings(
            initial=initial,
            may_bootstrap=invitation.may_bootstrap,
            waits_to_be_added=invitation.waits_to_be_added,
            nonce=peers.run or 0,
        )
        self.keeper = Keeper(node, records, settings)
        self.keeper.on_stored = self._on_identity_stored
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
        self.adding: set[ServerId] = set()
        """The member numbers that an operator has told this node to add."""
        self.learners: frozenset[ServerId] = frozenset()
        """The member numbers that the address book has as joining."""
        self.has_waited = False
        self.checksums: tuple[Checksum, ...] | None = None
        """What an embedded member offers for comparison."""
        self.on_offer_received: Callable[[], None] = lambda: None
        """Called when an offer has arrived."""
        self.routes: dict[ServerId, ServerId] = {}
        """The member number at which each server is reached."""
        self.sources: dict[ServerId, ServerId] = {}
        """The server whose messages arrive from each member number."""
        self._checked: dict[ServerId, Evidence] = {}
        """The evidence of each peer that was last checked."""
        self._ticked_with: object = None
        """The inputs of the last ``reevaluate``, if ``tick`` has called it."""
        peers.gate = self
        peers.on_connected = peers.on_disconnected = self._on_connection

    def start(self) -> None:
        """Fence the node (bar it from Raft) if need be, and start the wait before bootstrapping."""
        self.keeper.note_history()
        self._node.set_fence(protocol.fence(self.keeper.state, self._node.server))
        self._update_campaigning()
        wait_s = max(BOOTSTRAP_WAIT_S, self._node.timing.election_timeout_s[1])
        self._node.clock.call_later(wait_s, self._end_wait)

    def _end_wait(self) -> None:
        self.has_waited = True
        self.reevaluate()

    def _on_identity_stored(self) -> None:
        self.reevaluate()
        self._peers.offer_changes()

    @property
    def identity(self) -> Identity:
        """The data directory's identity."""
        return self.keeper.state.identity

    @property
    def introduction(self) -> Introduction:
        """What this node's offers say about its identity and its members."""
        return self.keeper.introduction

    @property
    def evidence(self) -> Evidence:
        """What this node's offers say about acknowledged data."""
        return self.keeper.state.evidence

    def connected(self) -> tuple[events.Peer, ...]:
        """Return the connected peers, as the protocol sees them."""
        return tuple(starmap(self._peer, self._peers.offers().items()))

    def _peer(self, member: ServerId, offer: Offer) -> events.Peer:
        return events.Peer(
            introduction=offer.introduction,
            evidence=offer.evidence,
            contact=self.invitation.contact_with(member, offer),
            # An offer omits the end of the log while its sender has a leader.
            last_entry=offer.last_entry or max(offer.evidence.history, default=START),
        )

    def server_at(self, member: ServerId) -> ServerId | None:
        """Return the Raft server ID of the admitted peer with this member number, if any."""
        return next((server for server, at in self.routes.items() if at == member), None)

    def participants(self) -> list[Introduction]:
        """Return what each admitted peer has said about itself in its handshake."""
        return [self.introductions[m] for m in self.routes.values() if m in self.introductions]

    def predecessor_witness(self) -> ServerId | None:
        """Return a connected peer that has seen an earlier directory of this member, if any."""
        settings, own = self.keeper.settings, self.introduction
        for member, offer in sorted(self._peers.offers().items()):
            if protocol.knows_predecessor(settings, own, self._peer(member, offer)):
                return member
        return None

    def is_adding(self, member: ServerId) -> bool:
        """Return whether an operator has said that this member is to join the cluster."""
        return member in self.adding or member in self.learners or member in self.evidence.awaited

    @property
    def awaits_newest_copy(self) -> bool:
        """Whether this node's log is older than the copy from which a rollback continues."""
        return not may_lead(self.evidence, last_entry(self._node.server))

    def is_late(self, member: ServerId) -> bool:
        """Return whether an initial member has had no directory in this cluster so far.

        Only directories of 0.4 to 0.11 can be in that state: there, a majority could bootstrap.
        """
        identity = self.identity
        if identity.cluster is None or identity.is_upgraded:
            return False
        is_founder = member in member_numbers(identity.cluster)
        return member in self._node.server.configuration.old and not is_founder

    def has_quorum(self) -> bool:
        """Return whether this node knows a leader, and has admitted a quorum."""
        node, server = self._node, self._node.server
        is_reached = is_quorum(server.configuration, {server.server_id, *self.routes})
        return is_reached and node.fence is None and node.leader_id is not None

    def serves_without(self, member: ServerId) -> bool:
        """Return whether this node is ready, and reaches a quorum that does not need a member."""
        server = self._node.server
        others = {i for i in (server.server_id, *self.routes) if member_of(i) != member}
        return self.is_ready() and is_quorum(server.configuration, others)

    def failures(self) -> Mapping[ServerId, str]:
        """Return the servers that cannot be reached now, each with the reason."""
        by_member, by_server = self._peers.failures(), {}
        for server in (*peers_of(self._node.server), *self.routes, *by_member):
            member = member_of(server)
            if member in by_member:
                by_server[server] = by_member[member]
            elif (present := self.server_at(member)) not in (None, server):
                is_back = present in self._node.server.configuration.old
                by_server[server] = RETURNED if is_back else LATE if self.is_late(member) else LOST
        return by_server

    def responsive_since(self, moment: float) -> frozenset[ServerId]:
        """Return the servers that have answered since then, and those declared lost.

        After a takeover this node responds on their behalf.
        """
        age_s, failures = self._peers.now() - moment, self._peers.failures()
        heard = {m for m, s in self._peers.heard_s().items() if s < age_s and m not in failures}
        return self.evidence.declared_lost.union(i for i, m in self.routes.items() if m in heard)

    # --- The transport's gate ---------------------------------------------------------------

    def offer(self, peer: ServerId) -> Offer:
        """Return the handshake for a peer: this node's identity, data-loss evidence and so on."""
        own, node = self.introduction, self._node
        return Offer(
            newest=self._peers.newest,
            introduction=own,
            evidence=self.evidence,
            checksums=self.checksums,
            serves_without=self.serves_without(peer),
            has_quorum=peer in self.exclusions and self.has_quorum(),
            is_adding=self.is_adding(peer) and peer not in own.members,
            last_entry=None if node.leader_id else last_entry(node.server),
        )

    def on_offer(self, peer: ServerId) -> None:
        """Re-evaluate this node's identity, fencing and admitted peers after a handshake."""
        if not self._handle_routine_offer(peer):
            self.reevaluate()
        self.on_offer_received()

    def is_foreign(self, peer: ServerId, offer: Offer) -> bool:
        """Return whether a peer is in another cluster, or in one that this node may not join."""
        settings, own = self.keeper.settings, self.introduction
        return protocol.is_outsider(settings, own, self._peer(peer, offer))

    def is_admitted(self, peer: ServerId) -> bool:
        """Return whether messages from this member number count."""
        return peer in self.sources

    def _on_connection(self, member: ServerId) -> None:
        """Treat what was in flight as lost, since a connection has opened or closed."""
        self.overwriting.discard(member)
        if (source := self.sources.get(member)) is not None:
            self._node.disconnected(source)
        self.routes = {server: at for server, at in self.routes.items() if at != member}
        self.reevaluate()

    # --- Deciding ---------------------------------------------------------------------------

    def tick(self) -> None:
        """Update, store and send the evidence that reveals lost data; call it often each second."""
        inputs = self._inputs()
        if inputs is None or inputs != self._ticked_with:
            self.reevaluate()  # this node may have committed what contradicts an earlier offer
        self._ticked_with = inputs
        self.keeper.write_identity()
        self.keeper.save()
        self._peers.offer_changes()

    def _inputs(self) -> object:
        """Return what may change without a call of ``reevaluate``; ``None`` unless a member."""
        node, own = self._node, self.introduction
        if node.fence or not own.has_entries or own.identity.cluster is None:
            return None
        role = node.server.role  # the rest of it changes with each heartbeat
        matched = role.match_index if isinstance(role, Leader) else None
        server = replace(node.server, role=Follower()), matched
        disk = node.is_term_durable, node.disk_busy_s > 0
        return server, disk, own, self.evidence, self._peers.offers(), frozenset(self.adding)

    def save(self) -> None:
        """Store the evidence that reveals lost data, including all that peers have acknowledged."""
        self.keeper.note_own_mark()
        self.compare(self._peers.offers())
        self.keeper.save()

    def compare(self, offers: Mapping[ServerId, Offer]) -> None:
        """Check this node against its peers' evidence, and record what they have acknowledged."""
        self.keeper.note_history()
        for member, offer in offers.items():
            self.keeper.handle(events.Handshake(self._peer(member, offer)))

    def command(self, event: events.Event) -> None:
        """Apply an operator's decision about the evidence, store it, and tell the peers."""
        self.keeper.handle(event)
        self.keeper.save()
        self.tick()

    def _handle_routine_offer(self, member: ServerId) -> bool:
        """Check the evidence of an admitted peer; return whether no decision needs another look.

        Under load each peer sends offers at each tick, in which only its marks have advanced.
        """
        offer, own = self._peers.latest_offer(member), self.introduction
        is_settled = own.has_entries and own.identity.cluster is not None
        is_admitted = member in self.sources and self.routes.get(self.sources[member]) == member
        if offer is None or not (is_settled and is_admitted):
            return False
        for each in self._peers.incoming_offer(member), self._peers.links[member].answer:
            if each is None or each.run != offer.run:
                return False
        if offer.introduction != self.introductions.get(member):
            return False
        if offer.evidence == self._checked.get(member):
            return True
        self._checked[member] = offer.evidence
        self.compare({member: offer})
        return not (self.evidence.fence or self._why_excluded(member, offer))

    def reevaluate(self) -> None:
        """Decide this node's identity, its fence and its routes from the offers of all peers."""
        offers, self._ticked_with = self._peers.offers(), None
        before = self._node.fence, self.routes
        self.introductions = {m: offer.introduction for m, offer in offers.items()}
        self.keeper.note_history()
        self.adding -= {
            m for m in self.sources if m in offers and self.introductions[m].has_entries
        }
        self.invited = self._invited_among(offers)
        has_waited = self.has_waited and not self._peers.outdated()  # it may have a cluster
        self.keeper.handle(events.Connected(peers=self.connected(), has_waited=has_waited))
        self.keeper.note_own_mark()
        self.compare(offers)
        self._checked = {member: offer.evidence for member, offer in offers.items()}
        self._node.set_fence(protocol.fence(self.keeper.state, self._node.server))
        self._update_routes(offers)
        self._update_campaigning()
        if (self._node.fence, self.routes) != before:
            self._peers.offer_changes()

    def _invited_among(self, offers: Mapping[ServerId, Offer]) -> dict[ServerId, Introduction]:
        settings, state, own = self.keeper.settings, self.keeper.state, self.introduction
        if own.has_entries and own.identity.cluster is not None:
            return {}
        return {
            member: offer.introduction
            for member, offer in offers.items()
            if protocol.is_invited_by(settings, state, own, self._peer(member, offer))
        }

    def _update_campaigning(self) -> None:
        self._node.timers.may_campaign = protocol.may_start_election(
            self.keeper.state, self._node.server, has_waited=self.has_waited
        )

    def _update_routes(self, offers: Mapping[ServerId, Offer]) -> None:
        """Map each peer connection to its Raft server ID, and notify the node of changes."""
        node, routes, sources = self._node, self.routes, self.sources
        exclusions = {member: self._why_excluded(member, offers[member]) for member in offers}
        self.exclusions = {member: reason for member, reason in exclusions.items() if reason}
        self.routes, self.sources = {}, {}
        for member, link in self._peers.links.items():
            if link.answer and (to := self._server_in(member, link.answer)):
                self.routes[to] = member
            offer = self._peers.incoming_offer(member)
            if offer is not None and (source := self._server_in(member, offer)):
                self.sources[member] = source
        for server in self.routes.keys() - routes.keys():
            node.connected(server)
        for server in {*sources.values(), *routes} - {*self.sources.values(), *self.routes}:
            node.disconnected(server)

    def _server_in(self, member: ServerId, offer: Offer) -> ServerId | None:
        """Return the Raft server ID in a peer's handshake; ``None`` if it is not admitted."""
        if member in self.overwriting:
            return None
        keeper, peer = self.keeper, self._peer(member, offer)
        return protocol.admitted_as(keeper.settings, keeper.state, self._node.server, peer)

    def _why_excluded(self, member: ServerId, offer: Offer) -> str:
        reason = why_excluded(self.introduction, self.evidence, member, offer)
        return reason or (DIVERGED if member in self.overwriting else "")
