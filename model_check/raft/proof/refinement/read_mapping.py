"""Map the reads of ``spec`` to those of the abstract protocol (§8, D6.4).

An abstract read is a round of heartbeats, identified by its leader's term and a number. A client
request joins a round only when the round begins (``same_reads``), so the theorem about rounds
extends to requests.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from model_check.raft.proof.protocol import reads as reading
from model_check.raft.proof.protocol.actions import Action
from model_check.raft.proof.protocol.reads import ReadState
from model_check.raft.proof.refinement.abstraction import NotRefined
from spec.events import Effects, Event, ReadReady, ReadRequest, Receive, Send
from spec.messages import (
    AppendEntries,
    AppendEntriesMismatch,
    AppendEntriesSuccess,
    Message,
    ReadIndexRequest,
    ReadIndexResponse,
)
from spec.state import NO_READS, NO_ROUND, Index, Leader, Read, Reads, Round, Server, ServerId, Term

type Name = tuple[Term, Round]
"""The ID of a round: the term of its leader, and its number."""


@dataclass(frozen=True, slots=True)
class Answer:
    """A read request that was answered in a step, with its read index."""

    read: Read
    index: Index


def named(message: Message | None) -> Name | None:
    """Return the round that a heartbeat or its response belongs to, if any."""
    match message:
        case AppendEntries() | AppendEntriesSuccess() | AppendEntriesMismatch():
            return None if message.round == NO_ROUND else (message.term, message.round)
        case _:
            return None


def functions(server: Server, event: Event) -> dict[str, Callable[..., Any]]:
    """Return the abstract state's functions about ReadIndex reads, as far as a server knows them.

    They come from its heartbeat rounds and the incoming message.
    """
    reads = _reads(server)
    source = event.source if isinstance(event, Receive) else None
    message = event.message if isinstance(event, Receive) else None
    message_round = named(message)
    is_answer = not isinstance(message, AppendEntries)

    def confirmed(r: Name, k: ServerId) -> bool:
        counted = any(
            r == (server.current_term, each.round) and k in each.confirmed_by
            for each in _rounds(server)
        )
        return counted or (is_answer and (r, k) == (message_round, source))

    return {
        "read_begun": lambda r: (
            r == message_round or (r[0] == server.current_term and r[1] <= reads.round)
        ),
        "read_term": lambda r: r[0],
        "read_confirmed": confirmed,
        "read_served": lambda r: False,
        "read_index": lambda r: None,
    }


def _reads(server: Server) -> Reads:
    return server.role.reads if isinstance(server.role, Leader) else NO_READS


def _rounds(server: Server) -> tuple[Reads, ...]:
    """Return a leader's pending earlier rounds, followed by its latest round."""
    role = server.role
    return (*role.earlier, role.reads) if isinstance(role, Leader) else (NO_READS,)


def answers(effects: Effects) -> list[Answer]:
    """Return the read requests that these effects answer."""
    found = []
    for effect in effects:
        match effect:
            case ReadReady(read_id=read_id, read_index=index):
                found.append(Answer(Read(read_id=read_id, asked_by=None), index))
            case Send(to=to, message=ReadIndexResponse(read_id=read_id, read_index=index)):
                found.append(Answer(Read(read_id=read_id, asked_by=to), index))
    return found


def served_and_begun(
    before: Server, after: Server, effects: Effects, confirmed: Callable[[Reads], Any]
) -> Iterator[tuple[Action, tuple[Any, ...]]]:
    """Yield the abstract read actions of a leader's step: serve heartbeat rounds, begin the next.

    A pending round is served if one of its requests is answered. The new round is served at once if
    the leader alone is a quorum. ``confirmed`` returns the servers that confirmed a round.
    """
    n, term = before.server_id, after.current_term
    old, new, given = _last(before, after), _reads(after), answers(effects)
    serving = [_serving(before, after, answer.read) for answer in given]
    for each in _of_term(before, after) if given else ():
        if any(each is one for one in serving):
            yield reading.serve_read, (n, (term, each.round), confirmed(each))
    if new.round != old.round:
        yield reading.begin_read, (n, (term, new.round))
        if None in serving:
            yield reading.serve_read, (n, (term, new.round), frozenset({n}))


