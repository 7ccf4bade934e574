"""Membership changes by joint consensus (§6), and by one server at a time (D4.1).

New servers first catch up as non-voting members. Then the leader appends C_old,new, and C_new once
that is committed.
"""

from collections.abc import Callable
from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import (
    ChangeLearners,
    ChangeMembership,
    Effects,
    MembershipChangeAccepted,
    MembershipChangeRefused,
    ResetElectionTimer,
    Send,
    SteppedDown,
)
from spec.extensions.check_quorum import with_answers_of_new
from spec.extensions.reads import answer_reads, refuse_reads
from spec.extensions.transfer import successors
from spec.leader import append_to_log, has_committed_in_term, heartbeats
from spec.log import last_index, term_at
from spec.membership import is_outside
from spec.messages import TimeoutNow
from spec.options import Options, Rule
from spec.state import Candidate, Configuration, Entry, Follower, Index, Leader, Server, ServerId


def on_change_membership(
    options: Options,
    server: Server,
    request: ChangeMembership,
    commit_entries: Rule,
    replicate: Callable[[Options, Server], Effects],
) -> tuple[Server, Effects]:
    """Start a change: let the new servers catch up first, as non-voting members (§6)."""
    one_server = options.single_server_changes
    reason = why_refused(server, request.members, one_server=one_server)
    if reason:
        return server, (MembershipChangeRefused(reason=reason),)
    server, begun = commit_entries(options, with_target(server, request.members))
    sends = replicate(options, server) if begun else heartbeats(server)
    return server, (*begun, MembershipChangeAccepted(), *sends)


def why_refused(server: Server, wanted: frozenset[ServerId], *, one_server: bool) -> str:
    """Return why a server may not make ``wanted`` the members now; empty if it may (§6, D4.1).

    There is one change at a time, and none before an entry of the leader's own term is committed.
    While new servers catch up, another request replaces the change, and a request for the current
    members cancels it: the new servers may never respond (D4.2.1). With ``one_server`` a change
    adds or removes a single server (D4.1).
    """
    if not wanted:
        return "a cluster has at least one member"
    if one_server and len(wanted ^ server.configuration.old) > 1:
        return "only one server is added or removed at a time"
    if not isinstance(server.role, Leader):
        return "this server is not the leader"
    if wanted == server.configuration.old and server.role.target is None:
        return "these are the members"
    if server.role.transferring_to is not None:
        return "leadership is being transferred"
    if server.configuration_index > server.commit_index:
        return "a change is in progress"
    if term_at(server.log, server.commit_index) != server.current_term:
        return "no entry of this term is committed yet"
    return ""


def with_target(server: Server, wanted: frozenset[ServerId]) -> Server:
    """Record the requested members, and start a catch-up round for the new servers (D4.2.1).

    The round ends when they have all entries that are in the log now. If it takes too long, the
    driver starts another one by asking again.
    """
    assert isinstance(server.role, Leader), "only a leader changes the membership"
    if wanted == server.configuration.old:
        return replace(server, role=replace(server.role, target=None, round_end=Index(0)))
    role = replace(server.role, target=wanted, round_end=last_index(server.log))
    return replicating_to(server, role, wanted - server.configuration.old)


def on_change_learners(server: Server, request: ChangeLearners) -> tuple[Server, Effects]:
    """Let a leader bring servers up to date without making them members (§6).

    As with a change, an entry of its own term must be committed first. Otherwise a server without a
    vote could get a newer log than any member will ever have.
    """
    match server.role:
        case Leader() if has_committed_in_term(server):
            server = with_learners(server, request.learners)
            return server, (MembershipChangeAccepted(), *heartbeats(server))
        case Leader():
            reason = "no entry of this term is committed yet"
            return server, (MembershipChangeRefused(reason=reason),)
        case Follower() | Candidate():
            return server, (MembershipChangeRefused(reason="this server is not the leader"),)
        case _:
            assert_never(server.role)


