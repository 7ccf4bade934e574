"""The life of a node as pure functions: from an empty directory until another takes its place.

    step(settings, node, server, event) -> (node, effects)

This protocol stands between the network and ``spec.raft``. It changes no rule of Raft. It only
decides which server a process is, whose messages count, and whether it takes part at all. So what
Raft assumes stays true: a server never forgets what it has stored (§5.1).

The server (``impl.consensus.membership``) and the model of lost disks both run it. Between steps
they ask four questions: ``fence``, ``admitted_as``, ``may_start_election`` and ``wanted_changes``.
"""

from collections.abc import Collection, Container
from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import Receive
from spec.messages import AppendEntries, InstallSnapshot
from spec.recovery import divergence, events, fencing, identity, replacement
from spec.recovery.events import Effect, Event, Node, Peer, Settings
from spec.recovery.fencing import Cause, Copy, Fence
from spec.recovery.identity import Identity, Introduction
from spec.state import Server, ServerId

type Result = tuple[Node, tuple[Effect, ...]]

# --- An empty directory finds its cluster ---------------------------------------------------------


def introduction(settings: Settings, node: Node, server: Server) -> Introduction:
    """Return what a node says about itself in each handshake: only what is durable (§5.1)."""
    return identity.introduce(node.identity, server, may_bootstrap=settings.may_bootstrap)


def is_outsider(settings: Settings, own: Introduction, peer: Peer) -> bool:
    """Return whether a peer is in another cluster, or in one that the node may not join (§5.1)."""
    if own.has_entries or identity.exchanges_messages(own, peer.introduction):
        return identity.is_foreign(own, peer.introduction)
    return not _is_named(settings, own, peer)


def is_invited_by(settings: Settings, node: Node, own: Introduction, peer: Peer) -> bool:
    """Return whether a node may take the cluster ID of a peer (§5.1)."""
    # A directory of an earlier release has entries but no ID. Only its log tells whose it is.
    has_diverged = fencing.have_diverged(node.evidence, peer.evidence)
    return _is_named(settings, own, peer) and not has_diverged


def _is_named(settings: Settings, own: Introduction, peer: Peer) -> bool:
    waits = settings.waits_to_be_added
    return identity.is_invitation(own, peer.introduction, peer.contact, waits_to_be_added=waits)


def knows_predecessor(settings: Settings, own: Introduction, peer: Peer) -> bool:
    """Return whether a peer shows that this node's member has had another directory (§5.1)."""
    has_met = fencing.has_met_predecessor(own.identity, peer.evidence)
    return has_met and not is_outsider(settings, own, peer)  # other clusters use the same numbers


def on_connected(settings: Settings, node: Node, server: Server, now: events.Connected) -> Result:
    """Join the cluster of the peers, or create one with them (§5.1)."""
    own = introduction(settings, node, server)
    # Any other peer may be a stranger at a member's address. It can only prevent a bootstrap.
    invited = [peer.introduction for peer in now.peers if is_invited_by(settings, node, own, peer)]
    callers = [peer.introduction for peer in now.peers if peer.introduction not in invited]
    # Without a cluster ID, a server is its member number. The number must not pass to a second
    # directory, which would lack the votes and entries of the first.
    had_data = any(knows_predecessor(settings, own, peer) for peer in now.peers)
    wanted = identity.next_identity(
        own, invited, callers, has_waited=now.has_waited, had_data=had_data
    )
    return _store(node, identity.propose_cluster_id(wanted, server, [*invited, *callers]))


def on_init(settings: Settings, node: Node, server: Server, peers: Collection[Peer]) -> Result:
    """Create a cluster by command, since nodes that may not bootstrap never do (§5.1)."""
    own = introduction(settings, node, server)
    invited = [peer.introduction for peer in peers if is_invited_by(settings, node, own, peer)]
    return _store(node, identity.initialized(own, invited) or node.identity)


