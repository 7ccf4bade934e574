"""The theorem that a stable leader commits within one round trip and one disk write.

It needs nothing of elections, so it has a small system of its own. What it assumes of single steps
is in ``follower_step`` and ``leader_step``, and ``refinement`` proves both of ``spec.raft.step``.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import z3
from z3 import And, Exists, ForAll, If, Implies, Not, Or

from model_check.raft.proof.logic import Formula, Server, put
from model_check.raft.proof.timing.election_rule import FALSE, Servers, nobody
from model_check.raft.proof.timing.stable_leader import L, in_quorum
from model_check.raft.proof.timing.system import (
    BOOL,
    LATER,
    REAL,
    SOURCE,
    Action,
    D,
    Field,
    Time,
    a,
    is_up,
    k,
    per_server,
)
from model_check.raft.proof.timing.theorem import Lemmas, Theorem, quantified

W = z3.Real("W")
"""The longest time until entries are durable, including the wait for an earlier write."""

ACKNOWLEDGED = "a follower acknowledges entries that continue its log"
NOT_FORGOTTEN = "a leader does not forget what is stored"
COUNTED = "a leader counts an acknowledgement, and the report of its disk"
COMMITTED = "a leader commits its log when a quorum has stored it"


def follower_step(continues_log: Formula, acknowledges: Formula) -> Lemmas:
    """Return what a server does with entries from the leader of its term."""
    return {ACKNOWLEDGED: Implies(continues_log, acknowledges)}


@dataclass(frozen=True)
class LeaderStep:
    """A step after which a leader still leads, with the same last entry, which is of its term."""

    had: Servers
    has: Servers
    """The servers known to have stored the whole log, before and after the step."""
    reports: Servers
    """The server, if any, whose acknowledgement or disk reports the whole log in this step."""
    is_committed: Formula
    """Whether the whole log is committed after the step."""


def leader_step(step: LeaderStep, n: Server, is_quorum: Callable[[Servers], Formula]) -> Lemmas:
    """Return what such a step does, for any member ``n``."""
    completes_quorum = And(Not(step.had(n)), step.has(n), is_quorum(step.has))
    return {
        NOT_FORGOTTEN: Implies(step.had(n), step.has(n)),
        COUNTED: Implies(step.reports(n), step.has(n)),
        COMMITTED: Implies(completes_quorum, step.is_committed),
    }


@dataclass(frozen=True)
class Replication:
    """How far the new entries have come, for each server. By default it is arbitrary."""

    now: Time = z3.Real("now")
    is_sent: Field = per_server("is_sent", BOOL)
    """Whether the entries are in flight to it."""
    will_report: Field = per_server("will_report", BOOL)
    """Whether it writes the entries, or its acknowledgement is in flight."""
    reports_by: Field = per_server("reports_by", REAL)
    is_counted: Field = per_server("is_counted", BOOL)
    is_committed: Formula = z3.Bool("is_committed")


@dataclass(frozen=True)
class WriteCommits(Theorem):
    """A leader that stays leader sends its new entries, and starts to write them. The rest of a
    quorum has timely links to and from it, and has the entries before them. If the leader appends
    no more entries meanwhile, it commits these within {bound}.
    """

    name = "write-commits"
    state = Replication()
    needs = (ACKNOWLEDGED, NOT_FORGOTTEN, COUNTED, COMMITTED)
    bound: Time = 2 * D + W

    def assumptions(self) -> list[Formula]:
        return [D > 0, W > 0, in_quorum(L), Implies(in_quorum(k), is_up(k))]

    def start(self, s: Replication) -> list[Formula]:
        return [
            And(s.now == 0, Not(s.is_counted(a)), Not(s.is_committed)),
            If(a == L, And(s.will_report(a), s.reports_by(a) == W), s.is_sent(a)),
        ]

    def actions(self, s: Replication) -> Iterator[Action]:
        in_time = And(
            Implies(s.is_sent(a), LATER <= D), Implies(s.will_report(a), s.reports_by(a) >= LATER)
        )
        guards = [s.now < LATER, ForAll([a], Implies(in_quorum(a), in_time))]
        yield Action("time passes", guards, replace(s, now=LATER))

        acknowledges = z3.Bool("acknowledges")
        guards = [s.is_sent(SOURCE), *follower_step(in_quorum(SOURCE), acknowledges).values()]
        after = replace(
            s,
            is_sent=put(s.is_sent, SOURCE, FALSE),
            will_report=put(s.will_report, SOURCE, acknowledges),
            reports_by=put(s.reports_by, SOURCE, s.now + W + D),
        )
        yield Action("the entries arrive", guards, after)

        yield step_of_leader("a report arrives", s, lambda n: And(n == SOURCE, s.will_report(n)))
        yield step_of_leader("another step of the leader", s, nobody)

    def ends(self, s: Replication, action: Action) -> Formula:
        return action.after.is_committed

    def conclusion(self, s: Replication) -> Formula:
        return s.now <= self.bound

    def lemmas(self, s: Replication) -> Lemmas:
        is_missing = And(in_quorum(a), Not(s.is_counted(a)))
        report_comes = And(s.will_report(a), s.reports_by(a) <= 2 * D + W)
        return {
            "entries arrive within D": Implies(And(in_quorum(a), s.is_sent(a)), s.now <= D),
            "reports come": Implies(is_missing, Or(s.is_sent(a), report_comes)),
            "a report is missing": Exists([a], is_missing),
        }


def step_of_leader(name: str, s: Replication, reports: Servers) -> Action:
    """Return the action in which the leader takes any step that ``leader_step`` allows."""

    def contains_quorum(servers: Servers) -> Formula:
        return ForAll([k], Implies(in_quorum(k), servers(k)))

    step = LeaderStep(
        s.is_counted, per_server("is_counted_next", BOOL), reports, z3.Bool("commits")
    )
    after = replace(
        s,
        will_report=lambda n: And(s.will_report(n), Not(reports(n))),
        is_counted=step.has,
        is_committed=step.is_committed,
    )
    return Action(name, quantified(leader_step(step, a, contains_quorum).values()), after)
