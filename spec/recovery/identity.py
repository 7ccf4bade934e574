"""Cluster identity: how a cluster is bootstrapped, and which server a data directory is.

Raft assumes that a server never loses its stable storage (§5.1). To keep that true, a server *is*
a data directory. Operators name a node by its *member number*; each new directory generates an
*incarnation* of that number. The directories that bootstrap a cluster are its *founders*, and only
they take their member number as server ID. Every other directory is a new server, whose ID is its
incarnation. So a lost disk is a server that has crashed permanently, which Raft tolerates, and
``spec.recovery.replacement`` replaces it by an ordinary membership change (§6).

The set of founders is the *cluster ID*. Nodes exchange an ``Introduction`` before any message, and
exchange messages only within one cluster. While its log is empty a node may still change its
identity: it keeps its term and its vote, so it forgets nothing. Its first entry binds it.

A node joins by *invitation*: only a cluster that it has reached at an address in its own settings,
whose ID it was given, or, failing both, that was told to add its member number, now or earlier. Any
other peer is a *caller*, which can only keep it from bootstrapping.

Directories of releases 0.1 to 0.3, and those that 0.4 restored, have no cluster ID. Their servers
use their member numbers, and the cluster gets an ID when all its voters have an incarnation.
"""

from collections.abc import Collection, Set
from dataclasses import dataclass

from spec._util.fast_replace import replace
from spec.log import last_index
from spec.membership import peers
from spec.quorum import is_quorum, members
from spec.raft import recover
from spec.state import Configuration, Leader, Server, ServerId

# --- Incarnations -------------------------------------------------------------------------------

MEMBER_BITS, NONCE_BITS = 32, 30
_INCARNATION = 1 << (MEMBER_BITS + NONCE_BITS)
"""The bit that distinguishes an incarnation from a member number; both fit into 63 bits."""

ClusterId = frozenset[ServerId]
"""The incarnations of the founders."""


def incarnation_of(member: ServerId, nonce: int) -> ServerId:
    """Return a unique ID for a new data directory: its member number plus a random nonce (§5.1).

    ``nonce`` is ``NONCE_BITS`` random bits. A member number that is too large to combine with it is
    returned unchanged, as an earlier release would use it.
    """
    if member >> MEMBER_BITS:
        return member
    return ServerId(_INCARNATION | nonce << MEMBER_BITS | member)


def is_incarnation(server_id: ServerId) -> bool:
    """Return whether a server ID names one data directory, not just a member number (§5.1)."""
    return server_id >= _INCARNATION


def member_of(server_id: ServerId) -> ServerId:
    """Return the member number of a server ID or an incarnation (§6)."""
    return ServerId(server_id % (1 << MEMBER_BITS)) if is_incarnation(server_id) else server_id


def member_numbers(server_ids: Collection[ServerId]) -> frozenset[ServerId]:
    """Return the member numbers of these servers (§6)."""
    return frozenset(map(member_of, server_ids))


def numbers_in(configuration: Configuration) -> tuple[ServerId, ...]:
    """Return the members of a configuration as operators name them, ascending (§6)."""
    return tuple(sorted(member_numbers(members(configuration))))