def _store(node: Node, wanted: Identity) -> Result:
    """Store an identity before it is used: after a crash, the node must be the same server."""
    if wanted == node.identity or node.pending is not None:
        return node, ()
    return replace(node, pending=wanted), (events.StoreIdentity(wanted),)


def is_switching(node: Node, server: Server) -> bool:
    """Return whether the identity that is being stored makes the node another server (§5.5)."""
    own, wanted = node.identity, node.pending
    if wanted is None:
        return False
    # A node with entries only learns the ID of its cluster. An empty one goes to another cluster.
    is_empty = fencing.last_entry(server) == divergence.START
    return wanted.server_id != own.server_id or (wanted.cluster != own.cluster and is_empty)


def on_identity_stored(settings: Settings, node: Node, server: Server) -> Result:
    """Take the new identity. Raft restarts, so that no vote for the former one counts (§5.5)."""
    assert node.pending is not None, "only a pending identity is stored"
    stored = replace(node, identity=node.pending, pending=None)
    if not is_switching(node, server):
        return stored, ()
    restarted = identity.as_identified(stored.identity, server, settings.initial)
    return stored, (events.RestartAs(restarted),)


# --- It takes part, and collects evidence ---------------------------------------------------------


def fence(node: Node, server: Server) -> Fence | None:
    """Return why Raft gets no events at all; ``None`` if it does (§5.1)."""
    stored = fencing.fence_of(node.identity, node.evidence)
    if stored is None and is_switching(node, server):
        return Fence(cause=Cause.NO_CLUSTER)  # or it would carry entries into the next cluster
    return stored


def may_start_election(node: Node, server: Server, *, has_waited: bool) -> bool:
    """Return whether a node that is not fenced passes its election timeouts to Raft (§5.2)."""
    # Voters refuse an older log too, but a copy may be a quorum by itself.
    is_recent = fencing.may_lead(node.evidence, fencing.last_entry(server))
    return is_recent and identity.may_campaign(node.identity, server, has_waited=has_waited)


def on_server_changed(settings: Settings, node: Node, server: Server) -> Node:
    """Summarise the log, so that it can be compared also after compaction (§7)."""
    evidence, expected = fencing.with_history(node.evidence, server), node.expected
    if expected is not None and server.log.snapshot == expected[0]:
        # A snapshot does not show the terms of its entries. Its sender knew them.
        evidence, expected = fencing.with_summary_of(evidence, server, expected[1]), None
    # A stale copy can elect a second leader for a term. Their entries may differ only later.
    openings = divergence.signed(evidence.openings, server, settings.nonce)
    return replace(node, evidence=replace(evidence, openings=openings), expected=expected)


def on_term_stored(node: Node, server: Server) -> Node:
    """Raise the mark by which peers would recognise an older copy of this directory (§5.1)."""
    if fence(node, server):
        return node
    return replace(node, evidence=fencing.with_own_mark(node.evidence, server))


# --- A peer may run on a copy, and so may the node ------------------------------------------------


def on_handshake(settings: Settings, node: Node, server: Server, peer: Peer) -> Node:
    """Check the node against a peer's evidence, and record what the peer has stored (§5.1)."""
    own, theirs = introduction(settings, node, server), peer.introduction
    if theirs.identity.server_id is None or not identity.exchanges_messages(own, theirs):
        return node  # another cluster's log says nothing about this one
    evidence = fencing.check_evidence(node.evidence, server, peer.evidence)
    # Without a cluster ID, a mark keeps all successors out. An empty directory is not worth that.
    if theirs.has_entries or own.identity.cluster is not None:
        peer_id = theirs.identity.server_id
        evidence = fencing.with_witnessed(evidence, server, peer_id, peer.evidence)
    return replace(node, evidence=evidence)


