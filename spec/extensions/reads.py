"""ReadIndex (§8, D6.4): linearizable reads without an entry in the log.

Before a leader serves a read from its own state, it must know that no other leader was elected
meanwhile. So after the read has arrived it starts a *round* of heartbeats, and waits until a quorum
has responded. Rounds are numbered within a term, and requests and responses carry the number, so
that a late response does not count for a later round. All reads that arrive during a round share
the next one, which starts when that ends, or when one of them is requested again: members may be
far apart. The leader must also know what was committed before: it serves no read until it has
committed an entry of its own term.

The index that a read must see is the commit index when its round is confirmed (the dissertation
takes it when the read arrives, which may be lower, and is equally safe). The owner of the state
machine responds once it has applied that index, on the leader or on the follower that asked. This
needs no clock.
"""

from collections.abc import Iterable
from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import Effects, ReadReady, ReadRefused, ResetLeaseTimer, Send
from spec.extensions.leases import NOBODY, holds_lease
from spec.leader import has_committed_in_term, heartbeats, is_in_progress
from spec.membership import peers
from spec.messages import ReadIndexRequest, ReadIndexResponse
from spec.quorum import is_quorum
from spec.state import (
    Candidate,
    Follower,
    Leader,
    Read,
    Reads,
    RequestId,
    Role,
    Round,
    Server,
    ServerId,
)


def on_read_request(server: Server, read_id: RequestId) -> tuple[Server, Effects]:
    """Start a ReadIndex read: a leader confirms its leadership, and a follower asks the leader.

    A follower sends its request to all peers, of which only the leader responds.
    """
    match server.role:
        case Leader() if has_committed_in_term(server):
            return await_round(server, server.role, Read(read_id=read_id, asked_by=None))
        case Leader() | Candidate():
            return server, (ReadRefused(read_id=read_id),)
        case Follower():
            request = ReadIndexRequest(term=server.current_term, read_id=read_id)
            return server, tuple(Send(to=peer, message=request) for peer in peers(server))
        case _:
            assert_never(server.role)


def on_read_index_request(
    server: Server, follower: ServerId, request: ReadIndexRequest
) -> tuple[Server, Effects]:
    """Treat a follower's read like the leader's own; other servers ignore it."""
    match server.role:
        case Leader() if has_committed_in_term(server):
            read = Read(read_id=request.read_id, asked_by=follower)
            return await_round(server, server.role, read)
        case Leader() | Candidate() | Follower():
            return server, ()
        case _:
            assert_never(server.role)


def await_round(server: Server, role: Leader, read: Read) -> tuple[Server, Effects]:
    """Let a read wait for a round of heartbeats that starts after it has arrived.

    If a waiting read is requested again, its round starts at once, even if another is in progress.
    """
    reads = role.reads
    is_urgent = read in reads.waiting
    if read not in in_progress(role):
        role = replace(role, reads=replace(reads, waiting=reads.waiting | {read}))
        server = replace(server, role=role)
    if holds_lease(server):
        return answer_reads(server, role)
    return begin_round_now(server, role) if is_urgent else begin_next_round(server, role)


def begin_next_round(server: Server, role: Leader) -> tuple[Server, Effects]:
    """Start a heartbeat round to confirm leadership, if reads wait and no round is in progress."""
    if role.reads.confirming or not role.reads.waiting:
        return server, ()
    return begin_round_now(server, role)


def begin_round_now(server: Server, role: Leader) -> tuple[Server, Effects]:
    """Send heartbeats to all; their responses confirm that this server still leads."""
    last = replace(role.reads, waiting=frozenset(), lease_runs=None)
    earlier = (*role.earlier, last) if last.confirming else ()
    role = replace(role, reads=begin_round(role.reads), earlier=earlier)
    server = replace(server, role=role)
    begun = heartbeats(server)
    if role.reads.lease_runs:
        begun = (ResetLeaseTimer(), *begun)
    server, answered = answer_reads(server, role)  # a single server needs no responses
    return server, begun + answered


def begin_round(reads: Reads) -> Reads:
    """Return the next heartbeat round, for all waiting reads; it may also give a lease (D6.4.1)."""
    return Reads(
        round=Round(reads.round + 1),
        confirming=reads.waiting,
        lease_runs=None if reads.lease_runs is None else True,
    )