# --- What a node stores, and what it sends its peers --------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """The identity of a data directory. A change is durable before it is used or announced."""

    incarnation: ServerId
    server_id: ServerId | None = None
    """Its ID in Raft; ``None`` while it belongs to no cluster."""
    cluster: ClusterId | None = None
    has_seen_cluster: bool = False
    """Whether it saw an existing cluster while its log was empty. If so, it never bootstraps."""
    was_called: bool = False
    """Whether a cluster that it may not join has connected to it. If so, it never bootstraps."""
    is_upgraded: bool = False
    """Whether the cluster is older than its ID, so that some of its directories may lack the ID."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Introduction:
    """The handshake that a node sends each peer before any message, and after each change."""

    identity: Identity
    has_entries: bool
    is_member: bool = False
    """Whether it is a member according to its own log."""
    initial_members: frozenset[ServerId] = frozenset()
    """The members with which it would bootstrap a cluster; empty if it must not."""
    members: frozenset[ServerId] = frozenset()
    """The member numbers in its configuration."""


def introduce(identity: Identity, server: Server, *, may_bootstrap: bool) -> Introduction:
    """Return the handshake in which a node describes its identity and state to peers (§5.1).

    ``may_bootstrap`` is the operator's setting.
    """
    has_entries = last_index(server.log) > 0
    is_informed = identity.has_seen_cluster or identity.was_called
    is_candidate = may_bootstrap and not has_entries and not is_informed
    return Introduction(
        identity=identity,
        has_entries=has_entries,
        is_member=identity.server_id in server.configuration.old,
        initial_members=server.first_configuration.old if is_candidate else frozenset(),
        members=member_numbers(members(server.configuration)),
    )


def hears(own: Identity, peer: Identity) -> bool:
    """Return whether two nodes exchange Raft messages: only servers of one cluster do (§5.1)."""
    return own.server_id is not None and peer.server_id is not None and own.cluster == peer.cluster


def is_foreign(own: Introduction, peer: Introduction) -> bool:
    """Return whether two nodes are bound permanently to different clusters (§5.1)."""
    one, other = own.identity, peer.identity
    is_founder = one.incarnation in (other.cluster or ()) and one.cluster is None
    has_founder = other.incarnation in (one.cluster or ()) and other.cluster is None
    are_bound = own.has_entries and peer.has_entries and not _are_upgraded_together(one, other)
    return are_bound and one.cluster != other.cluster and not (is_founder or has_founder)


def _are_upgraded_together(one: Identity, other: Identity) -> bool:
    """Return whether two IDs were given to one cluster: only then do they share a directory."""
    shared = (one.cluster or frozenset()) & (other.cluster or frozenset())
    return one.is_upgraded and other.is_upgraded and bool(shared)


def exchanges_messages(own: Introduction, peer: Introduction) -> bool:
    """Return whether two nodes may exchange Raft messages, given their handshakes (§5.1).

    They must be in the same cluster. If both have entries, one may still lack the cluster ID that
    the other has just stored.
    """
    are_bound = own.has_entries and peer.has_entries and peer.identity.server_id is not None
    return not is_foreign(own, peer) if are_bound else hears(own.identity, peer.identity)


def may_campaign(identity: Identity, server: Server, *, has_waited: bool = True) -> bool:
    """Return whether a server may start an election (§5.2).

    Without a cluster ID, empty servers that elected each other would mix with the existing ones.
    A server that is a quorum by itself needs no peer's vote, so no peer could stop a stale copy
    from before the cluster grew. Like an empty node, it first waits for peers to connect.
    """
    if not has_waited and is_quorum(server.configuration, {server.server_id}):
        return False
    is_newcomer = identity.has_seen_cluster and last_index(server.log) == 0
    return identity.cluster is not None or not is_newcomer


def as_identified(identity: Identity, server: Server, initial: Configuration) -> Server:
    """Return the server, restarted under this identity with all its persistent state (§5.5).

    ``initial`` is the configuration with which the directory was created. A new server ignores it,
    and learns the members from the log.
    """
    server_id = identity.server_id or member_of(identity.incarnation)
    return recover(
        server_id=server_id,
        configuration=Configuration(old=frozenset()) if is_incarnation(server_id) else initial,
        current_term=server.current_term,
        voted_for=server.voted_for,
        log=server.log,
    )


# --- Choosing an identity -----------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Contact:
    """How a node and a peer have come to be connected."""

    has_given_id: bool | None = None
    """Whether the peer has the cluster ID in the node's settings; ``None`` if they have none."""
    is_at_listed_address: bool = False
    """Whether the node has reached the peer at the address in its settings."""
    is_at_stored_address: bool = False
    """Whether it has reached the peer at the address that it has learned from the log."""
    is_adding: bool = False
    """Whether an operator has told the peer to add the node."""


def is_invitation(
    own: Introduction, peer: Introduction, contact: Contact, *, waits_to_be_added: bool
) -> bool:
    """Return whether the settings of a node let it take the cluster ID of a peer (§5.1).

    A node ``waits_to_be_added`` if it is to join a cluster, but its settings list no other member.
    """
    if contact.has_given_id is not None:
        return contact.has_given_id
    if contact.is_at_listed_address:
        return True
    if own.has_entries:
        return contact.is_at_stored_address and member_of(peer.identity.incarnation) in own.members
    member = member_of(own.identity.incarnation)
    is_counted = member in peer.members and was_added(member, peer.identity)
    return waits_to_be_added and (contact.is_adding or is_counted)


def was_added(member: ServerId, identity: Identity) -> bool:
    """Return whether a member has joined the cluster of this identity after its creation (§6).

    Only then may it have been started to wait for its addition. A node that waits at the address of
    a founder is meant for another cluster.
    """
    return identity.cluster is not None and member not in member_numbers(identity.cluster)


