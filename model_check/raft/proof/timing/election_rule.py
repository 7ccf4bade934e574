"""What one step does to terms, roles, votes and the election timer, as z3 terms.

This is ``spec.raft.step`` with the server's options, seen without its log. The theorems are proved
of this rule, and ``refinement`` proves that every step of ``spec`` follows it.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any

import z3
from z3 import And, If, Not, Or

from model_check.raft.proof.logic import Formula, Server, Term
from spec.extensions.check_quorum import MAX_MISSED

type Servers = Callable[[Server], Formula]
"""A set of servers, given by its membership condition."""

FOLLOWER, CANDIDATE, LEADER = map(z3.IntVal, range(3))
TRUE, FALSE = z3.BoolVal(True), z3.BoolVal(False)
REPEATED_VOTE_RESETS = z3.Bool("a repeated vote resets the election timer")
"""Figure 2 can be read either way, so the rule leaves it open in each step."""


class Kind(Enum):
    """The kinds of messages, as far as elections can tell them apart."""

    PRE_VOTE = "PreVote"
    PRE_VOTE_GRANTED = "granted pre-vote"
    REQUEST_VOTE = "RequestVote"
    VOTE_GRANTED = "granted vote"
    APPEND = "AppendEntries"
    """Also InstallSnapshot."""
    APPEND_RESPONSE = "response to AppendEntries"
    TERM = "sender's term"
    """Any message of which only the term matters, such as StaleTerm or a refused vote."""


class Local(Enum):
    """The other events that matter to elections, with their names in ``spec.events``."""

    TIMEOUT = "ElectionTimeout"
    TICK = "HeartbeatTimeout"
    RETRY = "RetryTimeout"
    RESTART = "Restart"


@dataclass(frozen=True)
class View:
    """A server without its log. A field that its role does not have is arbitrary."""

    term: Term
    role: Any
    has_voted: Formula
    voted_for: Server
    leader_heard: Formula
    missed: Any
    """The heartbeat intervals since a follower heard its leader, or a leader heard a quorum."""
    pre_votes: Servers
    votes: Servers
    answered: Servers
    is_answered: Formula
    """Whether a quorum has responded to this leader in the current check-quorum period."""

    @property
    def leads(self) -> Formula:
        """Whether the server is a leader."""
        return self.role == LEADER

    @property
    def hears_leader(self) -> Formula:
        """Whether the server believes that there is a current leader."""
        return Or(self.leads, And(self.role == FOLLOWER, self.leader_heard))

    def when(self, condition: Formula, **changes: Any) -> View:
        """Return the view with these changes if the condition holds."""

        def chosen(new: Any, old: Any) -> Any:
            if callable(new):
                return lambda k: If(condition, new(k), old(k))
            return If(condition, new, old)

        return replace(self, **{f: chosen(new, getattr(self, f)) for f, new in changes.items()})

    def converted(self, condition: Formula, role: Any) -> View:
        """Return the view in this role, without a leader or pre-votes, if the condition holds."""
        return self.when(condition, role=role, leader_heard=FALSE, missed=0, pre_votes=nobody)

    def in_new_period(self, condition: Formula) -> View:
        """Return the view at the start of a check-quorum period, if the condition holds."""
        return self.when(condition, answered=nobody, is_answered=FALSE, missed=0)


def nobody(k: Server) -> Formula:
    return FALSE


def including(servers: Servers, *more: Server) -> Servers:
    """Return a set with more servers."""
    return lambda k: Or(servers(k), *(k == each for each in more))


@dataclass(frozen=True)
class Input:
    """What a step reads besides the view. All but ``me`` and ``is_quorum`` describe its message."""

    me: Server
    source: Server
    term: Term
    is_up_to_date: Formula
    """Whether the log of the candidate is at least as up-to-date as that of ``me`` (§5.4.1)."""
    is_quorum: Callable[[Servers], Formula]


@dataclass(frozen=True)
class Sending:
    """A message that is sent if the condition holds: to all other members, or else as a reply."""

    condition: Formula
    kind: Kind
    term: Term
    to_all: bool = False


@dataclass(frozen=True)
class Outcome:
    """The result of a step."""

    view: View
    sends: Sequence[Sending] = ()
    resets_timer: Formula = FALSE


def may_always_send(view: View, kind: Kind) -> Formula:
    """Return whether a server may send such a message, of its own term, at any time."""
    return {Kind.TERM: TRUE, Kind.APPEND: view.leads}.get(kind, FALSE)


# --- Local events -------------------------------------------------------------------------------


def on_timeout(view: View, given: Input) -> Outcome:
    """Let a leader check its quorum, and any other server ask for pre-votes."""
    after = view.in_new_period(And(view.leads, view.is_answered))
    after = after.converted(And(view.leads, Not(view.is_answered)), FOLLOWER)
    after = after.converted(Not(view.leads), view.role)
    return Outcome(after, [Sending(Not(view.leads), Kind.PRE_VOTE, view.term, to_all=True)], TRUE)


def on_tick(view: View, given: Input) -> Outcome:
    """Count a heartbeat interval: after too many, a leader steps down and a follower forgets it."""
    renews = And(view.leads, view.is_answered)
    gives_up = And(view.hears_leader, Not(renews), view.missed + 1 == MAX_MISSED)
    after = view.when(view.hears_leader, missed=view.missed + 1)
    after = after.in_new_period(renews).converted(gives_up, FOLLOWER)
    heartbeats = Sending(And(view.leads, Not(gives_up)), Kind.APPEND, view.term, to_all=True)
    return Outcome(after, [heartbeats], And(view.leads, Or(renews, gives_up)))


def on_retry(view: View, given: Input) -> Outcome:
    """Let a candidate repeat its requests."""
    requests = Sending(view.role == CANDIDATE, Kind.REQUEST_VOTE, view.term, to_all=True)
    return Outcome(view, [requests])


def on_restart(view: View, given: Input) -> Outcome:
    """Keep only the term and the vote."""
    return Outcome(view.converted(TRUE, FOLLOWER), resets_timer=TRUE)


# --- Messages -----------------------------------------------------------------------------------


def stale_term(view: View, given: Input) -> Sending:
    """Return the reply to a request of an older term."""
    return Sending(given.term < view.term, Kind.TERM, view.term)


def on_term(view: View, given: Input, is_accepted: Formula = TRUE) -> Outcome:
    """Adopt the term of an accepted message if it is newer."""
    adopts = And(is_accepted, given.term > view.term)
    after = view.converted(adopts, FOLLOWER).when(adopts, term=given.term, has_voted=FALSE)
    return Outcome(after, resets_timer=And(adopts, view.leads))


def on_pre_vote(view: View, given: Input) -> Outcome:
    """Grant a pre-vote for an up-to-date log, unless a leader is heard."""
    grants = And(given.term >= view.term, Not(view.hears_leader), given.is_up_to_date)
    reply = Sending(grants, Kind.PRE_VOTE_GRANTED, given.term)
    return Outcome(view, [stale_term(view, given), reply])


def on_pre_vote_granted(view: View, given: Input) -> Outcome:
    """Count a pre-vote, and start an election with those of a quorum."""
    counts = And(given.term == view.term, Not(view.hears_leader))
    pre_votes = including(view.pre_votes, given.source)
    starts = And(counts, given.is_quorum(including(pre_votes, given.me)))
    after = view.when(counts, pre_votes=pre_votes).converted(starts, CANDIDATE)
    after = after.when(
        starts,
        term=view.term + 1,
        has_voted=TRUE,
        voted_for=given.me,
        votes=including(nobody, given.me),
    )
    return Outcome(after, [Sending(starts, Kind.REQUEST_VOTE, view.term + 1, to_all=True)], starts)


def on_request_vote(view: View, given: Input) -> Outcome:
    """Grant one vote a term for an up-to-date log; disregard the request if a leader is heard."""
    is_accepted = And(given.term >= view.term, Not(view.hears_leader))
    voter = on_term(view, given, is_accepted).view
    is_free = Or(Not(voter.has_voted), voter.voted_for == given.source)
    grants = And(is_accepted, is_free, given.is_up_to_date)
    return Outcome(
        voter.when(grants, has_voted=TRUE, voted_for=given.source),
        [stale_term(view, given), Sending(grants, Kind.VOTE_GRANTED, given.term)],
        And(grants, Or(Not(voter.has_voted), REPEATED_VOTE_RESETS)),
    )


def on_vote_granted(view: View, given: Input) -> Outcome:
    """Count a vote, and become leader with those of a quorum."""
    updated = on_term(view, given)
    counts = And(given.term == view.term, view.role == CANDIDATE)
    votes = including(view.votes, given.source)
    wins = And(counts, given.is_quorum(votes))
    after = updated.view.when(counts, votes=votes).when(wins, role=LEADER).in_new_period(wins)
    heartbeats = Sending(wins, Kind.APPEND, view.term, to_all=True)
    return Outcome(after, [heartbeats], Or(updated.resets_timer, wins))


def on_append(view: View, given: Input) -> Outcome:
    """Follow the leader of the current term, and respond to it."""
    follows = given.term >= view.term
    after = on_term(view, given).view.converted(follows, FOLLOWER).when(follows, leader_heard=TRUE)
    reply = Sending(follows, Kind.APPEND_RESPONSE, given.term)
    return Outcome(after, [stale_term(view, given), reply], follows)


def on_append_response(view: View, given: Input) -> Outcome:
    """Count a response for check-quorum."""
    updated = on_term(view, given)
    counts = And(given.term == view.term, view.leads, Not(view.is_answered))
    answered = including(view.answered, given.source)
    is_answered = given.is_quorum(including(answered, given.me))
    after = updated.view.when(counts, answered=answered, is_answered=is_answered)
    return Outcome(after, resets_timer=updated.resets_timer)


RULES: dict[Kind | Local, Callable[[View, Input], Outcome]] = {
    Local.TIMEOUT: on_timeout,
    Local.TICK: on_tick,
    Local.RETRY: on_retry,
    Local.RESTART: on_restart,
    Kind.PRE_VOTE: on_pre_vote,
    Kind.PRE_VOTE_GRANTED: on_pre_vote_granted,
    Kind.REQUEST_VOTE: on_request_vote,
    Kind.VOTE_GRANTED: on_vote_granted,
    Kind.APPEND: on_append,
    Kind.APPEND_RESPONSE: on_append_response,
    Kind.TERM: on_term,
}
"""The rule for each event. Any other event changes nothing in the view."""
