"""The theorem that a leader with timely links to one quorum stays leader.

The followers in the quorum hear a heartbeat before they forget the leader, so they grant no
pre-vote, and nobody starts an election. Their responses arrive before check-quorum gives up.
"""

from dataclasses import dataclass

import z3
from z3 import And, Exists, ForAll, Implies, Not, Or

from model_check.raft.proof.logic import Formula, Server
from model_check.raft.proof.timing.election_rule import FOLLOWER, LEADER, Kind, Servers
from model_check.raft.proof.timing.system import (
    BOOL,
    ME,
    SERVER,
    T_MIN,
    TICK,
    Action,
    D,
    State,
    Time,
    a,
    b,
    is_up,
    k,
)
from model_check.raft.proof.timing.theorem import ElectionTheorem, Lemmas, for_missed
from spec.driver.timers import TOLERATED_SILENCE

L, TERM = z3.Const("leader", SERVER), z3.Int("leader_term")
H, ELECTED_AT = z3.Reals("H elected_at")
in_quorum = z3.Function("in_quorum", SERVER, BOOL)


@dataclass(frozen=True)
class LeaderStays(ElectionTheorem):
    """A leader is elected in the highest term; no server has timed out in that term, and no timer
    is set to expire within {quiet_for}. From then on, the leader and the rest of one fixed quorum
    stay up without a restart, with timely links to and from it. If {silence} < {limit}, it stays
    leader for ever and no higher term begins, whatever happens to the other servers and links.
    """

    name = "leader-stays"
    quiet_for: Time = D
    silence: Time = H + 2 * D
    limit: Time = z3.RealVal(TOLERATED_SILENCE) * T_MIN

    def assumptions(self) -> list[Formula]:
        return [
            And(D > 0, H > 0, self.silence < self.limit),
            And(in_quorum(L), Exists([k], And(in_quorum(k), k != L))),
            Implies(in_quorum(k), is_up(k)),
        ]

    def is_timely(self, sender: Server, receiver: Server) -> Formula:
        return And(in_quorum(sender), in_quorum(receiver), Or(sender == L, receiver == L))

    def timers_allow(self, s: State, time: Time) -> Formula:
        return time <= s.heartbeat_at(L) + H

    def may_restart(self, n: Server) -> Formula:
        return Not(in_quorum(n))

    def about_quorums(self, servers: Servers, is_quorum: Formula) -> Formula:
        """Return that quorums intersect, and that a superset of a quorum is one."""
        return And(
            Implies(is_quorum, Exists([k], And(in_quorum(k), servers(k)))),
            Implies(ForAll([k], Implies(in_quorum(k), servers(k))), is_quorum),
        )

    def start(self, s: State) -> list[Formula]:
        is_just_elected = And(
            s.now == ELECTED_AT,
            And(s.reset_at(L) == s.now, s.deadline(L) >= s.now + T_MIN),
            And(s.missed(L) == 0, Not(s.is_answered(L)), Not(s.answered(L, a))),
            And(s.heartbeat_at(L) == s.now, Implies(a != L, s.in_flight(Kind.APPEND, L, a, TERM))),
            Implies(And(a != L, s.term(a) == TERM), Not(s.view(a).hears_leader)),
            Implies(s.sent(Kind.APPEND, a, b, TERM), a == L),
        )
        nobody_times_out = And(
            Not(pre_vote_began(s)),
            Implies(s.term(a) == TERM, Not(s.pre_votes(a, b))),
            s.deadline(a) > s.now + self.quiet_for,
        )
        return [
            *self.well_formed(s).values(),
            self.conclusion(s),
            is_just_elected,
            nobody_times_out,
        ]

    def ends(self, s: State, action: Action) -> Formula:
        """Leave out a second leader of the term, which Election Safety excludes."""
        return And(ME != L, action.after.role(ME) == LEADER, action.after.term(ME) == TERM)

    def conclusion(self, s: State) -> Formula:
        return And(s.role(L) == LEADER, s.term(L) == TERM, s.term(a) <= TERM)

    def lemmas(self, s: State) -> Lemmas:
        is_peer = And(in_quorum(a), a != L)
        follows = And(s.term(a) == TERM, s.role(a) == FOLLOWER, s.leader_heard(a))

        def heartbeat_comes(since: Time) -> Formula:
            is_sent = s.arrives(Kind.APPEND, L, a, TERM, by=since + H + D)
            return Or(s.heartbeat_at(L) <= since, is_sent)

        response_comes = s.arrives(Kind.APPEND_RESPONSE, a, L, TERM, by=s.reset_at(L) + H + 2 * D)
        return self.well_formed(s) | {
            "the term has one leader": And(
                Implies(And(s.role(a) == LEADER, s.term(a) == TERM), a == L),
                Implies(s.sent(Kind.APPEND, a, b, TERM), a == L),
            ),
            "heartbeats are regular": And(
                s.heartbeat_at(L) <= s.now, s.now <= s.heartbeat_at(L) + H, s.now >= ELECTED_AT
            ),
            "the quorum follows": Implies(
                is_peer, Or(follows, s.arrives(Kind.APPEND, L, a, TERM, by=ELECTED_AT + D))
            ),
            "nobody times out before that": And(
                s.deadline(a) > ELECTED_AT + D, Implies(pre_vote_began(s), s.now > ELECTED_AT + D)
            ),
            "the quorum grants no pre-vote": And(
                Implies(s.sent(Kind.PRE_VOTE_GRANTED, a, b, TERM), Not(in_quorum(a))),
                Implies(And(s.term(b) == TERM, s.pre_votes(b, a)), Not(in_quorum(a))),
            ),
            "giving up takes time": And(
                waits_long_enough(s, L), Implies(And(is_peer, follows), waits_long_enough(s, a))
            ),
            "a heartbeat comes": Implies(And(is_peer, follows), heartbeat_comes(s.reset_at(a))),
            "a response comes": Implies(
                And(is_peer, Not(s.is_answered(L)), Not(s.answered(L, a))),
                Or(heartbeat_comes(s.reset_at(L)), response_comes),
            ),
            "responses are counted": Or(
                s.is_answered(L), Exists([a], And(is_peer, Not(s.answered(L, a))))
            ),
        }


def pre_vote_began(s: State) -> Formula:
    """Return whether ``a`` has sent ``b`` a message of a pre-vote in the leader's term."""
    return Or(s.sent(Kind.PRE_VOTE, a, b, TERM), s.sent(Kind.PRE_VOTE_GRANTED, a, b, TERM))


def waits_long_enough(s: State, n: Server) -> Formula:
    """Return that a server's timeout and its missed heartbeats both count from its last reset."""

    def took_time(missed: int) -> Formula:
        return missed == 0 or s.ticked_at(n) >= s.reset_at(n) + (missed - 1) * TICK

    return And(
        s.reset_at(n) <= s.now, s.deadline(n) >= s.reset_at(n) + T_MIN, for_missed(s, n, took_time)
    )
