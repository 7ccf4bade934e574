"""Pre-vote (D9.6): a server increments its term only if a quorum would vote for it.

There is no pre-candidate role: a server that hears no leader counts pre-votes in any role, and a
pre-vote changes the state of no other server.
"""

from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import Effects, ResetElectionTimer, Send
from spec.extensions.check_quorum import forget_leader, hears_leader
from spec.log import is_up_to_date, last_index, last_term
from spec.membership import peers
from spec.messages import PreVote, PreVoteResponse
from spec.options import Options, Rule
from spec.quorum import is_election_quorum
from spec.state import Candidate, Follower, Leader, Server, ServerId


def start_pre_vote(
    options: Options, server: Server, start_election: Rule
) -> tuple[Server, Effects]:
    """Ask all other servers whether they would vote, and keep term and role."""
    server = with_pre_votes(forget_leader(server), frozenset())
    sends: Effects = (ResetElectionTimer(), *request_pre_votes(server))
    server, started = count_pre_votes(options, server, start_election)
    return server, sends + started


def request_pre_votes(server: Server) -> Effects:
    """Return PreVote to all other servers."""
    request = PreVote(
        term=server.current_term,
        candidate_id=server.server_id,
        last_log_index=last_index(server.log),
        last_log_term=last_term(server.log),
    )
    return tuple(Send(to=peer, message=request) for peer in peers(server))


def on_pre_vote(server: Server, request: PreVote) -> Effects:
    """Reply whether this server would vote, and change nothing."""
    reply = PreVoteResponse(term=request.term, vote_granted=would_vote(server, request))
    return (Send(to=request.candidate_id, message=reply),)


def would_vote(server: Server, request: PreVote) -> bool:
    """Return whether the server would vote for the sender in the term after that of the request.

    The server has not voted in that term, since it is newer than its own.
    """
    return not hears_leader(server) and is_up_to_date(
        (request.last_log_term, request.last_log_index),
        (last_term(server.log), last_index(server.log)),
    )


def on_pre_vote_response(
    options: Options,
    server: Server,
    voter: ServerId,
    response: PreVoteResponse,
    start_election: Rule,
) -> tuple[Server, Effects]:
    """Count a pre-vote, unless the server hears a leader."""
    wanted = response.vote_granted and response.term == server.current_term
    match server.role:
        case Follower(pre_votes=pre_votes) | Candidate(pre_votes=pre_votes) if (
            wanted and not hears_leader(server)
        ):
            return count_pre_votes(
                options, with_pre_votes(server, pre_votes | {voter}), start_election
            )
        case Follower() | Candidate() | Leader():
            return server, ()
        case _:
            assert_never(server.role)


def count_pre_votes(
    options: Options, server: Server, start_election: Rule
) -> tuple[Server, Effects]:
    """Start the election if a quorum would vote."""
    if not has_pre_vote_quorum(server):
        return server, ()
    return start_election(options, server)


def has_pre_vote_quorum(server: Server) -> bool:
    """Return whether a quorum, the server included, would vote for it."""
    match server.role:
        case Follower(pre_votes=pre_votes) | Candidate(pre_votes=pre_votes):
            return is_election_quorum(server.configuration, pre_votes | {server.server_id})
        case Leader():
            return False
        case _:
            assert_never(server.role)


def with_pre_votes(server: Server, pre_votes: frozenset[ServerId]) -> Server:
    """Replace the set of pre-votes that a follower or a candidate has collected."""
    assert not isinstance(server.role, Leader), "a leader counts no pre-votes"
    return replace(server, role=replace(server.role, pre_votes=pre_votes))