def with_learners(server: Server, learners: frozenset[ServerId]) -> Server:
    """Return the leader that replicates to the members and to these servers (§6)."""
    assert isinstance(server.role, Leader), "only a leader replicates"
    return replicating_to(server, replace(server.role, learners=learners), learners)


def replicating_to(server: Server, leader: Leader, others: frozenset[ServerId]) -> Server:
    """Return the leader with next_index and match_index for each of these servers (§5.3)."""
    new = others - {server.server_id}
    role = replace(
        leader,
        next_index=leader.next_index.extend(new, Index(last_index(server.log) + 1)),
        match_index=leader.match_index.extend(new, Index(0)),
    )
    return replace(server, role=role)


def continue_change(
    options: Options,
    server: Server,
    committed: Effects,
    advance_commit_index: Callable[[Server], tuple[Server, Effects]],
) -> tuple[Server, Effects]:
    """Advance a membership change: append the next configuration, or step down if removed (§6).

    ``committed`` holds the effects of the commit that the leader has just made.
    """
    appended: Effects = ()
    one_server = options.single_server_changes
    for _ in range(2):  # C_old,new and then C_new, if the leader alone is a quorum of both
        configuration = next_configuration(server, one_server=one_server)
        if configuration is None:
            break
        server, stored = append_configuration(options, server, configuration)
        appended += stored
        server, more = advance_commit_index(server)  # it may have stored enough already
        committed += more
    server, removed = step_down_if_removed(options, server)
    answered: Effects = ()
    if appended and isinstance(server.role, Leader):
        # The servers that have responded may be a quorum of the new configuration.
        server, answered = answer_reads(server, server.role)
    return server, (*appended, *committed, *removed, *answered)


def next_configuration(server: Server, *, one_server: bool) -> Configuration | None:
    """Return C_old,new when the new servers have caught up, C_new when that is committed (§6).

    With ``one_server`` C_new follows at once, since its majorities overlap those of C_old (D4.1).
    """
    assert isinstance(server.role, Leader), "only a leader changes the configuration"
    configuration, target = server.configuration, server.role.target
    if configuration.new is not None and server.configuration_index <= server.commit_index:
        return Configuration(old=configuration.new)
    if target is not None and have_caught_up(server, server.role, target - configuration.old):
        if one_server:
            return Configuration(old=target)
        return Configuration(old=configuration.old, new=target)
    return None


def have_caught_up(server: Server, leader: Leader, new: frozenset[ServerId]) -> bool:
    """Return whether the new servers have the log as of the start of their catch-up round (D4.2.1).

    The commit index would not do as a target: while clients write, a distant server always lags
    behind it.
    """
    others = new - {server.server_id}
    return all(leader.match_index[i] >= leader.round_end for i in others)


def append_configuration(
    options: Options, server: Server, configuration: Configuration
) -> tuple[Server, Effects]:
    """Append a configuration, which the leader uses from now on (§6)."""
    assert isinstance(server.role, Leader), "only a leader changes the configuration"
    server = replace(server, role=replace(server.role, target=None, round_end=Index(0)))
    if options.check_quorum:
        server = with_answers_of_new(server, configuration)
    entry = Entry(term=server.current_term, payload=configuration)
    return append_to_log(options, server, (entry,))


def step_down_if_removed(options: Options, server: Server) -> tuple[Server, Effects]:
    """Let a leader that is not in C_new step down once C_new is committed (§6).

    With ``names_successor`` another server starts an election at once (D3.10, D4.2.2).
    """
    if not is_outside(server):
        return server, ()
    stepped_down = SteppedDown(reason="the configuration without it is committed")
    refused = refuse_reads(server.role)
    if options.names_successor:
        sends = Send(to=successors(server)[0], message=TimeoutNow(term=server.current_term))
        refused = (*refused, sends)
    return replace(server, role=Follower()), (stepped_down, ResetElectionTimer(), *refused)
