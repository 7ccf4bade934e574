"""Fencing: a node that has lost part of its stable storage takes no part in Raft (§5.1).

An empty directory is a new server (``spec.recovery.identity``). A *stale copy*, such as a restored
backup or a reverted virtual machine, has the identity of the original and cannot notice the loss by
itself. So peers remember a ``HighWaterMark`` of what each server has acknowledged, and send it
before any message. A server that lacks part of it is fenced.

If no such peer is up, a stale copy can make logs diverge (``spec.recovery.divergence``). Neither
side can then prove the other wrong. They ignore each other, so the side with a quorum keeps
serving, and the other keeps its entries. If both have a quorum, ``yields_to`` says which is not
ready.

``check_evidence`` decides whether this node is fenced, and ``why_ignored`` whether it hears a peer.
A fenced node does not campaign, vote, acknowledge or serve: its driver gives its server no events.
"""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum

from spec._util.fast_replace import replace
from spec.log import is_up_to_date, last_index, last_term, term_at
from spec.messages import PreVote, RequestVote
from spec.quorum import is_majority, is_member, members
from spec.recovery.divergence import (
    START,
    History,
    Openings,
    Position,
    contradict,
    extended_history,
    have_different_leaders,
    merged_history,
    merged_openings,
    openings_of,
)
from spec.recovery.identity import Identity, member_numbers, member_of, numbers_in
from spec.state import Index, Leader, Server, ServerId, Term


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
    """Why a node is fenced (barred from Raft), or ignored by a peer."""

    NO_CLUSTER = "no cluster"
    """Its directory is empty, and it has neither bootstrapped nor joined a cluster yet."""
    STALE_COPY = "stale copy"
    """It lacks something that it has acknowledged."""
    REPLACED = "replaced"
    """Another directory has taken its place, or an operator has declared it lost."""
    CONTRADICTED = "contradicted"
    """Its log has diverged from the peer's."""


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
    openings: Openings = ()
    members: frozenset[ServerId] = frozenset()
    """The servers of the latest configuration that it knows to be committed, and later voters."""
    members_index: Index = START[0]
    """An index at which that configuration was in force."""
    declared_lost: frozenset[ServerId] = frozenset()
    """The servers from which an operator has told this one to take over."""
    awaited: frozenset[ServerId] = frozenset()
    """Their member numbers, until another server has been admitted."""
    rollbacks: int = 0
    """How often an operator has accepted a rollback. Each voids all earlier marks."""
    newest: Position = START
    """The last entry of the copy from which the latest rollback continues."""
    fence: Fence | None = None


def fence_of(identity: Identity, evidence: Evidence) -> Fence | None:
    """Return why a node must take no part in Raft, or ``None`` if it may (§5.1)."""
    if identity.server_id is None:
        return Fence(cause=Cause.NO_CLUSTER)
    return evidence.fence


# --- Who takes part -----------------------------------------------------------------------------


def check_evidence(evidence: Evidence, server: Server, theirs: Evidence) -> Evidence:
    """Fence the node (bar it from Raft) if a peer's evidence shows that it is outdated (§5.1).

    The fence is stored: a restart does not lift it.
    """
    if theirs.rollbacks > evidence.rollbacks:
        evidence = after_rollback(evidence, server, theirs.rollbacks, theirs.newest)
    if evidence.fence is not None:
        return evidence
    cause = _why_outdated(evidence, server, theirs)
    if cause is None or _has_rewritten_its_log(evidence, theirs):
        return evidence
    if _accuses_a_majority(evidence, server, theirs):
        return evidence
    return replace(evidence, fence=Fence(cause=cause, witness=member_of(theirs.own.incarnation)))


def why_ignored(evidence: Evidence, peer: ServerId, theirs: Evidence) -> Cause | None:
    """Return why a node exchanges no messages with a peer of its cluster, if so (§5.1, §5.4.3)."""
    if peer in evidence.declared_lost:
        return Cause.REPLACED
    if theirs.fence is not None:
        return theirs.fence.cause
    return Cause.CONTRADICTED if have_diverged(evidence, theirs) else None


def have_diverged(one: Evidence, other: Evidence) -> bool:
    """Return whether the logs of two nodes differ in a way that Raft rules out (§5.3, §5.4.3)."""
    if contradict(one.history, other.history):
        return True
    return have_different_leaders(one.openings, other.openings)


def yields_to(evidence: Evidence, theirs: Evidence) -> bool:
    """Return whether a node must not be ready while this peer has a quorum too (§5.4.3).

    Nothing shows which of two diverged logs is the right one. A copy rarely has more members than
    the cluster, so the smaller side yields, and both do if they are equal. Neither is fenced.
    """
    return have_diverged(evidence, theirs) and len(evidence.members) <= len(theirs.members)


@dataclass(frozen=True, slots=True, kw_only=True)
class Process:
    """A process that presents itself as a certain member."""

    run: int | None
    """The random number that it drew when it started."""
    is_foreign: bool


