"""The abstract protocol: its actions, each with guards and a next state.

An action is an atomic change to one server. It reads that server and the sent messages, never
another server or history. An action may use any message ever sent, at any time, which models loss,
delay, duplication and reordering. A crash is ``restart``. Each step of ``spec.raft`` is a sequence
of these actions (``refinement``).

The actions allow more than ``spec`` does. Every guard is necessary: deleting it breaks a lemma.
Safety does not depend on the paper's other conditions, for example that only a leader handles
acknowledgements.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from model_check.raft.proof.logic import (
    Formula,
    Index,
    Request,
    Server,
    ServerSet,
    Term,
    Value,
    all_of,
    any_of,
    between,
    choose,
    every,
    every_member,
    larger,
    negation,
    same,
    smaller,
)
from model_check.raft.proof.protocol.state import State


@dataclass(frozen=True)
class Effect:
    """The named guards of an action, and the state after it."""

    guards: Mapping[str, Formula]
    after: Any
    consequences: Callable[[], Mapping[str, Formula]] = dict
    """Consequences of the lemmas and the guards, which are proved before they are used."""
    mention: Sequence[Any] = ()
    """Hints: terms at which z3 should instantiate lemmas. They assert nothing."""


Action = Callable[..., Effect]


# --- Elections (§5.1, §5.2, §5.4.1) -------------------------------------------------------------


def start_election(s: State, n: Server, term: Term) -> Effect:
    """Make a server a candidate in a new term, with its own vote (§5.2)."""
    return Effect(
        {"new term": term > s.current_term(n)},
        s.put(n, current_term=term, is_candidate=True, is_leader=False)
        .put(n, has_voted=True, voted_for=n, votes_granted=lambda k: k == n)
        .put(n, term, n, vote_sent=True),
    )


def request_votes(s: State, n: Server) -> Effect:
    """Request votes in the server's term, possibly not for the first time (§5.2).

    Non-candidates may do so too, because the proof concludes nothing about their logs from it.
    """
    asked = s.current_term(n), s.last_index(n), s.last_term(n)
    return Effect({}, s.put(n, *asked, vote_requested=True))


def update_term(s: State, n: Server, term: Term) -> Effect:
    """Adopt a newer term and become a follower (§5.1)."""
    return Effect(
        {"newer term": term > s.current_term(n)},
        s.put(n, current_term=term, is_candidate=False, is_leader=False, has_voted=False),
    )


def grant_vote(s: State, n: Server, c: Server, last_index: Index, last_term: Term) -> Effect:
    """Vote for c, first come first served, if its log is up-to-date (§5.2, §5.4.1)."""
    term = s.current_term(n)
    mine = s.last_term(n)
    return Effect(
        {
            "requested": s.vote_requested(c, term, last_index, last_term),
            "one vote": any_of(negation(s.has_voted(n)), s.voted_for(n) == c),
            "up-to-date": any_of(
                last_term > mine, all_of(last_term == mine, last_index >= s.last_index(n))
            ),
        },
        s.put(n, has_voted=True, voted_for=c).put(n, term, c, vote_sent=True),
    )


def receive_vote(s: State, n: Server, k: Server) -> Effect:
    """Count a vote of the server's own term (§5.2)."""
    granted = s.vote_sent(k, s.current_term(n), n)
    return Effect({"granted": granted}, s.put(n, k, votes_granted=True))


def become_leader(s: State, n: Server, quorum: ServerSet) -> Effect:
    """Make a candidate with the votes of a quorum the leader of its term (§5.2)."""
    term, last = s.current_term(n), s.last_index(n)
    return Effect(
        {
            "candidate": s.is_candidate(n),
            "votes": every_member(quorum, lambda k: s.votes_granted(n, k)),
            "quorum": s.is_quorum(quorum, s.configuration(n)),
        },
        s.put(n, is_candidate=False, is_leader=True, match_index=0)
        .put(n, term, acknowledged=last)
        .put(term, elected=True, leader_of=n, voters=quorum, election_last=last, term_last=last)
        .put(term, log_term=lambda i: s.entry_term(n, i), log_value=lambda i: s.entry_value(n, i)),
        lambda: {"first leader": negation(s.elected(term))},
    )


