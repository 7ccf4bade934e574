"""Prove from the action properties that round trips lead to a leader and a committed log.

An *exchange* is a round trip: a request and its response. No rule runs here. A step is any
transition that satisfies certain properties of ``spec``, which are proved separately of all rules.
Each exchange decreases a ranking function, a lexicographic pair of non-negative numbers. So
finitely many exchanges reach the goal.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import z3

from model_check.raft.proof.protocol import lemmas, snapshots
from model_check.raft.proof.prover import is_lower
from model_check.raft.proof.symbolic.execution.executor import Unsupported, path
from model_check.raft.proof.symbolic.execution.merging import truth
from model_check.raft.proof.symbolic.execution.records import replace
from model_check.raft.proof.symbolic.execution.sequences import Seq, Table
from model_check.raft.proof.symbolic.execution.values import (
    FOR_ALL,
    INT,
    ME,
    SERVER,
    SET,
    Id,
    Num,
    Set,
    Term,
    made,
)
from model_check.raft.proof.symbolic.inputs.events import EVENTS
from model_check.raft.proof.symbolic.inputs.schema import number, symbolic
from model_check.raft.proof.symbolic.inputs.server import (
    IN_TABLES,
    SOURCE,
    S,
    a_server,
    by_lemma,
    end_of,
    log_of,
)
from model_check.raft.proof.symbolic.obligations.step import PROVED, Obligation, SymbolicStep
from spec import events, messages
from spec.properties import elections, progress
from spec.properties.base import Step
from spec.properties.logs import rejection_goes_back
from spec.state import Candidate, Follower, Server, Snapshot

REQUESTER: Any = Id(ME)
RESPONDER: Any = Id(SOURCE)
LOG_LEMMAS = (
    lemmas.last_index_is_not_negative,
    lemmas.commit_index_rests_on_a_count,
    snapshots.snapshots_are_committed,
)
"""The lemmas that keep a snapshot within its log."""


def assume_step(lifted: Any, step: Step, other: Any, *properties: Callable[..., Any]) -> None:
    """Assume that a step satisfies these properties; require that the first one applies.

    Statements about all servers are instantiated for ``other``. Each message is also assumed to
    carry its sender's term.
    """
    now, one = path(), path().fresh("the other", SERVER)
    now.assume(one == other.term)
    for prop in (*properties, elections.messages_carry_current_term):
        if prop not in PROVED:
            raise Unsupported(
                f"the property {prop.__name__} is not proved, so it cannot be assumed"
            )
        FOR_ALL.append(one)
        try:
            outcomes = now.outcomes(partial(lifted[prop.__name__], step))
        finally:
            FOR_ALL.pop()
        now.assume(z3.Or([condition for condition, holds in outcomes if holds is not False]))
        if prop is properties[0]:
            applies = z3.Or([condition for condition, holds in outcomes if holds is not None])
            now.notes.setdefault("applies", []).append(
                Obligation(f"{prop.__name__} applies", applies)
            )


def finish(server: Any, name: str, holds: Term) -> SymbolicStep:
    """Return the obligations of one request and its response, including ``holds``, as a step."""
    return SymbolicStep(server, [*path().notes["applies"], Obligation(name, holds)])


def either(name: str) -> bool:
    """Return a named symbolic boolean; both values are explored."""
    return path().decide(z3.Bool(name))


def servers(name: str) -> Any:
    """Return an unconstrained set of servers."""
    return Set.known_as(z3.Const(name, SET))


# --- A leader can be elected --------------------------------------------------------------------


def election(lifted: Any) -> SymbolicStep:
    """Show that each round trip with a voter wins its vote or raises the server's term.

    The ranking function is the server's distance to a term higher than those of all live servers,
    then the number of votes that it lacks. This assumes that the server may campaign, no server
    hears from a leader, no voter has a newer log, and nothing else happens to the server meanwhile.
    """
    server, voter = waiting(REQUESTER), waiting(RESPONDER)
    newest, alone = lifted["last_entry"](server.log), frozenset({REQUESTER})
    path().assume(
        ME != SOURCE,
        truth(lambda: newest >= lifted["last_entry"](voter.log)),
        truth(lambda: RESPONDER in lifted["voters"](server.configuration)),
        truth(lambda: not lifted["can_elect"](alone, server.configuration)),
        truth(lambda: not lifted["is_no_member"](server)),
    )
    campaigns, before, term = either("it stands"), server.current_term, number("its new term")
    path().assume((term.term > before.term) if campaigns else (term.term == before.term))
    role = symbolic(Candidate, "asking.") if campaigns else server.role
    asking = replace(server, current_term=term, role=role)
    kind = messages.RequestVote if campaigns else messages.PreVote
    request = symbolic(kind, "request.", candidate_id=REQUESTER)
    sent = (events.Send(to=RESPONDER, message=request),)
    step = Step(server, EVENTS["ElectionTimeout"](), asking, sent)
    assume_step(lifted, step, RESPONDER, progress.elections_ask_all)

    is_refused, after, premise = term < voter.current_term, voter, elections.due_votes_are_given
    if is_refused:
        answer = symbolic(messages.StaleTerm, "answer.")
        premise = elections.older_requests_are_rejected
    elif campaigns and term == voter.current_term and voter.voted_for is not None:
        return finish(server, "its term is newer", term.term > before.term)
    else:
        vote = messages.RequestVoteResponse if campaigns else messages.PreVoteResponse
        answer = symbolic(vote, "answer.")
        after = replace(voter, current_term=number("voter's term"))
    arrives = symbolic(events.Receive, source=REQUESTER, message=request)
    step = Step(voter, arrives, after, (events.Send(to=REQUESTER, message=answer),))
    assume_step(lifted, step, REQUESTER, premise)

    votes, is_elected = servers("its votes then"), either("it is elected")
    role = symbolic(Candidate, "later.", votes_granted=votes, pre_votes=votes)
    later = replace(asking, current_term=number("its last term"), role=role)
    elected = (made(events.BecameLeader, term=term),) if is_elected else ()
    step = Step(asking, symbolic(events.Receive, source=RESPONDER, message=answer), later, elected)
    if is_refused:
        assume_step(lifted, step, RESPONDER, progress.newer_terms_are_adopted)
        return finish(server, "its term is newer", later.current_term.term > before.term)
    assume_step(lifted, step, RESPONDER, progress.votes_are_counted)
    advances = z3.Or(is_elected, votes.has(SOURCE), later.current_term.term > term.term)
    return finish(server, "it gains a vote, a term or the election", advances)


def waiting(server_id: Any) -> Any:
    """Return a symbolic follower that has not heard from a leader."""
    n = server_id.term
    path().assume(*(by_lemma(lemma, n) for lemma in LOG_LEMMAS))
    return symbolic(
        Server,
        f"{n}.",
        server_id=server_id,
        current_term=Num(S.current_term(n)),
        log=log_of(n, f"data of {n}"),
        commit_index=Num(S.commit_index(n)),
        role=symbolic(Follower, f"{n}.", leader_heard=False),
    )


# --- A leader can commit ------------------------------------------------------------------------


def replication(lifted: Any) -> SymbolicStep:
    """Show that each round trip of a leader with a member decreases a ranking function.

    That is the number of entries that the leader does not know the member to have, then next_index.
    So eventually a majority is known to have the whole log, and ``whole_log_is_committed`` applies.
    This assumes that the member is up, has a durable log, and is in no higher term.
    """
    path().assume(S.is_leader(ME))
    leader, carried = a_server(), z3.Int("carried")
    first, end = leader.role.next_index.at(SOURCE), end_of(leader.log)
    path().assume(
        truth(lambda: RESPONDER in lifted["voters"](leader.configuration)),
        leader.role.match_index.at(SOURCE) < end,
        S.current_term(SOURCE) <= S.current_term(ME),
        by_lemma(lemmas.match_index_was_acknowledged, ME, SOURCE),
        by_lemma(lemmas.who_acknowledged_reached_the_term, SOURCE, S.current_term(ME)),
        by_lemma(lemmas.match_index_is_true, ME, SOURCE, first - 1),
        *(by_lemma(lemma, SOURCE) for lemma in LOG_LEMMAS),
        carried >= 0,
    )
    event, premise = sending_event(lifted, first, end)
    request = symbolic(
        messages.AppendEntries, "request.", leader_id=REQUESTER, entries=Seq(carried, Num)
    )
    if either("it sends its snapshot"):
        snapshot = symbolic(Snapshot, "request.")
        request = symbolic(
            messages.InstallSnapshot, "request.", leader_id=REQUESTER, snapshot=snapshot
        )
    asking = later_leader(leader, "meanwhile")
    step = Step(leader, event, asking, (events.Send(to=RESPONDER, message=request),))
    assume_step(lifted, step, RESPONDER, premise, progress.only_answers_tell)

    has_it, its_term = either("it has the entry before"), Num(S.current_term(SOURCE))
    log = log_of(SOURCE, "its data")
    known = {"current_term": its_term, "log": log, "durable_index": Num(end_of(log))}
    member = symbolic(Server, "member.", **known)
    after = symbolic(Server, "later.", role=symbolic(Follower, "later."))
    kind = messages.AppendEntriesSuccess if has_it else messages.AppendEntriesMismatch
    heard = events.HeardFromLeader(leader_id=REQUESTER), events.ResetElectionTimer()
    arrives = symbolic(events.Receive, source=REQUESTER, message=request)
    answer = symbolic(kind, "answer.")
    step = Step(member, arrives, after, (*heard, events.Send(to=REQUESTER, message=answer)))
    assume_step(
        lifted, step, REQUESTER, progress.leaders_are_answered, elections.leader_is_recognised
    )

    premise = progress.acknowledgements_are_counted if has_it else rejection_goes_back
    later = later_leader(leader, "later")
    step = Step(asking, symbolic(events.Receive, source=RESPONDER, message=answer), later, ())
    assume_step(lifted, step, RESPONDER, premise)
    less = is_lower(rank(later, end), rank(leader, end))
    return finish(leader, "the ranking function decreases", less)


def sending_event(lifted: Any, first: Term, end: Term) -> tuple[Any, Callable[..., Any]]:
    """Return an event that makes the leader send from next_index, and the property for it.

    If there is nothing to send, a heartbeat probes the last entry.
    """
    if path().decide(first > end):
        return EVENTS["HeartbeatTimeout"](), progress.heartbeats_reach_all
    if not lifted["options"].streaming and either("the retry timeout elapses"):
        return EVENTS["RetryTimeout"](), progress.entries_are_sent_again
    event = symbolic(events.Replicate, to=RESPONDER, first_index=Num(first))
    path().assume(event.count.term >= 1)
    return event, progress.missing_entries_are_sent


def later_leader(leader: Any, when: str) -> Any:
    """Return the leader at a later time, with unconstrained next_index and match_index."""
    names = "next_index", "match_index"
    indices = {name: z3.Function(f"{name} {when}", SERVER, INT) for name in names}
    path().assume(*(index(SOURCE) >= 0 for index in indices.values()))
    tables = {name: Table(IN_TABLES, index) for name, index in indices.items()}
    return replace(leader, role=replace(leader.role, **tables))


def rank(leader: Any, end: Term) -> tuple[Term, Term]:
    """Return the ranking function: the member's unacknowledged entries, then next_index."""
    return end - leader.role.match_index.at(SOURCE), leader.role.next_index.at(SOURCE)


EXCHANGES = {each.__name__: each for each in (election, replication)}
"""The round trips, which are proved along with the events."""