def on_heartbeat_answered(
    server: Server, follower: ServerId, of_round: Round
) -> tuple[Server, Effects]:
    """Count a follower's response towards its heartbeat round, and serve the confirmed reads.

    A rejection counts too: it also shows that the leader still led when the round started.
    """
    match server.role:
        case Leader(reads=reads) if is_in_progress(reads):
            earlier = tuple([confirm(each, follower, of_round) for each in server.role.earlier])
            confirmed = confirm(reads, follower, of_round)
            role = replace(server.role, reads=confirmed, earlier=earlier)
            return answer_reads(replace(server, role=role), role)
        case Leader() | Candidate() | Follower():
            return server, ()
        case _:
            assert_never(server.role)


def confirm(reads: Reads, follower: ServerId, of_round: Round) -> Reads:
    """Record that a follower has confirmed this heartbeat round, if its response belongs to it."""
    if of_round != reads.round:
        return reads
    return replace(reads, confirmed_by=reads.confirmed_by | {follower})


def can_confirm(reads: Reads, follower: ServerId, of_round: Round) -> bool:
    """Return whether a follower's response to this heartbeat round can still confirm reads."""
    if of_round == reads.round:
        return is_in_progress(reads) and follower not in reads.confirmed_by
    return of_round > reads.round


def answer_reads(server: Server, role: Leader) -> tuple[Server, Effects]:
    """Serve the reads whose heartbeat round a quorum has confirmed; start a round for the rest."""
    role, answers = answer_confirmed(server, role)
    if not answers:
        return server, ()
    server, begun = begin_next_round(replace(server, role=role), role)
    return server, answers + begun


def answer_confirmed(server: Server, role: Leader) -> tuple[Leader, Effects]:
    """Serve the reads of each heartbeat round that a quorum has confirmed.

    Confirming the latest round also confirms all earlier ones.
    """
    reads = role.reads
    if not is_confirmed(server, reads):
        finished = [each for each in role.earlier if is_confirmed(server, each)]
        pending = tuple([each for each in role.earlier if not is_confirmed(server, each)])
        return replace(role, earlier=pending) if finished else role, _answers(server, finished)
    served, remembered = reads.confirming, NOBODY
    if reads.lease_runs:  # no read needs a round of its own now
        served, remembered = served | reads.waiting, reads.confirmed_by
    left = replace(
        reads, confirming=frozenset(), confirmed_by=remembered, waiting=reads.waiting - served
    )
    answers = _answers(server, (*role.earlier, replace(reads, confirming=served)))
    return replace(role, reads=left, earlier=()), answers


def is_confirmed(server: Server, reads: Reads) -> bool:
    """Return whether a quorum, the leader included, has responded to this heartbeat round."""
    return is_quorum(server.configuration, reads.confirmed_by | {server.server_id})


def in_progress(role: Leader) -> frozenset[Read]:
    """Return the reads whose heartbeat round has started, but is not confirmed yet."""
    found = role.reads.confirming
    for each in role.earlier:
        found |= each.confirming
    return found


def refuse_reads(role: Role) -> Effects:
    """Refuse the reads that wait at a leader which steps down.

    Followers that have asked get no response, and will ask again.
    """
    if not isinstance(role, Leader):
        return ()
    waiting = role.reads.waiting | in_progress(role)
    refused = (read.read_id for read in _in_order(waiting) if read.asked_by is None)
    return tuple([ReadRefused(read_id=read_id) for read_id in refused])


def _answers(server: Server, rounds: Iterable[Reads]) -> Effects:
    """Return the responses to the reads that waited for these heartbeat rounds."""
    return tuple([_answer(server, r) for each in rounds for r in _in_order(each.confirming)])


def _answer(server: Server, read: Read) -> ReadReady | Send:
    """Return a read's index: as ``ReadReady`` if local, or in a message to the asking follower."""
    index = server.commit_index
    if read.asked_by is None:
        return ReadReady(read_id=read.read_id, read_index=index)
    response = ReadIndexResponse(term=server.current_term, read_id=read.read_id, read_index=index)
    return Send(to=read.asked_by, message=response)


def _in_order(reads: frozenset[Read]) -> list[Read]:
    """Return the reads in a deterministic order."""
    return sorted(
        reads, key=lambda r: (r.asked_by or 0, r.read_id.client_id, r.read_id.serial_number)
    )
