"""Replacing a server that has lost its disk by its *successor*, by joint consensus (§6).

The successor is a new server with the same member number (``spec.identity``). It catches up as a
learner, and then takes its predecessor's place in one membership change. The cluster never has
fewer members on the way, and the proof of joint consensus covers every step.

A cluster of two is the exception: no quorum is left to commit the change. But the surviving server
was in every quorum, so it has every committed entry and knows every vote that counted. It may
therefore respond in its lost partner's name. This rule is model-checked, not proved.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Set

from spec.events import ChangeLearners, ChangeMembership
from spec.identity import Identity, Introduction, hears, member_numbers, member_of
from spec.messages import (
    AppendEntries,
    AppendEntriesSuccess,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from spec.quorum import is_member, members
from spec.snapshot import configuration_as_of
from spec.state import Index, Leader, Server, ServerId


def newcomers(
    identity: Identity,
    server: Server,
    others: Collection[Introduction],
    expected: Container[ServerId] = (),
) -> frozenset[ServerId]:
    """Return the connected servers that are to become members without an operator's command (§6).

    These are new data directories of existing members, as after a lost disk, and the servers whose
    member number is ``expected``. A directory that was itself replaced is excluded: it may be a
    stale copy.
    """
    numbers = member_numbers(members(server.configuration))
    return frozenset(
        server_id
        for peer in others
        if (server_id := peer.identity.server_id) is not None
        and hears(identity, peer.identity)
        and server_id not in server.configuration.old
        and (member_of(server_id) in numbers or member_of(server_id) in expected)
        and not (
            peer.is_member and member_of(server_id) in member_numbers(server.configuration.old)
        )
    )


def next_learners(server: Server, wanted: Set[ServerId]) -> ChangeLearners | None:
    """Return the event that makes these servers a leader's learners; ``None`` if they are (§6)."""
    learners = frozenset(i for i in wanted if not is_member(server.configuration, i))
    if isinstance(server.role, Leader) and server.role.learners != learners:
        return ChangeLearners(learners=learners)
    return None


def next_members(server: Server, arrived: Set[ServerId]) -> ChangeMembership | None:
    """Return the membership change that admits the joining server with the most entries (§6).

    Repeating it starts another round of catching up (D4.2.1), perhaps with another newcomer, so one
    that is stuck delays no other. A change that an operator has asked for comes first.
    """
    role, current = server.role, server.configuration.old
    if not isinstance(role, Leader) or server.configuration.new is not None:
        return None
    numbers = member_numbers(current)
    if role.target and not numbers <= member_numbers(role.target) <= numbers | member_numbers(
        arrived
    ):
        return None
    responding = [i for i in sorted(arrived) if role.match_index.get(i)]
    if not responding:
        return None
    best = max(responding, key=lambda i: role.match_index[i])
    staying = frozenset(i for i in current if member_of(i) != member_of(best))
    return ChangeMembership(members=staying | {best})


def response_for_lost_partner(
    server: Server, arrived: Set[ServerId], to: ServerId, request: Message
) -> Message | None:
    """Return a response on behalf of a peer that lost its disk, in a cluster of two; or ``None``.

    The survivor needs it for a quorum (§6). It assumes the response only while a new directory of
    ``to`` is among the ``newcomers``, and only if it is itself in every quorum of C_old and of
    C_new. The joint configuration alone is not enough: C_new may already be committed elsewhere, or
    C_old may still decide.
    """
    old, new = server.configuration.old, server.configuration.new
    is_in_every_quorum = all(
        server.server_id in voters and len(voters) <= 2 for voters in (old, new or old)
    )
    has_successor = any(i != to and member_of(i) == member_of(to) for i in arrived)
    if not (is_in_every_quorum and has_successor and is_member(server.configuration, to)):
        return None
    match request:
        case PreVote(term=term):
            return PreVoteResponse(term=term, vote_granted=True)
        case RequestVote(term=term):
            return RequestVoteResponse(term=term, vote_granted=True)
        case AppendEntries(term=term):
            end = Index(request.prev_log_index + len(request.entries))
            return AppendEntriesSuccess(term=term, match_index=end, round=request.round)
        case InstallSnapshot(term=term, snapshot=snapshot):
            return AppendEntriesSuccess(term=term, match_index=snapshot.last_included_index)
        case _:
            return None


def is_voter(server: Server) -> bool:
    """Return whether the server knows that the change which made it a member is complete (§6).

    Until C_new is committed the cluster still depends on a quorum of C_old, which includes the lost
    server that this one replaces. Only after that may an operator stop the next member.
    """
    return server.server_id in configuration_as_of(server, server.commit_index).old
