"""Exchanges lead to a leader, and to a committed log: it follows from the claims about steps.

A server asks another one, which answers. No rule runs here. A step is any of which some claims of
``spec`` are true, and these are proved of all that the rules do, as the same functions. Each
exchange lowers a *measure*: two numbers that are never negative, of which the first counts more. So
exchanges cannot go on for ever without reaching their end.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import z3

from model_check.proof import lemmas, snapshots
from model_check.proof.code.builtin import truth
from model_check.proof.code.claims import PROVED, Claim, Taken
from model_check.proof.code.events import some
from model_check.proof.code.lift import Record, replace
from model_check.proof.code.paths import Unsupported, path
from model_check.proof.code.sequences import Seq, Table
from model_check.proof.code.unknown import (
    IN_TABLES,
    ME,
    SOURCE,
    S,
    a_server,
    by_lemma,
    end_of,
    log_of,
    number,
)
from model_check.proof.code.values import (
    CONFIGURATION,
    FOR_ALL,
    INT,
    SERVER,
    SET,
    Id,
    Members,
    Num,
    Set,
    Term,
    made,
)
from model_check.proof.prover import is_lower
from spec import events, messages
from spec.properties import elections, progress
from spec.properties.base import Step
from spec.properties.logs import rejection_goes_back
from spec.state import Candidate, Follower, Server, Snapshot

ASKER: Any = Id(ME)
ASKED: Any = Id(SOURCE)
OF_A_LOG = (
    lemmas.last_index_is_not_negative,
    lemmas.commit_index_rests_on_a_count,
    snapshots.snapshots_are_committed,
)
"""So its snapshot ends within it."""


def takes(told: Any, step: Step, other: Any, *claims: Callable[..., Any]) -> None:
    """Some server takes this step: these claims are true of it, and the first one applies.

    What they say of all servers is counted on for one, the other that takes part. Each message
    carries the term of its sender.
    """
    now, one = path(), path().fresh("the other", SERVER)
    now.assume(one == other.term)
    for claim in (*claims, elections.messages_carry_current_term):
        if claim not in PROVED:
            raise Unsupported(f"{claim.__name__} is not proved")
        FOR_ALL.append(one)
        try:
            said = now.outcomes(partial(told[claim.__name__], step))
        finally:
            FOR_ALL.pop()
        now.assume(z3.Or([condition for condition, holds in said if holds is not False]))
        if claim is claims[0]:
            applies = z3.Or([condition for condition, holds in said if holds is not None])
            now.notes.setdefault("applies", []).append(Claim(f"{claim.__name__} applies", applies))


def ends(server: Any, name: str, holds: Term) -> Taken:
    """An exchange of the server ends so."""
    claims = [*path().notes["applies"], Claim(name, holds)]
    return Taken(server, events.ElectionTimeout(), server, (), [], [], [], claims)


def either(name: str) -> bool:
    """Both may be so."""
    return path().decide(z3.Bool(name))


def servers(name: str) -> Any:
    """A set of which nothing is known."""
    return Set.known_as(z3.Const(name, SET))


# --- A leader can be elected --------------------------------------------------------------------


def election(told: Any) -> Taken:
    """Each exchange of a server that may stand with a voter wins its vote, or raises its own term.

    The measure is how far its term is below one that is newer than those of all who are up, then
    the number of votes that it lacks. Nobody hears a leader, no voter has a newer log, and nothing
    else happens to the server meanwhile.
    """
    server, voter = waiting(ASKER), waiting(ASKED)
    newest, alone = told["last_entry"](server.log), frozenset({ASKER})
    path().assume(
        ME != SOURCE,
        truth(lambda: newest >= told["last_entry"](voter.log)),
        truth(lambda: ASKED in told["voters"](server.configuration)),
        truth(lambda: not told["can_decide"](alone, server.configuration)),
        truth(lambda: not told["is_no_member"](server)),
    )
    stands, before, term = either("it stands"), server.current_term, number("its new term")
    path().assume((term.term > before.term) if stands else (term.term == before.term))
    role = Candidate(votes_granted=servers("its votes")) if stands else server.role
    asking = replace(server, current_term=term, role=role)
    kind = messages.RequestVote if stands else messages.PreVote
    request = some(kind, "request.", candidate_id=ASKER)
    step = Step(server, events.ElectionTimeout(), asking, (events.Send(to=ASKED, message=request),))
    takes(told, step, ASKED, progress.elections_ask_all)

    is_refused, after, says = term < voter.current_term, voter, elections.due_votes_are_given
    if is_refused:
        answer, says = some(messages.StaleTerm, "answer."), elections.older_requests_are_rejected
    elif stands and term == voter.current_term and voter.voted_for is not None:
        return ends(server, "its term is newer", term.term > before.term)
    else:
        vote = messages.RequestVoteResponse if stands else messages.PreVoteResponse
        answer, after = some(vote, "answer."), replace(voter, current_term=number("voter's term"))
    arrives = made(events.Receive, source=ASKER, message=request)
    step = Step(voter, arrives, after, (events.Send(to=ASKER, message=answer),))
    takes(told, step, ASKER, says)

    votes, is_elected = servers("its votes then"), either("it is elected")
    role = Candidate(votes_granted=votes, pre_votes=votes)
    later = replace(asking, current_term=number("its last term"), role=role)
    elected = (made(events.BecameLeader, term=term),) if is_elected else ()
    step = Step(asking, made(events.Receive, source=ASKED, message=answer), later, elected)
    if is_refused:
        takes(told, step, ASKED, progress.newer_terms_are_adopted)
        return ends(server, "its term is newer", later.current_term.term > before.term)
    takes(told, step, ASKED, progress.votes_are_counted)
    goes_on = z3.Or(is_elected, votes.has(SOURCE), later.current_term.term > term.term)
    return ends(server, "it has another vote, or goes on", goes_on)


def waiting(who: Any) -> Any:
    """Any server that does not lead and hears no leader."""
    n = who.term
    path().assume(*(by_lemma(lemma, n) for lemma in OF_A_LOG))
    parts = {
        "server_id": who,
        "configuration": Members(z3.Const(f"configuration of {n}", CONFIGURATION)),
        "configuration_index": number(f"configuration index of {n}"),
        "current_term": Num(S.current_term(n)),
        "voted_for": lambda: None if either(f"{n} is free") else Id(z3.Const("voted", SERVER)),
        "log": log_of(n, f"data of {n}"),
        "commit_index": Num(S.commit_index(n)),
        "role": Follower(pre_votes=servers(f"pre-votes for {n}")),
    }
    return Record(Server, parts)


# --- A leader can commit ------------------------------------------------------------------------


def replication(told: Any) -> Taken:
    """Each exchange of a leader with a member lowers what the member is known to lack.

    The measure is the number of entries that the leader does not know it to have, then next_index.
    So in the end a majority is known to have the whole log; ``whole_log_is_committed`` says what
    comes of that. The member is up and has its log on disk, and is in no newer term.
    """
    path().assume(S.is_leader(ME))
    leader, carried = a_server(), z3.Int("carried")
    first, end = leader.role.next_index.at(SOURCE), end_of(leader.log)
    path().assume(
        truth(lambda: ASKED in told["voters"](leader.configuration)),
        leader.role.match_index.at(SOURCE) < end,
        S.current_term(SOURCE) <= S.current_term(ME),
        by_lemma(lemmas.match_index_was_acknowledged, ME, SOURCE),
        by_lemma(lemmas.who_acknowledged_reached_the_term, SOURCE, S.current_term(ME)),
        by_lemma(lemmas.match_index_is_true, ME, SOURCE, first - 1),
        *(by_lemma(lemma, SOURCE) for lemma in OF_A_LOG),
        carried >= 0,
    )
    event, says = why_it_sends(told, first, end)
    request = some(messages.AppendEntries, "request.", leader_id=ASKER, entries=Seq(carried, Num))
    if either("it sends its snapshot"):
        snapshot = Record(Snapshot, {"last_included_index": number("covered")})
        request = some(messages.InstallSnapshot, "request.", leader_id=ASKER, snapshot=snapshot)
    asking = leading_on(leader, "meanwhile")
    step = Step(leader, event, asking, (events.Send(to=ASKED, message=request),))
    takes(told, step, ASKED, says, progress.only_answers_tell)

    has_it, its_term = either("it has the entry before"), Num(S.current_term(SOURCE))
    log = log_of(SOURCE, "its data")
    known = {"current_term": its_term, "log": log, "durable_index": Num(end_of(log))}
    member: Any = Record(Server, known)
    after: Any = Record(Server, {"current_term": number("its new term"), "role": Follower()})
    kind = messages.AppendEntriesSuccess if has_it else messages.AppendEntriesMismatch
    heard = events.HeardFromLeader(leader_id=ASKER), events.ResetElectionTimer()
    arrives = made(events.Receive, source=ASKER, message=request)
    answer = some(kind, "answer.")
    step = Step(member, arrives, after, (*heard, events.Send(to=ASKER, message=answer)))
    takes(told, step, ASKER, progress.leaders_are_answered, elections.leader_is_recognised)

    says = progress.acknowledgements_are_counted if has_it else rejection_goes_back
    later = leading_on(leader, "later")
    step = Step(asking, made(events.Receive, source=ASKED, message=answer), later, ())
    takes(told, step, ASKED, says)
    less = is_lower(lacking(later, end), lacking(leader, end))
    return ends(leader, "the member lacks less", less)


def why_it_sends(told: Any, first: Term, end: Term) -> tuple[Any, Callable[..., Any]]:
    """What makes a leader send a member what comes from next_index on, and the claim that it does.

    Where nothing comes, a heartbeat asks for the last entry.
    """
    if path().decide(first > end):
        return events.HeartbeatTimeout(), progress.heartbeats_reach_all
    if progress.entries_are_sent_again.__name__ in told and either("the retry timeout elapses"):
        return events.RetryTimeout(), progress.entries_are_sent_again
    room = made(events.Replicate, to=ASKED, first_index=Num(first), count=number("room"))
    path().assume(room.count.term >= 1)
    return room, progress.missing_entries_are_sent


def leading_on(leader: Any, when: str) -> Any:
    """The leader at another time, of whose tables nothing is known."""
    names = "next_index", "match_index"
    indices = {name: z3.Function(f"{name} {when}", SERVER, INT) for name in names}
    path().assume(*(index(SOURCE) >= 0 for index in indices.values()))
    tables = {name: Table(IN_TABLES, index) for name, index in indices.items()}
    return replace(leader, role=replace(leader.role, **tables))


def lacking(leader: Any, end: Term) -> tuple[Term, Term]:
    """How many entries the leader does not know the member to have, and where it goes on."""
    return end - leader.role.match_index.at(SOURCE), leader.role.next_index.at(SOURCE)


EXCHANGES = {each.__name__: each for each in (election, replication)}
"""Each is proved beside the events."""
