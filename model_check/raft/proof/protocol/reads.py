"""Extend the abstract protocol with ReadIndex reads (§8, D6.4).

A *read* here is a round of heartbeats, which represents all read-only requests that had arrived
when it began. A leader serves it with its commit index once it has committed an entry of its term
and a quorum of its configuration has confirmed that term since the round began. History variables
record the counts, elections and terms at the start of each read.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Annotated, Self

from model_check.raft.proof.logic import (
    Configuration,
    Formula,
    Index,
    Read,
    Server,
    ServerSet,
    Term,
    Truth,
    all_of,
    any_of,
    every_member,
    implies,
    member,
    negation,
)
from model_check.raft.proof.protocol.actions import Action, Effect
from model_check.raft.proof.protocol.lemmas import Lemma, register
from model_check.raft.proof.protocol.membership import JointSnapshotState, JointState, by_two_logs
from model_check.raft.proof.protocol.state import Function, State


@dataclass(frozen=True, kw_only=True)
class ReadState(State):
    """A state of Raft with reads."""

    read_begun: Annotated[Function, (Read,), Truth]
    read_term: Annotated[Function, (Read,), Term]
    read_confirmed: Annotated[Function, (Read, Server), Truth]
    """(r, k): after r began, k answered that it is still in the term of r."""
    read_served: Annotated[Function, (Read,), Truth]
    read_index: Annotated[Function, (Read,), Index]
    """The index that a served read must observe."""

    # --- History: the state when the read began ---
    counted_before: Annotated[Function, (Read, Term, Index), Truth]
    elected_before: Annotated[Function, (Read, Term), Truth]
    term_before: Annotated[Function, (Read, Server), Term]
    index_before: Annotated[Function, (Read, Server), Index]
    """Each server's commit index."""
    commit_term_before: Annotated[Function, (Read, Server), Term]
    commit_event_before: Annotated[Function, (Read, Server), Index]
    """The count (term, index) that justified that commit index."""

    def initial(self) -> Self:
        """Return the initial state, in which no read has begun."""
        begun = super().initial().put(read_begun=False, read_confirmed=False, read_served=False)
        return begun.put(counted_before=False, elected_before=False)


@dataclass(frozen=True, kw_only=True)
class JointReadState(JointState, ReadState):
    """A state of Raft with joint consensus and reads."""


@dataclass(frozen=True, kw_only=True)
class WholeState(JointReadState, JointSnapshotState):
    """A state of Raft with joint consensus, log compaction and reads."""


LEMMAS: list[Lemma] = []
FOR_MEMBERSHIP: list[Lemma] = []
"""The additional lemmas that joint consensus needs."""
CONSEQUENCES: list[Lemma] = []
lemma = partial(register, LEMMAS)
for_membership = partial(register, FOR_MEMBERSHIP)
consequence = partial(register, CONSEQUENCES)


# --- Actions ------------------------------------------------------------------------------------


def begin_read(s: ReadState, n: Server, r: Read) -> Effect:
    """Begin a round of heartbeats for all read requests that have arrived (§8)."""
    return Effect(
        {"new": negation(s.read_begun(r))},
        s.put(r, read_begun=True, read_term=s.current_term(n)).put(
            r,
            counted_before=s.counted,
            elected_before=s.elected,
            term_before=s.current_term,
            index_before=s.commit_index,
            commit_term_before=s.commit_term,
            commit_event_before=s.commit_event,
        ),
    )


def confirm_read(s: ReadState, k: Server, r: Read) -> Effect:
    """Confirm that the server is still in the term of the read (§8)."""
    return Effect(
        {"begun": s.read_begun(r), "same term": s.current_term(k) == s.read_term(r)},
        s.put(r, k, read_confirmed=True),
    )


def serve_read(s: ReadState, n: Server, r: Read, quorum: ServerSet) -> Effect:
    """Serve a read at the leader's commit index, once a quorum has confirmed it (§8)."""
    committed = s.commit_index(n)
    return Effect(
        {
            **_confirmed(s, r, n, quorum, s.configuration(n)),
            "own term is committed": all_of(
                committed >= 1, s.entry_term(n, committed) == s.current_term(n)
            ),
        },
        s.put(r, read_served=True, read_index=committed),
        mention=[s.entry_term(n, committed)],
    )


def _confirmed(
    s: ReadState, r: Read, n: Server, q: ServerSet, c: Configuration
) -> dict[str, Formula]:
    """Return the guards that a quorum has confirmed leader n since the read began."""
    return {
        "leader": s.is_leader(n),
        "begun": s.read_begun(r),
        "own term": s.read_term(r) == s.current_term(n),
        "quorum": s.is_quorum(q, c),
        "confirmed": every_member(q, lambda k: any_of(k == n, s.read_confirmed(r, k))),
    }


ACTIONS: tuple[Action, ...] = (begin_read, confirm_read, serve_read)


# --- Lemmas -------------------------------------------------------------------------------------


@lemma("§8", lambda s, r, k: [(s.term_before(r, k),)])
def terms_only_grew_since(s: ReadState, r: Read, k: Server) -> Formula:
    """Since a read began, no server went back to an older term."""
    return implies(s.read_begun(r), lambda: s.term_before(r, k) <= s.current_term(k))


