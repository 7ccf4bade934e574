"""Leader leases (D6.4.1): for a while after a quorum has responded, reads need no round trip.

Heartbeats start the rounds from which a lease comes. ``spec.events.LeaseTimeout`` states the
assumption about clocks. Leases are in no profile.
"""

from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import Effects
from spec.options import Options
from spec.quorum import is_quorum
from spec.state import NO_READS, Candidate, Follower, Leader, Reads, Server, ServerId

NOBODY: frozenset[ServerId] = frozenset()


def initial_reads(options: Options) -> Reads:
    """Return the read state of a new leader, which holds no lease yet."""
    return Reads(lease_runs=False) if options.leases else NO_READS


def after_restart(options: Options, server: Server) -> Server:
    """With leases, make a restarted server act as if it had just heard from a leader.

    It then grants no vote until its election timeout: a lease may rely on its last response.
    """
    if options.leases:
        server = replace(server, role=Follower(leader_heard=True))
    return server


def holds_lease(server: Server) -> bool:
    """Return whether no other server can lead yet, so that reads may be served at once.

    That is so if a quorum has responded to a round that began less than a lease period ago.
    """
    match server.role:
        case Leader(reads=Reads(lease_runs=True, confirmed_by=confirmed_by)):
            return is_quorum(server.configuration, confirmed_by | {server.server_id})
        case _:
            return False


def needs_renewal(role: Leader) -> bool:
    """Return whether the leader's lease has ended, so that its next heartbeats must renew it."""
    return role.reads.lease_runs is False and not role.reads.confirming


def on_lease_timeout(server: Server) -> tuple[Server, Effects]:
    """End the lease: another server may lead soon."""
    match server.role:
        case Leader(reads=reads) if reads.lease_runs:
            return replace(server, role=replace(server.role, reads=without_lease(reads))), ()
        case Leader() | Candidate() | Follower():
            return server, ()
        case _:
            assert_never(server.role)


def without_lease(reads: Reads) -> Reads:
    """End a leader's lease; a heartbeat round in progress still serves the reads that await it."""
    return replace(
        reads,
        lease_runs=False,
        confirmed_by=reads.confirmed_by if reads.confirming else NOBODY,
    )
