"""Fencing: a node that has lost part of its stable storage takes no part in Raft (§5.1).

An empty directory is a new server (``spec.identity``). A *stale copy*, such as a restored backup or
a reverted virtual machine, has the identity of the original and cannot notice the loss by itself.
So peers remember a ``HighWaterMark`` of what each server has acknowledged, and send it before any
message. A server that lacks part of it is fenced.

If no such peer is up, a stale copy can elect a leader that lacks committed entries. A server that
has those entries must not give them up, even for a snapshot, which does not say what it covers. So
each node keeps the ``History`` of the terms of committed entries, and is fenced by a contradiction.

Every detector here only sets the ``Fence``. A fenced node does not campaign, vote, acknowledge or
serve clients: its driver gives its server no events.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from itertools import groupby

from spec.fast_replace import replace
from spec.identity import Identity, member_of
from spec.log import base_index, first_of_term, last_index, term_at
from spec.messages import AppendEntries, Message
from spec.quorum import is_member
from spec.state import Index, Leader, Server, ServerId, Term

Position = tuple[Index, Term]
"""The index and the term of a committed entry."""
History = tuple[Position, ...]
"""The first and the last known committed entry of each term, in log order."""
START: Position = Index(0), Term(0)
HISTORY_LENGTH = 256
"""Positions kept, so at least 128 terms. A contradiction in older terms is not detected."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HighWaterMark:
    """The term, vote and log position that a data directory is known to have made durable.

    A directory that falls below it has lost data.
    """

    incarnation: ServerId
    term: Term = START[1]
    has_voted: bool = False
    """Whether it has voted in ``term``."""
    match_index: Index = START[0]
    """The last entry that it has acknowledged to the leader of ``term``."""
    committed: Position = START
    """The last committed entry that it has stored."""


