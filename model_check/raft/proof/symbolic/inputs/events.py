"""Symbolic messages and events, constrained only by invariants.

A receiver assumes of a message only what was proved when it was sent. ``message_invariants`` states
both.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, get_args

import z3

from model_check.raft.proof.protocol import lemmas
from model_check.raft.proof.symbolic.execution.executor import path
from model_check.raft.proof.symbolic.execution.sequences import Seq
from model_check.raft.proof.symbolic.execution.values import (
    CONTENT,
    INT,
    ME,
    Id,
    Num,
    Payload,
    Term,
    z,
)
from model_check.raft.proof.symbolic.inputs.pending_reads import NEW, ONE
from model_check.raft.proof.symbolic.inputs.schema import ARRIVING, number, symbolic
from model_check.raft.proof.symbolic.inputs.server import (
    MESSAGE,
    SOURCE,
    S,
    a_snapshot,
    an_entry,
    by_lemma,
    keeps_configurations,
    round_of,
)
from spec import events, messages
from spec.state import RequestId


def round_invariant(s: Any, term: Term, number: Term, by: Term = None) -> Term:
    """Return the fact that a heartbeat round has begun and ``by`` confirmed it; 0 is no round."""
    r = round_of(term, number)
    facts = s.read_begun(r), s.read_term(r) == term, True if by is None else s.read_confirmed(r, by)
    return z3.And(number >= 0, z3.Or(number == 0, z3.And(facts)))


def message_invariants(s: Any, source: Term, to: Term, message: Any, m: Term) -> list[Term]:
    """Return the invariants of a message, which are proved on sending and assumed on receipt.

    ``m`` is the corresponding abstract request, if the message carries entries or a snapshot.
    """
    term = z(message.term)
    match message:
        case messages.RequestVote():
            last = z(message.last_log_index), z(message.last_log_term)
            return [z(message.candidate_id) == source, s.vote_requested(source, term, *last)]
        case messages.PreVote():
            return [z(message.candidate_id) == source]
        case messages.RequestVoteResponse():
            return [s.vote_sent(source, term, to)] if message.vote_granted else []
        case messages.AppendEntries():
            prev = z(message.prev_log_index)
            return [
                *sent_by_its_leader(s, source, message, m),
                prev >= 0,
                z3.Implies(prev == 0, z(message.prev_log_term) == 0),
                round_invariant(s, term, z(message.round)),
            ]
        case messages.InstallSnapshot():
            return sent_by_its_leader(s, source, message, m)
        case messages.AppendEntriesSuccess():
            in_round = round_invariant(s, term, z(message.round), source)
            return [z(message.match_index) <= s.acknowledged(source, term), in_round]
        case messages.AppendEntriesMismatch():
            retry, prev = z(message.retry_from), z(message.prev_log_index)
            return [retry <= prev, round_invariant(s, term, z(message.round), source)]
        case messages.ReadIndexResponse():
            return [z3.And(s.elected(term), s.leader_of(term) == source)]
        case _:
            return []


def sent_by_its_leader(s: Any, source: Term, message: Any, m: Term) -> list[Term]:
    """Return the facts that the leader of the message's term sent it."""
    is_leader = s.leader_of(z(message.term)) == source
    return [z(message.leader_id) == source, s.append_sent(m), is_leader]


def is_request(m: Term, message: Any) -> list[Term]:
    """Return the facts that the message matches the abstract request ``m``, except for entries."""
    if isinstance(message, messages.InstallSnapshot):
        last = z(message.snapshot.last_included_index)
        prev, prev_term, commit = z3.IntVal(0), z3.IntVal(0), last
    else:
        prev, prev_term = z(message.prev_log_index), z(message.prev_log_term)
        last, commit = prev + Seq.of(message.entries).count, z(message.leader_commit)
    return [
        S.request_term(m) == z(message.term),
        S.prev_log_index(m) == prev,
        S.prev_log_term(m) == prev_term,
        S.final_index(m) == last,
        S.leader_commit(m) == commit,
    ]


def assume_of_event(*facts: Any) -> None:
    """Add facts about the incoming event to the path condition. The tests delete each in turn."""
    path().assume(*facts)


def receive(message: Any, *facts: Any) -> Any:
    """Return the event that delivers the message from ``SOURCE``, and assume its invariants."""
    implied = message_invariants(S, SOURCE, ME, message, MESSAGE)
    assume_of_event(*(fact for fact in implied if not z3.is_true(z3.simplify(fact))), *facts)
    return delivery(message)


def delivery(message: Any) -> Any:
    """Return the event that delivers the message from ``SOURCE``."""
    return symbolic(events.Receive, source=Id(SOURCE), message=message)