def next_identity(
    own: Introduction,
    invited: Collection[Introduction],
    callers: Collection[Introduction] = (),
    *,
    has_waited: bool,
    had_data: bool = False,
) -> Identity:
    """Return the cluster ID and server ID that a node takes, given its connected peers (§5.1).

    It may join the cluster of the ``invited`` peers, whose logs must not have diverged from its
    own. ``has_waited`` says that it has run long enough for the members of an existing cluster to
    connect to it. ``had_data`` says that a peer has seen another directory of this member.
    """
    identity = own.identity
    if own.has_entries and identity.cluster is not None:
        return _agree_on_cluster_id(identity, [*invited, *callers])
    if own.has_entries:
        return _accept_cluster_id(own, invited, callers)
    others = [*invited, *(p for p in callers if is_in_cluster_of(identity, p))]
    existing = [p for p in others if p.identity.cluster is not None and knows_a_cluster(p)]
    if existing:
        return _join(identity, existing)
    without_id = [p for p in others if p.identity.cluster is None and _runs_without_id(p)]
    if without_id or not is_incarnation(identity.incarnation):
        return _join_without_id(own, without_id, had_data=had_data)
    if any(map(knows_a_cluster, callers)) and not identity.has_seen_cluster:
        return Identity(incarnation=identity.incarnation, was_called=True)
    if any(p.initial_members not in (set(), own.initial_members) for p in (*invited, *callers)):
        return identity  # the shorter list could be complete without the longer one
    if has_waited and own.initial_members:
        return _bootstrap(own, others)
    return identity


def knows_a_cluster(node: Introduction) -> bool:
    """Return whether a node's cluster exists, and is not merely proposed (§5.1)."""
    return node.has_entries or node.identity.has_seen_cluster


def is_in_cluster_of(identity: Identity, peer: Introduction) -> bool:
    """Return whether a peer has this node's cluster ID, and so needs no invitation (§5.1)."""
    return identity.cluster is not None and peer.identity.cluster == identity.cluster


def initialized(own: Introduction, invited: Collection[Introduction]) -> Identity | None:
    """Return the identity with which an operator's command creates a cluster, or ``None`` (§5.1).

    All initial members must be connected, be in no cluster, and list the same members. They join
    the new cluster as its founders, so each has a vote even if it is down from then on.
    """
    nodes = [own, *(p for p in invited if member_of(p.identity.incarnation) in own.members)]
    founders = frozenset(node.identity.incarnation for node in nodes)
    are_new = not any(knows_a_cluster(node) or node.identity.server_id for node in nodes)
    agree = all(node.members == member_numbers(founders) for node in nodes)
    if not (are_new and agree and all(map(is_incarnation, founders))):
        return None
    return replace(_in_cluster(own.identity, founders), has_seen_cluster=True)


def _in_cluster(identity: Identity, cluster: ClusterId) -> Identity:
    """Return the node's identity as a server of this cluster.

    A node that bootstrapped the cluster has its member number as server ID. Any other node has the
    unique ID of its data directory.
    """
    is_founder = identity.incarnation in cluster
    server_id = member_of(identity.incarnation) if is_founder else identity.incarnation
    return replace(identity, server_id=server_id, cluster=cluster)


def founder_of(cluster: ClusterId, member: ServerId) -> Identity:
    """Return the identity of a founder whose directory is created with its cluster ID (§5.1)."""
    (incarnation,) = (i for i in cluster if member_of(i) == member)
    return _in_cluster(Identity(incarnation=incarnation), cluster)


def _join(identity: Identity, existing: Collection[Introduction]) -> Identity:
    """Join the cluster of the peers; if they are in several, the one with most non-empty peers."""

    def _support(cluster: ClusterId) -> tuple[int, bool, list[ServerId]]:
        count = sum(p.has_entries and p.identity.cluster == cluster for p in existing)
        return count, cluster == identity.cluster, sorted(cluster)

    clusters = [p.identity.cluster for p in existing if p.identity.cluster is not None]
    if identity.has_seen_cluster and identity.cluster is not None:
        clusters.append(identity.cluster)
    chosen = max(clusters, key=_support)
    inside = [i for i in (identity, *(p.identity for p in existing)) if i.cluster == chosen]
    return replace(
        _in_cluster(identity, chosen),
        has_seen_cluster=True,
        was_called=False,
        is_upgraded=any(each.is_upgraded for each in inside),
    )


def _bootstrap(own: Introduction, others: Collection[Introduction]) -> Identity:
    """Bootstrap a cluster once all initial members are connected, all of them empty.

    A majority is not enough: the missing member may have the data of an existing cluster. Nodes
    that see the same directories derive the same ID. If a directory is lost before the first entry,
    the others derive it again.
    """
    founders = frozenset(p.identity.incarnation for p in (own, *others) if p.initial_members)
    is_complete = member_numbers(founders) == own.initial_members
    return _in_cluster(own.identity, founders) if is_complete else own.identity


