"""All theorems about time, the proof that one leads to the next, and what they all assume."""

from collections.abc import Iterator

from z3 import And

from model_check.raft.proof.logic import Formula
from model_check.raft.proof.symbolic.scope import Limit
from model_check.raft.proof.timing.commit import WriteCommits
from model_check.raft.proof.timing.election import (
    ALONE_FOR,
    OLD_TERM,
    TIMED_OUT_AT,
    C,
    TimeoutComes,
    TimeoutWins,
    can_win,
)
from model_check.raft.proof.timing.election_rule import LEADER, Kind, Local
from model_check.raft.proof.timing.stable_leader import ELECTED_AT, TERM, L, LeaderStays
from model_check.raft.proof.timing.system import ME, TICK, Action, D
from model_check.raft.proof.timing.theorem import Case, Theorem, quantified, written
from model_check.raft.proof.timing.timer_expiry import TimerExpires
from spec.extensions.check_quorum import MAX_MISSED

THEOREMS = (LeaderStays(), TimeoutComes(), TimeoutWins(), TimerExpires(), WriteCommits())

SYMBOLS = {
    "D": "the longest delay on a timely link, with processing and any write that the message "
    "waits for",
    "Tmin, Tmax": "the shortest and the longest election timeout",
    "H": "the longest interval between a leader's heartbeats",
    "F": f"{MAX_MISSED} times the longest interval between a follower's heartbeat timeouts; at "
    "least Tmin",
    "W": "the longest time until new entries are durable; write-commits counts it apart from D",
}

LIMITS = (
    Limit(
        "safety",
        "the invariants and the contracts of helper rules that prove and prove --code establish "
        "are assumed, with the limits of those proofs",
    ),
    Limit("options", "the rules run with the server's options"),
    Limit(
        "membership",
        "all servers are members of one configuration, which has two or more, is not joint and "
        "does not change",
    ),
    Limit("transfers", "no leadership transfer is requested or in progress"),
    Limit(
        "timers",
        "the driver fires the election timer between Tmin and Tmax after its last reset, keeps to "
        f"H and F, and leaves {written(TICK)} between two heartbeat timeouts that count as missed",
    ),
    Limit(
        "replication",
        "write-commits begins when the leader has sent its entries, and ends when it commits "
        "them; that it sends them, and that followers learn of the commit, is not examined",
    ),
)


def cases_of(theorem: Theorem) -> Iterator[Case]:
    """Yield the cases of a theorem, and that the theorem before it leads to its first state."""
    yield from theorem.cases()
    if isinstance(theorem, TimeoutWins):
        yield after_timeout(theorem)
    if isinstance(theorem, LeaderStays):
        yield after_election(theorem)


def after_timeout(wins: TimeoutWins) -> Case:
    """Return the case that a timeout that can win, with no other near it, starts ``wins``."""
    comes = TimeoutComes()
    s, timeout = comes.state, action_of(comes, Local.TIMEOUT)
    names = And(ME == C, s.term(C) == OLD_TERM, s.now == TIMED_OUT_AT)
    return leads_to(comes, timeout, And(names, can_win(s), wins.is_alone(s)), wins)


def after_election(stays: LeaderStays) -> Case:
    """Return the case that its victory starts ``stays``, if no timer expires for one more D."""
    wins = TimeoutWins()
    vote = action_of(wins, Kind.VOTE_GRANTED)
    names = And(ME == C, C == L, TERM == OLD_TERM + 1, wins.state.now == ELECTED_AT)
    is_elected = And(vote.after.role(C) == LEADER, vote.after.term(C) == TERM)
    return leads_to(wins, vote, And(names, is_elected, ALONE_FOR >= 5 * D), stays)


def action_of(theorem: Theorem, event: Kind | Local) -> Action:
    return next(action for action in theorem.actions(theorem.state) if action.event is event)


def leads_to(first: Theorem, action: Action, condition: Formula, second: Theorem) -> Case:
    """Return the case that an action which ends one theorem gives a first state of another.

    A theorem says nothing about the state after its last action, so its own cases do not show this.
    Its invariant still holds before that action, and is assumed with the action's guards.
    ``condition`` says which such action is meant, and identifies the constants of the two theorems.
    The assumptions of ``second`` are no goals here; they remain conditions of that theorem.
    """
    known = quantified([*first.assumptions(), *first.invariant(first.state).values(), condition])
    goals = {f"start {number}": goal for number, goal in enumerate(second.start(action.after), 1)}
    return Case(second.name, f"after {first.name}", [*known, *action.guards], goals)
