"""The refinement mapping from a step of ``spec.raft`` to abstract actions.

``abstract_actions`` yields the actions in order, with their arguments. This module is not trusted:
a wrong action fails a guard or produces a different state. It runs on both concrete servers
(``refinement``) and symbolic ones (``symbolic``).
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from model_check.raft.proof.protocol import actions as act
from model_check.raft.proof.protocol import snapshots as compaction
from model_check.raft.proof.protocol.actions import Action
from model_check.raft.proof.refinement.read_mapping import served_and_begun
from spec.events import (
    BecameLeader,
    CommittedUpTo,
    DurableUpTo,
    Effects,
    ElectionTimeout,
    Event,
    PersistEntries,
    Receive,
    Restart,
    RetryTimeout,
    Send,
    TakeSnapshot,
)
from spec.log import base_index, term_at
from spec.messages import (
    AppendEntries,
    AppendEntriesMismatch,
    AppendEntriesSuccess,
    InstallSnapshot,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from spec.state import Candidate, Configuration, Follower, Index, Leader, Reads, Server

type Call = tuple[Action, tuple[Any, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class StepAdapter:
    """The operations that differ between concrete and symbolic servers."""

    request: Callable[[Any], Any]
    """Map a message to its abstract request."""
    counted: Callable[[Index], Any]
    """Return the quorum that has stored the log up to an index."""
    appended: Callable[[PersistEntries], Iterable[Call]]
    """Return the actions by which a leader appends these entries."""
    is_same: Callable[[Any, Any], bool]
    """Return whether two configurations are equal."""
    heard: Callable[[AppendEntries], Iterable[Call]]
    """Return the actions that confirm a heartbeat's round, if it belongs to one."""
    confirmed: Callable[[Reads], Any]
    """Return the servers that have confirmed a pending round."""


def abstract_actions(
    before: Server, event: Event, after: Server, effects: Effects, adapter: StepAdapter
) -> Iterator[Call]:
    """Yield the abstract actions that change the server, in order, with their arguments."""
    yield from _event_actions(before, event, after, effects, adapter)
    elected = any(isinstance(effect, BecameLeader) for effect in effects)
    if elected:
        yield act.become_leader, (before.server_id, _votes(before, event, after))
    if elected or _leads(before, after):
        yield from _leader_actions(before, after, effects, adapter)
    elif _gives_up(before, after):  # this equals a restart that keeps the commit index
        yield act.restart, (before.server_id, after.commit_index)


def _event_actions(
    before: Server, event: Event, after: Server, effects: Effects, adapter: StepAdapter
) -> Iterator[Call]:
    """Yield the actions that react to the event itself."""
    n = before.server_id
    match event:
        case Receive(message=message):
            if before.current_term < message.term <= after.current_term:
                yield act.update_term, (n, message.term)
            if message.term >= before.current_term:
                yield from _message_actions(before, event, after, effects, adapter)
        case ElectionTimeout():
            if after.current_term != before.current_term:
                yield from _campaign_actions(after)
            elif isinstance(before.role, Leader) and not isinstance(after.role, Leader):
                yield act.restart, (n, before.commit_index)
        case RetryTimeout():
            if isinstance(before.role, Candidate):
                yield act.request_votes, (n,)
        case Restart():
            yield act.restart, (n, after.commit_index)
        case TakeSnapshot():
            if after.log is not before.log:
                yield compaction.take_snapshot, (n, base_index(after.log))
        case DurableUpTo(index=index):
            if isinstance(before.role, Leader) and after.durable_index != before.durable_index:
                yield act.save_entries, (n, index)
        case _:
            pass  # a leader's own actions are those of _leader_actions


def _leads(before: Server, after: Server) -> bool:
    """Return whether the server took the step as leader, even if it then stepped down (§6)."""
    return isinstance(before.role, Leader) and before.current_term == after.current_term


def _gives_up(before: Server, after: Server) -> bool:
    """Return whether a candidate becomes a follower of the same term, for whatever reason."""
    is_converted = isinstance(before.role, Candidate) and isinstance(after.role, Follower)
    return is_converted and before.current_term == after.current_term


def _campaign_actions(after: Server) -> Iterator[Call]:
    """Yield the actions that start an election and immediately request votes."""
    yield act.start_election, (after.server_id, after.current_term)
    yield act.request_votes, (after.server_id,)


def _votes(before: Server, event: Event, after: Server) -> Any:
    """Return the votes that elected a server."""
    if not isinstance(before.role, Candidate) or before.current_term != after.current_term:
        return frozenset({before.server_id})
    votes = before.role.votes_granted
    return votes | {event.source} if isinstance(event, Receive) else votes