def is_duplicate(caller: Process, reached: Process) -> bool:
    """Return whether a caller is ignored because another process answers at its address (§5.1).

    Exact copies of a directory have equal evidence, so only the address can decide between them.
    """
    return caller.run != reached.run and not (caller.is_foreign or reached.is_foreign)


def _why_outdated(evidence: Evidence, server: Server, theirs: Evidence) -> Cause | None:
    if server.server_id in theirs.declared_lost or _was_replaced(server, theirs):
        return Cause.REPLACED
    mark = _mark_of(evidence, witness=theirs)
    if mark is not None and _lacks(server, evidence.history, mark):
        return Cause.STALE_COPY
    if have_diverged(evidence, theirs) and _was_outgrown(evidence, server, theirs):
        return Cause.CONTRADICTED
    return None


def _mark_of(evidence: Evidence, *, witness: Evidence) -> HighWaterMark | None:
    """Return what a witness remembers of a node, unless an accepted rollback has voided it."""
    for mark in witness.witnessed:
        if mark.incarnation == evidence.own.incarnation and witness.rollbacks >= evidence.rollbacks:
            return mark
    return None


def _has_rewritten_its_log(evidence: Evidence, theirs: Evidence) -> bool:
    """Return whether a peer contradicts its own earlier commits. Its word then fences nobody."""
    mark = _mark_of(theirs, witness=evidence)
    return mark is not None and contradict(theirs.history, (mark.committed,))


def _accuses_a_majority(evidence: Evidence, server: Server, theirs: Evidence) -> bool:
    """Return whether a member has seen a majority acknowledge a log that contradicts this node's.

    It may have run among copies of them. It has no quorum here, so ignoring it is enough.
    """
    voters = member_numbers(server.configuration.old)
    accused = {
        member_of(mark.incarnation)
        for mark in theirs.witnessed
        if contradict(evidence.history, (mark.committed,))
        or have_diverged(evidence, summary_up_to(theirs, mark.committed[0]))
    }
    is_ignored = have_diverged(evidence, theirs)
    return (
        is_ignored and member_of(theirs.own.incarnation) in voters and is_majority(accused, voters)
    )


def _was_replaced(server: Server, theirs: Evidence) -> bool:
    """Return whether a later committed configuration has another directory in a member's place."""
    return (
        server.server_id in server.configuration.old
        and server.configuration_index < theirs.members_index
        and server.server_id not in theirs.members
        and member_of(server.server_id) in member_numbers(theirs.members)
    )


def _was_outgrown(evidence: Evidence, server: Server, theirs: Evidence) -> bool:
    """Return whether the peer counts this node among members of which most are unknown to it.

    A copy from before the cluster grew may have a quorum of its own, so ignoring it is not enough.
    """
    if not is_member(server.configuration, server.server_id):
        return False
    met = [mark.incarnation for mark in evidence.witnessed if mark.committed != START]
    known = member_numbers([*met, *members(server.configuration)])
    counted = member_numbers(theirs.members)
    return member_of(server.server_id) in counted and is_majority(counted - known, counted)


def _lacks(server: Server, history: History, mark: HighWaterMark) -> bool:
    """Return whether the server has lost state that its high-water mark records."""
    index, term = mark.committed
    return (
        (server.current_term, server.voted_for is not None) < (mark.term, mark.has_voted)
        or (server.current_term == mark.term and last_index(server.log) < mark.match_index)
        or last_index(server.log) < index
        or term_at(server.log, index) not in (None, term)
        or contradict(history, (mark.committed,))
    )


# --- An operator's decisions --------------------------------------------------------------------