def may_found_a_rival(member: ServerId, initial: Set[ServerId], cluster: Set[ServerId]) -> bool:
    """Return whether the loss of one member's disk could create a second cluster (§5.1).

    ``initial`` are the members with which it would bootstrap. If it needs nobody else, it must not
    belong to a ``cluster`` with other members.
    """
    return initial == {member} and initial < cluster


# --- Clusters without an ID ---------------------------------------------------------------------


def _runs_without_id(node: Introduction) -> bool:
    return node.identity.server_id is not None or node.identity.has_seen_cluster


def _join_without_id(
    own: Introduction, others: Collection[Introduction], *, had_data: bool
) -> Identity:
    """Join a cluster of an earlier release, which has no cluster ID, under the member number.

    A node whose number has had other data, or has a vote, may have lost that data. It stays outside
    until the cluster has an ID.
    """
    identity = own.identity
    is_waiting = identity.has_seen_cluster and identity.server_id is None
    if is_waiting or (identity.has_seen_cluster and identity.cluster is not None):
        return identity
    current = [p for p in others if is_incarnation(p.identity.incarnation) and knows_a_cluster(p)]
    has_vote = any(member_of(identity.incarnation) in p.members | own.members for p in current)
    can_get_id = all(is_incarnation(incarnation_of(member, 0)) for member in own.members)
    if had_data or (has_vote and can_get_id and identity.server_id is None):
        return Identity(incarnation=identity.incarnation, has_seen_cluster=True)
    has_seen_cluster = identity.has_seen_cluster or any(map(knows_a_cluster, others))
    if not (has_seen_cluster or own.initial_members):
        return identity
    return Identity(
        incarnation=identity.incarnation,
        server_id=member_of(identity.incarnation),
        has_seen_cluster=has_seen_cluster,
    )


def propose_cluster_id(
    identity: Identity, server: Server, others: Collection[Introduction]
) -> Identity:
    """Let the leader of a cluster without an ID create one, once all members support it (§6).

    The ID is the set of the data directories that take part at this moment. It travels in the
    handshake, and not in the log.
    """
    is_stable = server.configuration.new is None and (
        server.configuration_index <= server.commit_index
    )
    if identity.cluster is not None or not isinstance(server.role, Leader) or not is_stable:
        return identity
    wanted: Set[ServerId] = {server.server_id, *peers(server)}
    nodes = [identity, *(p.identity for p in others if member_of(p.identity.incarnation) in wanted)]
    present = member_numbers([node.incarnation for node in nodes])
    are_ready = all(is_incarnation(node.incarnation) and node.cluster is None for node in nodes)
    if not (are_ready and present.issuperset(members(server.configuration))):
        return identity
    founders = frozenset(node.incarnation for node in nodes if node.server_id is not None)
    return replace(_in_cluster(identity, founders), is_upgraded=True)


def _accept_cluster_id(
    own: Introduction, invited: Collection[Introduction], callers: Collection[Introduction]
) -> Identity:
    """Let a node with entries but no cluster ID adopt the ID that its cluster has got meanwhile.

    A directory that the ID does not list, such as a learner that was down, keeps its log and
    becomes a new server. So it has no vote that it could have forgotten. A second directory of a
    listed voter stays outside.
    """
    identity = own.identity
    for peer in (*invited, *callers):
        cluster = peer.identity.cluster
        if cluster is None or not peer.has_entries:
            continue
        is_rival = own.is_member and member_of(identity.incarnation) in member_numbers(cluster)
        may_follow = not is_rival and peer.identity.is_upgraded and peer in invited
        if identity.incarnation in cluster or may_follow:
            return replace(_in_cluster(identity, cluster), is_upgraded=True)
    return identity


def _agree_on_cluster_id(identity: Identity, others: Collection[Introduction]) -> Identity:
    """Take the greatest of the IDs that leaders have given to this node's upgraded cluster.

    A leader may be cut off before it announces its ID, and the next one may see other directories.
    The server ID stays as it is, so Raft is not affected.
    """
    related = [p.identity for p in others if _are_upgraded_together(identity, p.identity)]
    clusters = [each.cluster for each in (identity, *related) if each.cluster is not None]
    return replace(identity, cluster=max(clusters, key=precedence))


def precedence(cluster: ClusterId | None) -> tuple[int, list[ServerId]]:
    """Return the key by which the IDs of one upgraded cluster are ordered (§5.1)."""
    founders = sorted(cluster or ())
    return len(founders), founders