def receive_symbolic(kind: Any, *facts: Any, **parts: Any) -> Any:
    """Return the event that delivers a message whose fields are symbolic, except ``parts``."""
    return receive(symbolic(kind, **parts), *facts)


def an_append_entries() -> Any:
    """Receive a symbolic AppendEntries, which carries a slice of the log of its term."""
    first, m = S.prev_log_index(MESSAGE) + 1, MESSAGE
    entries = Seq(
        z3.simplify(S.final_index(m) - S.prev_log_index(m)),
        lambda i: an_entry(S.sent_term, S.sent_value, m, z3.simplify(first + i)),
    )
    message = symbolic(
        messages.AppendEntries,
        term=Num(S.request_term(m)),
        leader_id=Id(SOURCE),
        prev_log_index=Num(S.prev_log_index(m)),
        prev_log_term=Num(S.prev_log_term(m)),
        entries=entries,
        leader_commit=Num(S.leader_commit(m)),
    )
    i = z3.Int("i")
    same = by_lemma(lemmas.requests_carry_what_is_committed, ME, m, i)
    path().define(z3.ForAll([i], same, patterns=[S.sent_term(m, i), S.entry_term(ME, i)]))
    return receive(message)


def an_install_snapshot() -> Any:
    """Receive a symbolic InstallSnapshot, which covers entries that the leader committed."""
    last = S.final_index(MESSAGE)
    snapshot = a_snapshot(S.sent_value, MESSAGE, last, S.sent_term, "sent_data")
    message = symbolic(
        messages.InstallSnapshot,
        term=Num(S.request_term(MESSAGE)),
        leader_id=Id(SOURCE),
        snapshot=snapshot,
    )
    path().assume(*is_request(MESSAGE, message))
    return receive(message, by_lemma(lemmas.requests_match_logs, ME, MESSAGE, last))


def a_success() -> Any:
    """Receive a symbolic acknowledgement of entries in the log of its term."""
    term = number("AppendEntriesSuccess.term")
    within = by_lemma(lemmas.acknowledged_is_in_the_log_of_the_term, SOURCE, term.term)
    return receive_symbolic(messages.AppendEntriesSuccess, within, term=term)


def a_client_request() -> Any:
    """Return a symbolic ClientRequest with one or more commands."""
    count, command = z3.Int("ClientRequest.commands"), z3.Function("command", INT, CONTENT)
    assume_of_event(count >= 1)
    return symbolic(events.ClientRequest, commands=Seq(count, lambda i: Payload(command(i))))


def a_request_id() -> RequestId:
    """Return the ID of the one arbitrary read request that the proof tracks, or of another one."""
    return ONE if path().decide(z3.Bool("it is the request")) else NEW


def any_server_id() -> Id:
    """Return the ID of this server or of another one."""
    return Id(ME if path().decide(z3.Bool("it is named itself")) else SOURCE)


def a_take_snapshot() -> Any:
    """Return a symbolic TakeSnapshot. Only committed entries can have been applied."""
    index = z3.Int("TakeSnapshot.last_included_index")
    assume_of_event(index <= S.commit_index(ME))
    keeps_configurations(index)
    return symbolic(events.TakeSnapshot, last_included_index=Num(index))


CONSTRUCTORS: dict[type, Callable[[], Any]] = {
    messages.RequestVote: lambda: receive_symbolic(messages.RequestVote, candidate_id=Id(SOURCE)),
    messages.PreVote: lambda: receive_symbolic(messages.PreVote, candidate_id=Id(SOURCE)),
    messages.AppendEntries: an_append_entries,
    messages.AppendEntriesSuccess: a_success,
    messages.InstallSnapshot: an_install_snapshot,
    messages.ReadIndexRequest: lambda: receive_symbolic(
        messages.ReadIndexRequest, read_id=a_request_id()
    ),
    messages.ReadIndexResponse: lambda: receive_symbolic(
        messages.ReadIndexResponse, read_id=a_request_id()
    ),
    events.Replicate: lambda: symbolic(events.Replicate, to=any_server_id()),
    events.ClientRequest: a_client_request,
    events.ReadRequest: lambda: symbolic(events.ReadRequest, read_id=a_request_id()),
    events.TransferLeadership: lambda: symbolic(events.TransferLeadership, to=any_server_id()),
    events.TakeSnapshot: a_take_snapshot,
}
"""The constructors of the messages and events that have modelled fields."""


def an_event(kind: type) -> Any:
    """Return a symbolic event of this kind, or the arrival of such a message."""
    if kind in CONSTRUCTORS:
        return CONSTRUCTORS[kind]()
    return receive_symbolic(kind) if kind in get_args(messages.Message) else symbolic(kind)


EVENTS: dict[str, Callable[[], Any]] = {kind.__name__: partial(an_event, kind) for kind in ARRIVING}
"""The constructor of each symbolic event, by message or event name."""