def after_takeover(evidence: Evidence, lost: frozenset[ServerId]) -> Evidence:
    """Record that an operator has declared these servers lost; see ``replacement`` (§6)."""
    declared_lost = evidence.declared_lost | lost
    return replace(
        evidence, declared_lost=declared_lost, awaited=member_numbers(lost), newest=START
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """What the directory of a voter has after a rollback."""

    evidence: Evidence
    last_entry: Position


def last_entry(server: Server) -> Position:
    """Return the index and the term of the last entry in a server's log (§5.4.1)."""
    return last_index(server.log), last_term(server.log)


def newest_copy(copies: Collection[Copy]) -> Position:
    """Return the last entry of the most up-to-date log that can be elected (§5.4.1).

    A log that contradicts most others cannot: they ignore it.
    """
    usable = [copy for copy in copies if _fence_after_rollback(copy.evidence) is None]

    def _is_electable(copy: Copy) -> bool:
        agreeing = [other for other in usable if not have_diverged(copy.evidence, other.evidence)]
        return 2 * len(agreeing) > len(usable)

    ends = [copy.last_entry for copy in usable if _is_electable(copy)]
    return max(ends, key=_recency, default=START)


def after_rollback(
    evidence: Evidence, server: Server, rollbacks: int, newest: Position
) -> Evidence:
    """Forget what was acknowledged, since an operator accepts the directories as they are (§5.1).

    The operator's command raises ``rollbacks`` on one node, and chooses the ``newest_copy``. Its
    peers take both in one step, so no fence is lifted before ``may_lead`` holds older logs back.
    Diverged logs stay apart.
    """
    return replace(
        evidence,
        own=HighWaterMark(incarnation=evidence.own.incarnation),
        witnessed=(),
        history=tuple(each for each in evidence.history if each[0] <= last_index(server.log)),
        rollbacks=rollbacks,
        newest=newest,
        fence=_fence_after_rollback(evidence),
    )


def _fence_after_rollback(evidence: Evidence) -> Fence | None:
    is_stale = evidence.fence is not None and evidence.fence.cause is Cause.STALE_COPY
    return None if is_stale else evidence.fence


def may_lead(evidence: Evidence, last: Position) -> bool:
    """Return whether a log with this last entry is as up-to-date as the newest copy (§5.4.1).

    After a rollback the election restriction is not enough, since a majority may lack committed
    entries. So no node campaigns with an older log, or votes for one.
    """
    return is_up_to_date(_recency(last), _recency(evidence.newest))


def asks_for_older_log(evidence: Evidence, message: object) -> bool:
    """Return whether a message is ignored, since its candidate may not lead (§5.4.1)."""
    return isinstance(message, PreVote | RequestVote) and not may_lead(
        evidence, (message.last_log_index, message.last_log_term)
    )


def _recency(position: Position) -> tuple[Term, Index]:
    index, term = position
    return term, index


# --- Collecting evidence ------------------------------------------------------------------------


def with_history(evidence: Evidence, server: Server) -> Evidence:
    """Bring the summary of the node's log up to date.

    Call it before evidence is checked or sent, and before compaction discards entries (§7).
    """
    return replace(
        _with_members(evidence, server),
        history=extended_history(evidence.history, server),
        openings=openings_of(server.log, evidence.openings),
    )


def summary_up_to(evidence: Evidence, index: Index) -> Evidence:
    """Return only what the evidence says about the log up to an index (§7).

    For the entries in a snapshot, nothing else can tell. That part must never be lost.
    """
    return Evidence(
        own=HighWaterMark(incarnation=evidence.own.incarnation),
        history=tuple(position for position in evidence.history if position[0] <= index),
        openings=tuple(opening for opening in evidence.openings if opening.first_index <= index),
    )


def _with_members(evidence: Evidence, server: Server) -> Evidence:
    configuration, index = server.configuration, server.configuration_index
    if index < evidence.members_index:
        return evidence
    if index > server.commit_index:  # its first half was part of a committed configuration
        return replace(evidence, members=evidence.members | configuration.old)
    committed = frozenset(members(configuration))
    is_alone = committed - evidence.declared_lost == {server.server_id}
    awaited = evidence.awaited if is_alone else frozenset()
    return replace(evidence, members=committed, members_index=index, awaited=awaited)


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

    The sources are its own report and, on a leader, its match_index.
    """
    if why_ignored(evidence, peer, theirs) or theirs.rollbacks < evidence.rollbacks:
        return evidence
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
    elif former is None or _has_succeeded(server, peer, mark):
        marks[member_of(peer)] = mark
    witnessed = tuple(marks[member] for member in sorted(marks))
    return with_summary_of(replace(evidence, witnessed=witnessed), server, theirs)


def with_summary_of(evidence: Evidence, server: Server, theirs: Evidence) -> Evidence:
    """Fill the gaps in the summary of the node's log from a peer whose log agrees (§7).

    The sender of a snapshot, or of a term's first command, must be the first to fill its gap.
    """
    if (evidence.history[:-1], evidence.openings) == (theirs.history[:-1], theirs.openings):
        return evidence
    return replace(
        evidence,
        history=merged_history(evidence.history, theirs.history),
        openings=merged_openings(server.log, evidence.openings, theirs.openings),
    )


def _has_succeeded(server: Server, peer: ServerId, mark: HighWaterMark) -> bool:
    """Return whether a new directory has taken its predecessor's place, as a voter or a learner."""
    if member_of(peer) in numbers_in(server.configuration):
        return is_member(server.configuration, peer)
    return mark.committed != START


def has_met_predecessor(identity: Identity, theirs: Evidence) -> bool:
    """Return whether a peer has seen another directory with this node's member number (§5.1)."""
    own = identity.incarnation
    return any(
        mark.incarnation != own and member_of(mark.incarnation) == member_of(own)
        for mark in theirs.witnessed
    )


def _highest(one: HighWaterMark, other: HighWaterMark) -> HighWaterMark:
    """Return the least high-water mark that covers both of these."""
    if one == other:
        return one
    committed = max(one.committed, other.committed)
    if one.term != other.term:
        return replace(one if one.term > other.term else other, committed=committed)
    return replace(
        one,
        has_voted=one.has_voted or other.has_voted,
        match_index=max(one.match_index, other.match_index),
        committed=committed,
    )


def _committed_up_to(server: Server, limit: Index) -> Position:
    index = min(server.commit_index, limit)
    term = term_at(server.log, index)
    return START if term is None else (index, term)
