"""The theorem that no server can hold back another's election timer for ever."""

from dataclasses import dataclass

import z3
from z3 import And, If, Not, Or

from model_check.raft.proof.logic import Formula, Server
from model_check.raft.proof.timing.election_rule import (
    FALSE,
    LEADER,
    REPEATED_VOTE_RESETS,
    TRUE,
    Kind,
    Local,
    Servers,
)
from model_check.raft.proof.timing.system import (
    ME,
    MESSAGE_TERM,
    SERVER,
    T_MAX,
    T_MIN,
    Action,
    State,
    Time,
    is_up,
)
from model_check.raft.proof.timing.theorem import ElectionTheorem, Lemmas

N, TERM = z3.Const("waiting", SERVER), z3.Int("waiting_term")
ONLY_NEW_VOTES_RESET = "a repeated vote does not reset the election timer"


@dataclass(frozen=True)
class TimerExpires(ElectionTheorem):
    """Whatever happens to the other servers and the links, a server that stays up times out within
    {bound}, unless its term rises, it leads, or it hears from the leader of its term.
    """

    name = "timer-expires"
    needs = (ONLY_NEW_VOTES_RESET,)
    bound: Time = 2 * T_MAX

    def assumptions(self) -> list[Formula]:
        return [T_MIN > 0, is_up(N), Not(REPEATED_VOTE_RESETS)]

    def is_timely(self, sender: Server, receiver: Server) -> Formula:
        return FALSE

    def timers_allow(self, s: State, time: Time) -> Formula:
        return time <= s.deadline(N)

    def may_restart(self, n: Server) -> Formula:
        return n != N

    def about_quorums(self, servers: Servers, is_quorum: Formula) -> Formula:
        return TRUE

    def start(self, s: State) -> list[Formula]:
        timer_runs = And(s.deadline(N) >= 0, s.deadline(N) <= T_MAX)
        return [s.now == 0, s.term(N) == TERM, s.role(N) != LEADER, timer_runs]

    def ends(self, s: State, action: Action) -> Formula:
        return Or(
            And(ME == N, action.event is Local.TIMEOUT),
            And(ME == N, action.event is Kind.APPEND, MESSAGE_TERM == TERM),
            action.after.term(N) > TERM,
            action.after.role(N) == LEADER,
        )

    def conclusion(self, s: State) -> Formula:
        return s.now <= self.bound

    def lemmas(self, s: State) -> Lemmas:
        return {
            "it still waits": And(
                s.now >= 0, s.now <= s.deadline(N), s.term(N) == TERM, s.role(N) != LEADER
            ),
            "one vote, one reset": s.deadline(N) <= If(s.has_voted(N), 2 * T_MAX, T_MAX),
        }