def _serving(before: Server, after: Server, read: Read) -> Reads | None:
    """Return the heartbeat round that serves a read: its own, or the latest if that completed."""
    rounds, new = _of_term(before, after), _reads(after)
    is_over = new.round != rounds[-1].round or not new.confirming
    for each in rounds:
        if read in each.confirming:
            return rounds[-1] if is_over else each
    return None


def has_begun(state: Any, heartbeat: AppendEntries) -> bool:
    """Return whether the heartbeat's round has begun, or it belongs to none."""
    r = named(heartbeat)
    return r is None or (isinstance(state, ReadState) and state.read_begun(r) is True)


def has_answered(
    state: Any, n: ServerId, answer: AppendEntriesSuccess | AppendEntriesMismatch
) -> bool:
    """Return whether the server confirmed the round in its response, or there is none."""
    r = named(answer)
    return r is None or (isinstance(state, ReadState) and state.read_confirmed(r, n) is True)


def _last(before: Server, after: Server) -> Reads:
    """Return the latest heartbeat round before the step, or ``NO_READS`` if the term changed."""
    return _reads(before) if before.current_term == after.current_term else NO_READS


def _of_term(before: Server, after: Server) -> tuple[Reads, ...]:
    """Return the heartbeat rounds before the step, or only ``NO_READS`` if the term changed."""
    return _rounds(before) if before.current_term == after.current_term else (NO_READS,)


def same_reads(state: Any, before: Server, event: Event, after: Server, effects: Effects) -> None:
    """Raise ``NotRefined`` unless each request is answered by a round that it waited for."""
    if not isinstance(after.role, Leader):
        _passed_on(event, answers(effects))
        return
    term, old, new = after.current_term, _last(before, after), _reads(after)
    waited = old.waiting | _arrives(event)
    begun = new.round != old.round
    for answer in answers(effects):
        served_by = _serving(before, after, answer.read)
        has_waited = served_by is not None or (begun and answer.read in waited)
        r = (term, new.round if served_by is None else served_by.round)
        if not (has_waited and state.read_served(r) and state.read_index(r) == answer.index):
            raise NotRefined(
                "a read is answered without a round of ReadIndex, or with another index"
            )
    if not new.confirming <= (waited if begun else old.confirming):
        raise NotRefined("a read joins a round of ReadIndex that began before it arrived")
    if not new.waiting <= waited:
        raise NotRefined("a read is pending that was never requested")
    changed = [new]
    if not (isinstance(before.role, Leader) and after.role.earlier is before.role.earlier):
        rounds = _of_term(before, after)
        changed += after.role.earlier
        for each in after.role.earlier:
            if not any(r.round == each.round and each.confirming <= r.confirming for r in rounds):
                raise NotRefined("a read joins an earlier round of ReadIndex than the current one")
    for each in changed:
        for k in each.confirmed_by:
            if not state.read_confirmed((term, each.round), k):
                raise NotRefined(f"server {k} has not confirmed the current round")


def _arrives(event: Event) -> frozenset[Read]:
    match event:
        case ReadRequest(read_id=read_id):
            return frozenset({Read(read_id=read_id, asked_by=None)})
        case Receive(source=source, message=ReadIndexRequest(read_id=read_id)):
            return frozenset({Read(read_id=read_id, asked_by=source)})
        case _:
            return frozenset()


def _passed_on(event: Event, given: list[Answer]) -> None:
    """Raise ``NotRefined`` if a non-leader does more than relay its leader's response."""
    expected = None
    match event:
        case Receive(message=ReadIndexResponse(read_id=read_id, read_index=index)):
            expected = Answer(Read(read_id=read_id, asked_by=None), index)
    if any(answer != expected for answer in given):
        raise NotRefined("a read is answered by a server that does not lead")