@lemma("§8", lambda s, r, k: [(s.read_confirmed(r, k),)])
def who_confirmed_was_in_no_later_term(s: ReadState, r: Read, k: Server) -> Formula:
    """A server that confirmed a read was in no later term when the read began."""
    return implies(
        s.read_confirmed(r, k),
        lambda: all_of(s.read_begun(r), s.term_before(r, k) <= s.read_term(r)),
    )


@lemma("§8", lambda s, r, t: [(s.elected_before(r, t),)])
def elected_before_a_read(s: ReadState, r: Read, t: Term) -> Formula:
    """A term that had a leader when a read began is still recorded as having one."""
    return implies(s.elected_before(r, t), lambda: all_of(s.read_begun(r), s.elected(t)))


@lemma("§8", lambda s, r, t, k: [(s.elected_before(r, t), member(k, s.voters(t)))])
def voters_reached_the_term_before(s: ReadState, r: Read, t: Term, k: Server) -> Formula:
    """The voters of an election before a read had reached its term when the read began."""
    return implies(
        all_of(s.elected_before(r, t), member(k, s.voters(t))), lambda: t <= s.term_before(r, k)
    )


@lemma("§8", lambda s, r, t, i: [(s.counted_before(r, t, i),)])
def counted_before_a_read(s: ReadState, r: Read, t: Term, i: Index) -> Formula:
    """A commit before a read began is recorded, and its leader was elected before the read."""
    return implies(
        s.counted_before(r, t, i), lambda: all_of(s.counted(t, i), s.elected_before(r, t))
    )


@lemma("§8", lambda s, r: [(s.read_served(r),)])
def served_reads_have_begun(s: ReadState, r: Read) -> Formula:
    """Only a read that has begun is served."""
    return implies(s.read_served(r), lambda: s.read_begun(r))


@lemma("§8", lambda s, r, k: [(s.index_before(r, k),)])
def committed_before_a_read(s: ReadState, r: Read, k: Server) -> Formula:
    """A server's commit index at the start of a read is covered by an earlier leader's commit."""
    t, i = s.commit_term_before(r, k), s.commit_event_before(r, k)
    return implies(
        all_of(s.read_begun(r), s.index_before(r, k) > 0),
        lambda: all_of(s.counted_before(r, t, i), s.index_before(r, k) <= i),
    )


@lemma("§8", lambda s, r, t, i: [(s.counted_before(r, t, i),)])
def served_reads_cover_what_was_counted(s: ReadState, r: Read, t: Term, i: Index) -> Formula:
    """A served read covers every index that a leader had committed before the read began."""
    return implies(
        all_of(s.read_served(r), s.counted_before(r, t, i)), lambda: i <= s.read_index(r)
    )


# --- Consequences -------------------------------------------------------------------------------


def unchallenged(s: ReadState, r: Read, n: Server, q: ServerSet, c: Configuration) -> Formula:
    """Return whether a quorum of leader n's configuration has confirmed the read."""
    return all_of(c == s.configuration(n), *_confirmed(s, r, n, q, c).values())


@consequence(
    "§8", lambda s, r, n, q, c, u: [(s.is_leader(n), s.is_quorum(q, c), s.elected_before(r, u))]
)
def no_later_leader(
    s: ReadState, r: Read, n: Server, q: ServerSet, c: Configuration, u: Term
) -> Formula:
    """If a quorum has confirmed a read, no leader of a later term was elected before it began."""
    return implies(
        all_of(unchallenged(s, r, n, q, c), u > s.current_term(n)),
        lambda: negation(s.elected_before(r, u)),
    )


@consequence("§8")
def reads_are_linearizable(s: ReadState, r: Read, k: Server) -> Formula:
    """A served read covers the commit index that any server had when the read began."""
    return implies(
        all_of(s.read_served(r), s.index_before(r, k) > 0),
        lambda: s.index_before(r, k) <= s.read_index(r),
    )


# --- With joint consensus -----------------------------------------------------------------------


@for_membership("§6, §8", lambda s, r, t: [(s.elected_before(r, t),)])
def configuration_was_committed_before(s: JointReadState, r: Read, t: Term) -> Formula:
    """If a leader predates a read, so does the one that committed its previous configuration."""
    v = s.governing(lambda i: s.log_value(t, i), s.election_last(t))
    return implies(
        all_of(s.elected_before(r, t), s.election_last(t) > 0, v.previous_index > 0),
        lambda: s.elected_before(r, v.commit_term),
    )


def with_steps(consequences: Sequence[Lemma]) -> tuple[Lemma, ...]:
    """Return the theorems about reads, with ``no_later_leader`` proved by induction on the term."""
    first, *others = consequences
    return (
        replace(
            first,
            measure=lambda s, r, n, q, c, u: (u,),
            **by_two_logs(
                lambda s, r, n, q, c, u: (
                    *(u, s.election_last(u)),
                    *(s.current_term(n), s.term_last(s.current_term(n))),
                )
            ),
        ),
        *others,
    )