# --- Log replication (§5.3) ---------------------------------------------------------------------


def client_request(s: State, n: Server, value: Value) -> Effect:
    """Append an entry of the leader's term, a command or a no-op, to its log (§5.3, §8).

    The leader counts itself for the entry only once that is durable (``save_entries``).
    """
    term, new = s.current_term(n), s.last_index(n) + 1
    return Effect(
        {"leader": s.is_leader(n)},
        s.put(n, last_index=new)
        .put(n, new, entry_term=term, entry_value=value)
        .put(term, term_last=new)
        .put(term, new, log_term=term, log_value=value),
    )


def save_entries(s: State, n: Server, index: Index) -> Effect:
    """Make a leader's log durable up to an index (D10.2.1)."""
    term = s.current_term(n)
    return Effect(
        {"leader": s.is_leader(n), "within the log": index <= s.last_index(n)},
        s.put(n, term, acknowledged=larger(s.acknowledged(n, term), index)),
    )


def send_entries(s: State, n: Server, m: Request) -> Effect:
    """Send any slice of a leader's log, with any commit index up to its own (§5.3)."""
    first, final = s.prev_log_index(m) + 1, s.final_index(m)
    return Effect(
        {
            "leader": s.is_leader(n),
            "own term": s.request_term(m) == s.current_term(n),
            "within the log": all_of(first >= 1, between(first - 1, final, s.last_index(n))),
            "previous term": s.prev_log_term(m)
            == choose(first == 1, 0, s.entry_term(n, first - 1)),
            "own entries": every(
                first,
                final,
                lambda i: same(s.sent(m, i), s.entry(n, i)),
                lambda i: [s.sent_term(m, i), s.sent_value(m, i)],
            ),
            "own commit index": s.leader_commit(m) <= s.commit_index(n),
            "history": all_of(
                s.request_commit_term(m) == s.commit_term(n),
                s.request_commit_event(m) == s.commit_event(n),
            ),
        },
        s.put(m, append_sent=True),
    )


def accept(s: State, n: Server, m: Request) -> dict[str, Formula]:
    """Return the guards of the AppendEntries consistency check; compacted entries match (§5.3)."""
    prev = s.prev_log_index(m)
    return {
        "sent": s.append_sent(m),
        "own term": s.request_term(m) == s.current_term(n),
        "previous entry": any_of(
            prev <= s.compacted(n),
            all_of(prev <= s.last_index(n), s.entry_term(n, prev) == s.prev_log_term(m)),
        ),
    }


def acknowledging[S: State](s: S, n: Server, m: Request) -> S:
    """Return the state in which the server follows and has acknowledged the request (§5.3)."""
    term, last = s.current_term(n), s.final_index(m)
    after = s.put(n, is_candidate=False)
    return after.put(n, term, acknowledged=larger(s.acknowledged(n, term), last))


def accepted[S: State](s: S, n: Server, m: Request, committed: Index) -> S:
    """Return the state after follower n acknowledges m and commits up to ``committed`` (§5.3)."""
    newer = committed > s.commit_index(n)
    return acknowledging(s, n, m).put(
        n,
        commit_index=larger(s.commit_index(n), committed),
        commit_term=choose(newer, s.request_commit_term(m), s.commit_term(n)),
        commit_event=choose(newer, s.request_commit_event(m), s.commit_event(n)),
    )


def last_new_commit(s: State, m: Request) -> Index:
    """Return the index that a request commits: leader_commit, capped at its last entry."""
    return smaller(s.leader_commit(m), s.final_index(m))


def _matches(s: State, n: Server, m: Request, first: Index, last: Index) -> Formula:
    """Return whether n's entries ``first`` to ``last`` are compacted or match the terms in m."""
    return every(
        first,
        last,
        lambda i: any_of(
            i <= s.compacted(n),
            all_of(i <= s.last_index(n), s.entry_term(n, i) == s.sent_term(m, i)),
        ),
        lambda i: [s.sent_term(m, i)],
    )