class Cause(Enum):
    """Why a node is fenced (barred from Raft): it has no cluster yet, or data was lost."""

    NO_CLUSTER = "no cluster"
    """Its directory is empty, and it has neither bootstrapped nor joined a cluster yet."""
    STALE_COPY = "stale copy"
    """It lacks something that it has acknowledged. This is stored: a restart does not clear it."""
    CONTRADICTED = "contradicted"
    """The cluster has lost committed entries that this node has. This is detected at each start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fence:
    """Why a node is barred from taking part in Raft, and the peer that revealed the data loss."""

    cause: Cause
    witness: ServerId | None = None
    """The member number of the peer that has shown the loss."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """The data that a node stores to detect data loss, and sends to peers before any message."""

    own: HighWaterMark
    witnessed: tuple[HighWaterMark, ...] = ()
    """The marks of its peers, one for each member number."""
    history: History = ()
    fence: Fence | None = None


def fence_of(identity: Identity, evidence: Evidence) -> Fence | None:
    """Return why a node must take no part in Raft, or ``None`` if it may (§5.1)."""
    if identity.server_id is None:
        return Fence(cause=Cause.NO_CLUSTER)
    return evidence.fence


# --- Detectors ----------------------------------------------------------------------------------


def check_evidence(evidence: Evidence, server: Server, theirs: Evidence) -> Evidence:
    """Fence the node (bar it from Raft) if a peer's records show data loss (§5.1, §5.4.3).

    Either the node lacks state that it has acknowledged, or the peer's committed log supersedes its
    own.
    """
    evidence = with_history(evidence, server)
    witness = theirs.own.incarnation
    for mark in theirs.witnessed:
        if mark.incarnation == evidence.own.incarnation and _lacks(server, evidence.history, mark):
            return _fenced(evidence, Cause.STALE_COPY, witness)
    if _is_superseded(evidence.history, theirs.history):
        return _fenced(evidence, Cause.CONTRADICTED, witness)
    return evidence


def check_message(evidence: Evidence, server: Server, message: Message) -> Evidence:
    """Bar the node from Raft if a current leader would overwrite a committed entry (§5.4.3).

    Leader Completeness rules that out, unless a stale copy has voted. InstallSnapshot needs no
    check here: the sender's evidence precedes it, and has the history that the snapshot covers.
    """
    if not isinstance(message, AppendEntries) or not message.entries:
        return evidence
    committed = max(server.commit_index, _last(evidence.history)[0])
    if message.prev_log_index >= committed or message.term < server.current_term:
        return evidence
    history = with_history(evidence, server).history
    numbered = enumerate(message.entries, start=message.prev_log_index + 1)
    sent = _condensed([(Index(index), entry.term) for index, entry in numbered])
    if _contradict(history, sent):
        return _fenced(evidence, Cause.CONTRADICTED, message.leader_id)
    return evidence


def _fenced(evidence: Evidence, cause: Cause, witness: ServerId) -> Evidence:
    return replace(evidence, fence=evidence.fence or Fence(cause=cause, witness=member_of(witness)))


def _lacks(server: Server, history: History, mark: HighWaterMark) -> bool:
    """Return whether the server has lost state that its high-water mark records."""
    index, term = mark.committed
    return (
        (server.current_term, server.voted_for is not None) < (mark.term, mark.has_voted)
        or (server.current_term == mark.term and last_index(server.log) < mark.match_index)
        or last_index(server.log) < index
        or term_at(server.log, index) not in (None, term)
        or _contradict(history, (mark.committed,))
    )


def _is_superseded(history: History, other: History) -> bool:
    """Return whether ``other`` has a later term than ``history`` at the same or a lower index.

    Both list (index, term) pairs of committed entries. Terms never decrease along a log (§5.3), so
    the two cannot then describe the same log.
    """
    rest, latest = list(reversed(other)), Term(0)
    for index, term in history:
        while rest and rest[-1][0] <= index:
            latest = max(latest, rest.pop()[1])
        if latest > term:
            return True
    return False


def _contradict(one: History, other: History) -> bool:
    return _is_superseded(one, other) or _is_superseded(other, one)


# --- Collecting evidence ------------------------------------------------------------------------


def with_history(evidence: Evidence, server: Server) -> Evidence:
    """Record the indices and terms of newly committed entries in the data-loss evidence.

    Call it before compaction too, which discards them (§7).
    """
    log, positions = server.log, list[Position]()
    index = Index(max(_last(evidence.history)[0], base_index(log), 1))
    if _last(evidence.history)[0] >= server.commit_index:
        return evidence
    while index <= server.commit_index:
        term = term_at(log, index)
        assert term is not None, "a committed entry is in the log, or ends its snapshot"
        end = Index(min(first_of_term(log, Term(term + 1)) - 1, server.commit_index))
        positions += [(index, term), (end, term)]
        index = Index(end + 1)
    return replace(evidence, history=_condensed([*evidence.history, *positions]))


def with_own_mark(evidence: Evidence, server: Server) -> Evidence:
    """Raise the node's high-water mark to its current term, vote and durable commits (§5.1).

    Peers remember the mark to detect data loss, so the term and the vote must be durable.
    """
    mark = HighWaterMark(
        incarnation=evidence.own.incarnation,
        term=server.current_term,
        has_voted=server.voted_for is not None,
        committed=_committed_up_to(server, server.durable_index),
    )
    return replace(evidence, own=_highest(evidence.own, mark))


def with_witnessed(
    evidence: Evidence, server: Server, peer: ServerId, theirs: Evidence
) -> Evidence:
    """Record what ``peer`` has acknowledged, to detect if it later loses that data (§5.3).

    The sources are its own report and, on a leader, its match_index. The peer's list of committed
    terms also fills the gaps that an installed snapshot has left in this node's list (§7).
    """
    mark = theirs.own
    if isinstance(server.role, Leader) and (matched := server.role.match_index.get(peer)):
        acknowledged = HighWaterMark(
            incarnation=mark.incarnation,
            term=server.current_term,
            match_index=matched,
            committed=_committed_up_to(server, matched),
        )
        mark = _highest(mark, acknowledged)
    marks = {member_of(each.incarnation): each for each in evidence.witnessed}
    former = marks.get(member_of(peer))
    if former is not None and former.incarnation == mark.incarnation:
        marks[member_of(peer)] = _highest(former, mark)
    elif former is None or is_member(server.configuration, peer):
        marks[member_of(peer)] = mark
    history = evidence.history
    if not _contradict(history, theirs.history):
        known = [position for position in theirs.history if position[0] <= _last(history)[0]]
        history = _condensed([*history, *known])
    return replace(evidence, witnessed=tuple(marks[m] for m in sorted(marks)), history=history)


def has_met_predecessor(identity: Identity, theirs: Evidence) -> bool:
    """Return whether a peer has seen another directory with this node's member number (§5.1)."""
    own = identity.incarnation
    return any(
        mark.incarnation != own and member_of(mark.incarnation) == member_of(own)
        for mark in theirs.witnessed
    )


def _highest(one: HighWaterMark, other: HighWaterMark) -> HighWaterMark:
    """Return the least high-water mark that covers both of these."""
    latest = [mark for mark in (one, other) if mark.term == max(one.term, other.term)]
    return replace(
        latest[0],
        has_voted=any(mark.has_voted for mark in latest),
        match_index=max(mark.match_index for mark in latest),
        committed=max(one.committed, other.committed),
    )


def _committed_up_to(server: Server, limit: Index) -> Position:
    index = min(server.commit_index, limit)
    term = term_at(server.log, index)
    return START if term is None else (index, term)


def _last(history: History) -> Position:
    return history[-1] if history else START


def _condensed(positions: list[Position]) -> History:
    """Shorten a list of (index, term) pairs to the first and the last pair of each recent term."""
    runs = [list(run) for _, run in groupby(sorted(positions), key=lambda position: position[1])]
    return tuple(sorted({end for run in runs for end in (run[0], run[-1])}))[-HISTORY_LENGTH:]