def admitted_as(settings: Settings, node: Node, server: Server, peer: Peer) -> ServerId | None:
    """Return the server ID under which a peer's messages count; ``None`` if they do not (§5.1)."""
    own, peer_id = introduction(settings, node, server), peer.introduction.identity.server_id
    if peer_id is None or fence(node, server):
        return None
    if not identity.exchanges_messages(own, peer.introduction):
        return None
    return None if fencing.why_ignored(node.evidence, peer_id, peer.evidence) else peer_id


def on_arrival(settings: Settings, node: Node, server: Server, arrived: events.Arrived) -> Result:
    """Pass a message to Raft, unless it shows what its sender's handshake could not (§5.4)."""
    message, history = arrived.message, node.evidence.history
    if isinstance(message, AppendEntries):
        # A leader that stale copies have elected has not committed its own entries yet.
        if divergence.overwrites_committed(history, server, message):
            return node, (events.Exclude(),)
    elif isinstance(message, InstallSnapshot):
        # The sender may be gone by the time that the snapshot is installed.
        node = on_server_changed(settings, node, server)
        node = replace(node, expected=(message.snapshot, arrived.evidence))
    elif fencing.asks_for_older_log(node.evidence, message):
        return node, ()
    return node, (Receive(source=arrived.source, message=message),)


def on_rollback(settings: Settings, node: Node, server: Server, peers: Collection[Peer]) -> Node:
    """Lift the fences of stale copies, and let only the newest of the voters lead (§5.4.1)."""
    own = introduction(settings, node, server)
    copies = [
        Copy(evidence=peer.evidence, last_entry=peer.last_entry)
        for peer in peers
        if peer.introduction.is_member and identity.exchanges_messages(own, peer.introduction)
    ]
    if own.is_member:
        copies.append(Copy(evidence=node.evidence, last_entry=fencing.last_entry(server)))
    number, newest = node.evidence.rollbacks + 1, fencing.newest_copy(copies)
    return replace(node, evidence=fencing.after_rollback(node.evidence, server, number, newest))


# --- A lost disk is replaced ----------------------------------------------------------------------
# Its successor has begun at the top of this file, and is now a new server that nobody counts.


def wanted_changes(
    node: Node, server: Server, admitted: Collection[Introduction], expected: Container[ServerId]
) -> list[replacement.Change]:
    """Return the changes that a leader makes by itself, once they ``can_commit`` (§6)."""
    arrived = replacement.newcomers(node.identity, server, admitted, expected)
    return replacement.repairs(server, arrived, node.evidence.declared_lost)


def on_unreachable(node: Node, server: Server, unsent: events.Unreachable) -> Result:
    """After a takeover, respond for the partner: a pair has no quorum to remove it (§6)."""
    lost, to = node.evidence.declared_lost, unsent.to
    response = replacement.response_for_lost_partner(server, lost, to, unsent.message)
    return node, () if response is None else (Receive(source=to, message=response),)


# --- The step -------------------------------------------------------------------------------------


def step(settings: Settings, node: Node, server: Server, event: Event) -> Result:
    """Return the node after an event, and what its driver must do. ``server`` is only read."""
    match event:
        case events.Arrived():
            return on_arrival(settings, node, server, event)
        case events.Unreachable():
            return on_unreachable(node, server, event)
        case events.Connected():
            return on_connected(settings, node, server, event)
        case events.Init(peers):
            return on_init(settings, node, server, peers)
        case events.IdentityStored():
            return on_identity_stored(settings, node, server)
        case events.ServerChanged():
            return on_server_changed(settings, node, server), ()
        case events.TermStored():
            return on_term_stored(node, server), ()
        case events.Handshake(peer):
            return on_handshake(settings, node, server, peer), ()
        case events.AcceptRollback(peers):
            return on_rollback(settings, node, server, peers), ()
        case events.TakeOver(lost):
            return replace(node, evidence=fencing.after_takeover(node.evidence, lost)), ()
        case events.StopAwaiting(members):
            awaited = node.evidence.awaited - members
            return replace(node, evidence=replace(node.evidence, awaited=awaited)), ()
        case _:
            assert_never(event)