def keep_entries(s: State, n: Server, m: Request) -> Effect:
    """Accept AppendEntries without a conflict, leaving the log unchanged (§5.3)."""
    first, final = s.prev_log_index(m) + 1, s.final_index(m)
    return Effect(
        accept(s, n, m) | {"no conflict": _matches(s, n, m, first, final)},
        accepted(s, n, m, last_new_commit(s, m)),
        mention=[s.sent_term(m, final)],
    )


def store_entries(s: State, n: Server, m: Request, conflict: Index) -> Effect:
    """Truncate the log at the first conflict, and append the new entries (§5.3)."""
    first, final = s.prev_log_index(m) + 1, s.final_index(m)
    new = s.sent_term(m, conflict)
    return Effect(
        accept(s, n, m)
        | {
            "within the request": all_of(first <= conflict, conflict <= final),
            "conflict": any_of(conflict > s.last_index(n), s.entry_term(n, conflict) != new),
            "first conflict": _matches(s, n, m, first, conflict - 1),
        },
        accepted(s, n, m, last_new_commit(s, m)).put(
            n,
            last_index=final,
            entry_term=lambda i: choose(i >= conflict, s.sent_term(m, i), s.entry_term(n, i)),
            entry_value=lambda i: choose(i >= conflict, s.sent_value(m, i), s.entry_value(n, i)),
        ),
    )


def receive_acknowledgement(s: State, n: Server, k: Server, index: Index) -> Effect:
    """Record a match_index that k acknowledged in the server's term (§5.3)."""
    return Effect(
        {"acknowledged": between(0, index, s.acknowledged(k, s.current_term(n)))},
        s.put(n, k, match_index=index),
    )


def advance_commit_index(s: State, n: Server, index: Index, quorum: ServerSet) -> Effect:
    """Commit an entry of the leader's own term that a quorum has stored (§5.3, §5.4.2)."""
    term = s.current_term(n)
    return Effect(
        {
            "leader": s.is_leader(n),
            "forward": index > s.commit_index(n),
            "within the log": index <= s.last_index(n),
            "own term": s.entry_term(n, index) == term,
            "copies": every_member(
                quorum,
                lambda k: any_of(
                    all_of(k == n, s.acknowledged(n, term) >= index), s.match_index(n, k) >= index
                ),
            ),
            "quorum": s.is_quorum(quorum, s.configuration(n)),
        },
        s.put(n, commit_index=index, commit_term=term, commit_event=index).put(
            term, index, counted=True, holders=quorum, count_last=s.last_index(n)
        ),
    )


# --- Crashes (§5.5) -----------------------------------------------------------------------------


def restart(s: State, n: Server, commit_index: Index) -> Effect:
    """Make a server a follower; after a crash its commit index may be lower (§5.5)."""
    return Effect(
        {"forgotten": all_of(s.compacted(n) <= commit_index, commit_index <= s.commit_index(n))},
        s.put(n, is_candidate=False, is_leader=False, commit_index=commit_index),
    )


def lose_entries(s: State, n: Server, last: Index) -> Effect:
    """Crash, and lose entries of the server's term that were not yet durable (D10.2.1)."""
    term = s.current_term(n)
    return Effect(
        {
            "durable": s.acknowledged(n, term) <= last,
            "compacted": s.compacted(n) <= last,
            "own term": every(
                last + 1,
                s.last_index(n),
                lambda i: s.entry_term(n, i) == term,
                lambda i: [s.entry_term(n, i)],
            ),
        },
        s.put(n, is_candidate=False, is_leader=False).put(
            n,
            last_index=smaller(last, s.last_index(n)),
            commit_index=smaller(last, s.commit_index(n)),
        ),
    )


ACTIONS: tuple[Action, ...] = (
    *(start_election, request_votes, update_term, grant_vote, receive_vote, become_leader),
    *(client_request, save_entries, send_entries, keep_entries, store_entries),
    *(receive_acknowledgement, advance_commit_index, restart, lose_entries),
)
