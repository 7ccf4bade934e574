"""Collects the ``Status`` of a member from its parts."""

from typing import Protocol

from impl.consensus.config.address import Address
from impl.consensus.health.monitor import Monitor
from impl.consensus.health.monitored import Monitored
from impl.consensus.health.status import PeerStatus, Status, version
from impl.consensus.membership.address_book import AddressBook, was_removed
from impl.consensus.membership.invitation import show_cluster
from impl.consensus.membership.reconciler import Reconciler
from impl.consensus.storage.snapshots import Reference
from spec.log import base_index, last_index
from spec.quorum import members
from spec.recovery.identity import member_numbers, member_of, numbers_in
from spec.recovery.replacement import is_voter
from spec.state import Leader, ServerId


class Reported(Monitored, Protocol):
    """The parts of an ``impl.consensus.member.Member`` that its status describes."""

    health: Monitor
    reconciler: Reconciler
    started_at: float


def status_of(member: Reported, book: AddressBook) -> Status:
    """Return the status of a member whose state machine has this address book."""
    node, server = member.node, member.node.server
    joining = member.reconciler.joining if node.leads else frozenset()
    everyone = numbers_in(server.configuration)
    identity, problems = member.admission.identity, member.health.problems()
    unready = "; ".join(problem.text for problem in problems if not problem.is_ready)
    return Status(
        member=member.settings.member,
        cluster=member.settings.cluster,
        version=version(),
        uptime_s=node.clock.now() - member.started_at,
        role=type(server.role).__name__.lower(),
        term=server.current_term,
        leader=node.leader,
        members=everyone,
        joint=server.configuration.new is not None,
        learners=tuple(sorted(member_numbers(joining) - set(everyone))),
        commit_index=server.commit_index,
        applied_index=node.applied_index,
        last_index=last_index(server.log),
        snapshot_index=base_index(server.log),
        log_bytes=member.storage.journal_bytes,
        snapshot_bytes=Reference.of(server.log.snapshot.data).size if server.log.snapshot else 0,
        queued=node.queued,
        quorum_contact_s=member.health.quorum_contact_s(),
        clock_ahead_s=None if node.time.ahead_ms is None else node.time.ahead_ms / 1000,
        voter=node.fence is None and is_voter(server),
        cluster_id=show_cluster(identity.cluster),
        server_id=f"{identity.server_id:x}" if identity.server_id else "",
        stopped=unready if member.health.is_stopped else "",
        problems=problems,
        peers=tuple(
            _peer_status(member, peer, address)
            for peer, address in member.peers.addresses.items()
            if _is_listed(member, book, peer)
        ),
    )


def _is_listed(member: Reported, book: AddressBook, peer: ServerId) -> bool:
    """Return whether the status lists a peer, which it does unless the peer was removed.

    A member that was removed before it ever ran is known only from the settings. While there is no
    leader it is listed, since the same holds for one that this node's log does not have yet.
    """
    server = member.node.server
    is_known = peer in book or peer in numbers_in(server.configuration)
    if not is_known and member.node.leader is not None and peer in member.peers.failures():
        return False
    return not was_removed(server, book, peer)


def _peer_status(member: Reported, peer: ServerId, address: Address) -> PeerStatus:
    server, peers = member.node.server, member.peers
    match_index = server.role.match_index if isinstance(server.role, Leader) else {}
    known = [i for i in members(server.configuration) if member_of(i) == peer]
    stored = match_index.get(member.admission.server_at(peer) or next(iter(known), peer))
    stored = stored or None  # a new leader begins with 0, whatever its peers have
    problem = peers.failures().get(peer, "")
    heard = peers.heard.get(peer)
    return PeerStatus(
        member=peer,
        address=str(address),
        connected=not problem,
        problem=problem,
        match_index=stored,
        lag=None if stored is None else last_index(server.log) - stored,
        heard_s=peers.heard_s().get(peer),
        problems=heard.health.problems if heard else (),
        round_trip_s=heard.round_trip_s if heard else None,
        speaks=peers.versions().get(peer),
    )
