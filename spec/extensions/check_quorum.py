"""Check-quorum (D6.2), and its counterpart: servers that hear a leader disregard elections (§6).

A leader that no quorum responds to steps down. So its followers can protect it from disruptive
candidates without ever keeping a cut-off leader in office (D4.2.3).
"""

from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import Effects, ResetElectionTimer, SteppedDown
from spec.extensions.reads import refuse_reads
from spec.extensions.transfer import abort_transfer
from spec.messages import Message, RequestVote, StaleTerm
from spec.options import Options
from spec.quorum import is_member, is_quorum, members
from spec.state import Candidate, Configuration, Follower, Leader, Server, ServerId

MAX_MISSED = 4
"""The number of heartbeat intervals in the minimum election timeout (§5.6)."""


# --- Leaders --------------------------------------------------------------------------------------


def start_checking(options: Options, server: Server) -> tuple[Server, Effects]:
    """Start the election timer of a new leader, within which a quorum must respond."""
    if not options.check_quorum:
        return server, ()
    return reset_answers(server), (ResetElectionTimer(),)


def on_leader_timeout(options: Options, server: Server) -> tuple[Server, Effects]:
    """Handle a leader's election timeout, which also ends a leadership transfer (D3.10)."""
    if options.check_quorum:
        return step_down_unless_answered(server)
    return abort_transfer(server)


def count_heartbeat(options: Options, server: Server) -> tuple[Server, Effects]:
    """Count a heartbeat interval towards a leader's check-quorum, or a follower's leader loss.

    A leader's election timeout restarts if a quorum has responded, and ends after ``MAX_MISSED``
    intervals without one. With leases, missed heartbeats are not counted, because lease safety
    relies on the full timeout.
    """
    match server.role:
        case Leader(transferring_to=None, missed=missed) as role if options.check_quorum:
            if is_answered(server) or missed + 1 == MAX_MISSED:
                return step_down_unless_answered(server)
            if not options.leases:
                server = replace(server, role=replace(role, missed=missed + 1))
            return server, ()
        case Follower() if not options.leases:
            return miss_heartbeat(server), ()
        case _:
            return server, ()


def step_down_unless_answered(server: Server) -> tuple[Server, Effects]:
    """Step down if no quorum has responded for an election timeout."""
    server, aborted = abort_transfer(server)
    if is_answered(server):
        return reset_answers(server), (*aborted, ResetElectionTimer())
    stepped_down = SteppedDown(reason="no quorum answered for an election timeout")
    ended = (stepped_down, ResetElectionTimer(), *refuse_reads(server.role))
    return replace(server, role=Follower()), (*aborted, *ended)


def reset_answers(server: Server) -> Server:
    """Clear a leader's record of who has responded, which starts a new check-quorum period."""
    assert isinstance(server.role, Leader), "only a leader tracks responses"
    return replace(server, role=replace(server.role, answered=frozenset(), missed=0))


def with_answer(server: Server, follower: ServerId) -> Server:
    """Count the response of a member to a leader.

    Once a quorum has responded, further responses make no difference, so all members count as if
    they had responded.
    """
    match server.role:
        case Leader(answered=frozenset() as answered) if is_member(
            server.configuration, follower
        ) and not is_answered(server):
            role = replace(server.role, answered=answered | {follower})
            if is_answered(replace(server, role=role)):
                role = replace(role, answered=frozenset(members(server.configuration)))
            return replace(server, role=role)
        case _:
            return server


def with_answers_of_new(server: Server, configuration: Configuration) -> Server:
    """Count newly added members as responsive for check-quorum: they had no time to respond."""
    if not isinstance(server.role, Leader) or server.role.answered is None:
        return server
    added = frozenset(members(configuration)) - frozenset(members(server.configuration))
    answered = server.role.answered | added
    return replace(server, role=replace(server.role, answered=answered))


def is_answered(server: Server) -> bool:
    """Return whether a quorum, the leader included, has responded since the last timeout."""
    assert isinstance(server.role, Leader), "only a leader tracks responses"
    answered = server.role.answered
    return answered is not None and is_quorum(server.configuration, answered | {server.server_id})


# --- Servers that hear a leader -------------------------------------------------------------------


def hearing_follower(options: Options) -> Follower:
    """Return the follower role after a message from the current leader (§6).

    With pre-vote or check-quorum, it records that a leader was heard.
    """
    return Follower(leader_heard=options.pre_vote or options.check_quorum)


def hears_leader(server: Server) -> bool:
    """Return whether the server believes that there is a current leader (§6).

    A leader does, and a follower that has heard one does until its election timeout.
    """
    match server.role:
        case Leader():
            return True
        case Follower(leader_heard=heard):
            return heard
        case Candidate():
            return False
        case _:
            assert_never(server.role)


def is_disregarded(server: Server, message: Message, *, leases: bool) -> bool:
    """Return whether a server that hears a leader disregards this message (§6, D4.2.3).

    It disregards RequestVote, so a removed server, or one that was cut off for a while, cannot
    depose the leader. An election that the leader asked for is accepted (D3.10). With ``leases`` a
    follower also disregards StaleTerm, the response to an earlier request: a server that adopted
    its term could vote while the leader still relies on its lease (D6.4.1).
    """
    match message:
        case RequestVote(leadership_transfer=False):
            return hears_leader(server)
        case StaleTerm():
            return leases and isinstance(server.role, Follower) and server.role.leader_heard
        case _:
            return False


def forget_leader(server: Server) -> Server:
    """Return the server after an election timeout in which it did not hear the leader."""
    return replace(server, role=Follower()) if isinstance(server.role, Follower) else server


def miss_heartbeat(server: Server) -> Server:
    """Count a missed heartbeat, and forget a leader that is silent for ``MAX_MISSED`` of them.

    A live leader is heard within the minimum election timeout (§6, D4.2.3). After that, followers
    grant votes again, so the first server to time out can win without waiting for their timeouts.
    """
    match server.role:
        case Follower(leader_heard=True, missed=missed) if missed + 1 < MAX_MISSED:
            return replace(server, role=replace(server.role, missed=missed + 1))
        case Follower(leader_heard=True):
            return forget_leader(server)
        case _:
            return server