def _message_actions(
    before: Server, event: Receive, after: Server, effects: Effects, adapter: StepAdapter
) -> Iterator[Call]:
    """Yield the actions that handle a message once its term has been adopted."""
    n, source, message = before.server_id, event.source, event.message
    answers = [effect.message for effect in effects if isinstance(effect, Send)]
    match message:
        case RequestVote():
            if any(isinstance(a, RequestVoteResponse) and a.vote_granted for a in answers):
                asked = message.candidate_id, message.last_log_index, message.last_log_term
                yield act.grant_vote, (n, *asked)
        case RequestVoteResponse(vote_granted=True):
            was_counted = isinstance(after.role, Leader) or (
                isinstance(after.role, Candidate) and source in after.role.votes_granted
            )
            if isinstance(before.role, Candidate) and was_counted:
                yield act.receive_vote, (n, source)
        case AppendEntries():
            yield from _append_actions(before, message, after, effects, adapter)
        case AppendEntriesSuccess():
            same_term = before.current_term == after.current_term
            if isinstance(before.role, Leader) and same_term and source in before.role.match_index:
                known, match = before.role.match_index[source], message.match_index
                if isinstance(after.role, Leader):
                    match = after.role.match_index[source]
                if match != known:
                    yield act.receive_acknowledgement, (n, source, match)
        case PreVoteResponse(term=term) | TimeoutNow(term=term):
            if after.current_term > max(term, before.current_term):
                yield from _campaign_actions(after)
        case InstallSnapshot(snapshot=snapshot):
            last, request = snapshot.last_included_index, adapter.request(message)
            if last <= before.commit_index:
                yield compaction.ignore_snapshot, (n, request)
            elif term_at(before.log, last) == snapshot.last_included_term:
                yield compaction.install_and_keep_log, (n, request)
            else:
                yield compaction.install_and_discard_log, (n, request)


def _append_actions(
    before: Server, message: AppendEntries, after: Server, effects: Effects, adapter: StepAdapter
) -> Iterator[Call]:
    """Yield the actions of a server that receives AppendEntries."""
    n = before.server_id
    answers = [effect.message for effect in effects if isinstance(effect, Send)]
    if any(isinstance(a, AppendEntriesSuccess) for a in answers):
        stored = [effect for effect in effects if isinstance(effect, PersistEntries)]
        if stored:
            conflict = stored[0].first_index
            yield act.store_entries, (n, adapter.request(message), conflict)
        else:
            yield act.keep_entries, (n, adapter.request(message))
    if any(isinstance(a, AppendEntriesSuccess | AppendEntriesMismatch) for a in answers):
        yield from adapter.heard(message)


def _leader_actions(
    before: Server, after: Server, effects: Effects, adapter: StepAdapter
) -> Iterator[Call]:
    """Yield a leader's own actions: append, commit, serve reads, step down."""
    n = before.server_id
    for effect in _appended_and_committed(before, effects, adapter):
        if isinstance(effect, CommittedUpTo):
            index = effect.commit_index
            yield act.advance_commit_index, (n, index, adapter.counted(index))
            continue
        yield from adapter.appended(effect)
        if after.durable_index >= effect.first_index:  # it was written at once
            yield act.save_entries, (n, effect.first_index + len(effect.entries) - 1)
    if isinstance(after.role, Leader):
        yield from served_and_begun(before, after, effects, adapter.confirmed)
    else:
        yield act.restart, (n, after.commit_index)


def _appended_and_committed(
    before: Server, effects: Effects, adapter: StepAdapter
) -> Iterator[PersistEntries | CommittedUpTo]:
    """Yield the appends and commits of a step in the order in which they happened (§5.3, §6).

    Commands are appended before any commit. A configuration may be appended because the previous
    one was just committed; ``counted_by`` shows which configuration each commit used.
    """
    stored = [effect for effect in effects if isinstance(effect, PersistEntries)]
    counts = [effect for effect in effects if isinstance(effect, CommittedUpTo)]
    configuration = before.configuration
    while stored or counts:
        brought = stored[0].entries[0].payload if stored else None
        is_next = not stored or isinstance(brought, Configuration)
        if (
            counts
            and is_next
            and (not stored or adapter.is_same(counts[0].counted_by, configuration))
        ):
            yield counts.pop(0)
            continue
        if isinstance(brought, Configuration):
            configuration = brought
        yield stored.pop(0)
