"""Extend the abstract protocol with joint consensus (§6).

A configuration is anything that has quorums; ``follows(c, d)`` says that d may replace c. With
joint consensus, C_old,new follows C_old and C_new follows C_old,new. Two configurations are *near*
if they are equal, consecutive, or follow the same one. The proof needs only that quorums of near
configurations intersect, which ``quorums`` proves for majorities.

A server uses the latest configuration in its log, committed or not, and appends the next one only
once that is committed. So each entry is *governed* by one configuration. Its value records, as
history, the entries that introduced this configuration and the previous one.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Annotated, Any, NamedTuple

from model_check.raft.proof.logic import (
    Configuration,
    Formula,
    Index,
    Server,
    ServerSet,
    Term,
    Truth,
    Value,
    all_of,
    any_of,
    between,
    choose,
    every_member,
    implies,
    negation,
    same,
)
from model_check.raft.proof.protocol import lemmas
from model_check.raft.proof.protocol.actions import Action, Effect, client_request
from model_check.raft.proof.protocol.lemmas import Fact, Lemma, register
from model_check.raft.proof.protocol.snapshots import SnapshotState
from model_check.raft.proof.protocol.state import Function, State


class Governing(NamedTuple):
    """The configuration in force at a log entry, and its origin.

    The last three fields are history variables, which only the proof uses.
    """

    index: Index
    """The index of the entry that introduced it; 0 for the initial configuration."""
    configuration: Configuration
    previous_index: Index
    """The index that introduced the previous configuration; 0 for the initial one."""
    previous: Configuration
    commit_term: Term
    commit_event: Index
    """The count that had committed the previous one when this one was appended."""


@dataclass(frozen=True, kw_only=True)
class JointState(State):
    """A state of Raft with joint consensus."""

    # --- The configuration fields of a value; constant ---
    configuration_index: Annotated[Function, (Value,), Index]
    entry_configuration: Annotated[Function, (Value,), Configuration]
    previous_index: Annotated[Function, (Value,), Index]
    previous_configuration: Annotated[Function, (Value,), Configuration]
    previous_commit_term: Annotated[Function, (Value,), Term]
    previous_commit_event: Annotated[Function, (Value,), Index]

    # --- Configurations; never change ---
    follows: Annotated[Function, (Configuration, Configuration), Truth]
    """(c, d): d may replace c."""
    is_near: Annotated[Function, (Configuration, Configuration), Truth]

    def about(self, term: Term, value: Value) -> list[Any]:
        """Return the z3 expressions that make the solver instantiate the lemmas about an entry."""
        return [term, self.previous_index(value)]

    def near(self, c: Configuration, d: Configuration) -> Formula:
        """Return whether every quorum of ``c`` intersects every quorum of ``d``."""
        return self.is_near(c, d)

    def governing_of(self, v: Value) -> Governing:
        """Return the configuration in force at an entry, and its origin, from the entry's value."""
        return Governing(
            *(self.configuration_index(v), self.entry_configuration(v), self.previous_index(v)),
            self.previous_configuration(v),
            *(self.previous_commit_term(v), self.previous_commit_event(v)),
        )

    def governing(self, value: Callable[[Index], Value], last: Index) -> Governing:
        """Return the configuration in force in a log that ends at ``last``, and its origin."""
        empty, v = last == 0, self.governing_of(value(last))
        return v._replace(
            index=choose(empty, 0, v.index),
            configuration=choose(empty, self.initial_configuration(), v.configuration),
            previous_index=choose(empty, 0, v.previous_index),
        )

    def configuration_of(self, value: Callable[[Index], Value], last: Index) -> Configuration:
        """Return the latest configuration in a log, committed or not (§6)."""
        return self.governing(value, last).configuration


@dataclass(frozen=True, kw_only=True)
class JointSnapshotState(JointState, SnapshotState):
    """A state of Raft with joint consensus and log compaction."""


AXIOMS: list[Lemma] = []
ORIGINS: list[Lemma] = []
SPANS: list[Lemma] = []
"""The lemmas on where configurations originate, and on the spans that they govern."""
axiom = partial(register, AXIOMS)
origin = partial(register, ORIGINS)
span = partial(register, SPANS)


# --- Near configurations ------------------------------------------------------------------------


@axiom("§6", lambda s, c: [(s.is_near(c, c),)])
def equal_is_near(s: JointState, c: Configuration) -> Formula:
    """A configuration is *near* itself: any two of its quorums intersect."""
    return s.is_near(c, c)


@axiom("§6", lambda s, c, d: [(s.follows(c, d),)])
def next_is_near(s: JointState, c: Configuration, d: Configuration) -> Formula:
    """A configuration and the next one are *near*: their quorums intersect."""
    return implies(s.follows(c, d), lambda: all_of(s.is_near(c, d), s.is_near(d, c)))


@axiom("§6", lambda s, b, c, d: [(s.follows(b, c), s.follows(b, d))])
def siblings_are_near(
    s: JointState, b: Configuration, c: Configuration, d: Configuration
) -> Formula:
    """Two configurations that follow the same one are *near*: their quorums intersect."""
    return implies(all_of(s.follows(b, c), s.follows(b, d)), lambda: s.is_near(c, d))


# --- Actions ------------------------------------------------------------------------------------


def _governing(s: JointState, n: Server) -> Governing:
    return s.governing(lambda i: s.entry_value(n, i), s.last_index(n))


def _append(s: JointState, n: Server, value: Value, guards: dict[str, Formula]) -> Effect:
    effect, last = client_request(s, n, value), s.entry_value(n, s.last_index(n))
    return replace(effect, guards={**effect.guards, **guards}, mention=[s.previous_index(last)])


def append_command(s: JointState, n: Server, value: Value) -> Effect:
    """Append an entry to a leader's log that leaves the configuration unchanged (§5.3)."""
    now, recorded = _governing(s, n), s.governing_of(value)
    unchanged = {
        "same configuration": same(recorded[:3], now[:3]),
        "same history": any_of(now.index == 0, same(recorded[3:], now[3:])),
    }
    return _append(s, n, value, unchanged)


def append_configuration(s: JointState, n: Server, value: Value) -> Effect:
    """Append the next configuration to a leader's log, once the latest one is committed (§6)."""
    now, recorded = _governing(s, n), s.governing_of(value)
    committed_by = s.commit_term(n), s.commit_event(n)
    new = {
        "next configuration": s.follows(now.configuration, recorded.configuration),
        "latest is committed": now.index <= s.commit_index(n),
        "own index": recorded.index == s.last_index(n) + 1,
        "history": same(recorded[2:], (now.index, now.configuration, *committed_by)),
    }
    return _append(s, n, value, new)


def with_configurations(actions: Sequence[Action]) -> tuple[Action, ...]:
    """Return the actions with ``client_request`` split into commands and configurations."""
    at = list(actions).index(client_request)
    return (*actions[:at], append_command, append_configuration, *actions[at + 1 :])


# --- Lemmas -------------------------------------------------------------------------------------


def _entry(s: JointState, t: Term, i: Index) -> Governing:
    return s.governing(lambda j: s.log_value(t, j), i)


@origin("§6", lambda s, t, i: [(s.previous_index(s.log_value(t, i)),)])
def configurations_come_in_order(s: JointState, t: Term, i: Index) -> Formula:
    """An entry is governed by a configuration at or before it, which follows an earlier one."""
    v = _entry(s, t, i)
    return implies(
        between(1, i, s.term_last(t)),
        lambda: all_of(
            v.previous_index >= 0,
            v.index <= i,
            any_of(
                all_of(
                    v.index == 0,
                    v.previous_index == 0,
                    v.configuration == s.initial_configuration(),
                ),
                all_of(v.previous_index < v.index, s.follows(v.previous, v.configuration)),
            ),
            any_of(v.index <= 0, v.previous_index > 0, v.previous == s.initial_configuration()),
        ),
    )


@span("§6", lambda s, t, i, j: [(s.previous_index(s.log_value(t, i)), s.log_value(t, j))])
def configuration_holds_until_the_next(s: JointState, t: Term, i: Index, j: Index) -> Formula:
    """A configuration governs all entries from its own up to the next configuration entry."""
    v, w = _entry(s, t, j), _entry(s, t, i)
    return implies(
        all_of(between(1, j, i), i <= s.term_last(t)),
        lambda: all_of(
            v.index <= w.index,
            implies(
                w.index <= j,
                lambda: all_of(same(v[:3], w[:3]), any_of(v.index == 0, same(v[3:], w[3:]))),
            ),
            implies(
                all_of(w.previous_index <= j, j < w.index),
                lambda: all_of(v.index == w.previous_index, v.configuration == w.previous),
            ),
        ),
    )


@origin("§6", lambda s, t, i: [(s.previous_index(s.log_value(t, i)),)])
def previous_configuration_was_committed(s: JointState, t: Term, i: Index) -> Formula:
    """When a configuration was appended, the one before it was committed."""
    v = _entry(s, t, i)
    p, u = v.previous_index, v.commit_term
    return implies(
        all_of(between(1, i, s.term_last(t)), p > 0),
        lambda: all_of(
            s.counted(u, v.commit_event),
            p <= v.commit_event,
            u <= s.log_term(t, i),
            same(s.log(t, p), s.log(u, p)),
        ),
    )


@span("§6", lambda s, t, i: [(s.counted(t, i),)])
def previous_configuration_was_committed_before(s: JointState, t: Term, i: Index) -> Formula:
    """When a leader commits, the commit that allowed its latest configuration came earlier."""
    v = _entry(s, t, s.count_last(t, i))
    return implies(
        all_of(s.counted(t, i), v.previous_index > 0, v.commit_term == t),
        lambda: v.commit_event < i,
    )


# --- Why two configurations are near ------------------------------------------------------------


def shares(s: JointState, t: Term, a: Index, u: Term, b: Index) -> Formula:
    """Return whether one leader's log has the second latest configuration entry of another's.

    The first is the log of term u up to index b; the other is the log of term t up to index a.
    """
    p = _entry(s, t, a).previous_index
    return any_of(p == 0, all_of(p <= b, same(s.log(t, p), s.log(u, p))))


def configurations_are_near(s: JointState, t: Term, a: Index, u: Term, b: Index) -> Formula:
    """If each of two logs has the other's previous configuration, their configurations are near.

    Either the previous configurations are the same, and both current ones follow it, or the later
    of them is in force in the other log.
    """
    return implies(
        all_of(
            any_of(a == 0, all_of(a > 0, a <= s.term_last(t))),
            any_of(b == 0, all_of(b > 0, b <= s.term_last(u))),
            shares(s, t, a, u, b),
            shares(s, u, b, t, a),
        ),
        lambda: s.near(s.term_configuration(t, a), s.term_configuration(u, b)),
    )


NEAR = Lemma(configurations_are_near, "§6", None)


def by_two_logs(logs: Callable[..., tuple[Any, ...]], *before: Fact) -> dict[str, Any]:
    """Return proof steps which show that the quorums of two logs' configurations intersect.

    ``logs`` gives the terms t and u and their lengths a and b. The steps show that if the lemma
    were false, each log would contain the other's previous configuration.
    """

    def has_previous(s: JointState, *at: Any) -> Formula:
        return shares(s, *logs(s, *at))

    def previous_is_there(s: JointState, *at: Any) -> Formula:
        t, a, u, b = logs(s, *at)
        return shares(s, u, b, t, a)

    steps = *before, has_previous, previous_is_there
    return {"steps": steps, "instance": lambda s, *at: (NEAR, *logs(s, *at))}


# --- The first leader of a term -----------------------------------------------------------------


def backed(s: JointState, n: Server, q: ServerSet, c: Configuration) -> Formula:
    """Return whether n is a candidate with the votes of a quorum of its configuration."""
    return all_of(
        s.is_candidate(n),
        c == s.configuration(n),
        s.is_quorum(q, c),
        every_member(q, lambda k: s.votes_granted(n, k)),
    )


def _backed_after(
    s: JointState, n: Server, q: ServerSet, c: Configuration, t: Term, i: Index
) -> Formula:
    return all_of(backed(s, n, q, c), s.counted(t, i), t < s.current_term(n))


def log_of_candidate(s: JointState, n: Server, *_: Any) -> Formula:
    """A candidate's log is a prefix of the log of the term of its last entry."""
    x, last = s.last_term(n), s.last_index(n)
    return all_of(
        any_of(
            last == 0,
            all_of(
                s.elected(x), last <= s.term_last(x), s.entry_value(n, last) == s.log_value(x, last)
            ),
        ),
        s.configuration(n) == s.term_configuration(x, last),
    )


def candidate_has_what_was_counted(
    s: JointState, n: Server, q: ServerSet, c: Configuration, t: Term, i: Index
) -> Formula:
    """A candidate with the votes of a quorum has every entry committed in an older term.

    As for leaders, by strong induction on (t, i).
    """
    return implies(_backed_after(s, n, q, c, t, i), lambda: s.holds(n, t, i))


def first_leader(s: JointState, n: Server, q: ServerSet, c: Configuration) -> Formula:
    """A candidate with the votes of a quorum is the first leader of its term."""
    return implies(backed(s, n, q, c), lambda: negation(s.elected(s.current_term(n))))


def server_keeps_a_configuration(s: JointState, n: Server, i: Index, j: Index) -> Formula:
    """In the log of a server, too, a configuration governs from its entry to the next such entry.

    So the latest one in the log is the one in force.
    """
    now, before = (s.governing(lambda k: s.entry_value(n, k), index) for index in (i, j))
    return implies(
        all_of(between(1, j, i), i <= s.last_index(n)),
        lambda: all_of(
            between(0, now.index, i),
            before.index <= now.index,
            any_of(now.index > 0, now.configuration == s.initial_configuration()),
            implies(
                now.index <= j,
                lambda: all_of(
                    before.index == now.index, before.configuration == now.configuration
                ),
            ),
        ),
    )


def with_steps(consequences: Sequence[Lemma]) -> tuple[Lemma, ...]:
    """Return the safety theorems, with the extra proof steps that joint consensus needs."""
    completeness, *others = consequences
    assert completeness.holds is lemmas.leader_completeness
    return (
        NEAR,
        replace(
            completeness,
            measure=lambda s, t, i, u: (u, t, i),
            **by_two_logs(lambda s, t, i, u: (u, s.election_last(u), t, s.count_last(t, i))),
        ),
        Lemma(
            candidate_has_what_was_counted,
            "§5.4.1, §6",
            lambda s, n, q, c, t, i: [(s.is_candidate(n), s.is_quorum(q, c), s.counted(t, i))],
            measure=lambda s, n, q, c, t, i: (t, i),
            **by_two_logs(
                lambda s, n, q, c, t, i: (
                    *(s.last_term(n), s.last_index(n)),
                    *(t, s.count_last(t, i)),
                ),
                log_of_candidate,
            ),
        ),
        Lemma(
            first_leader,
            "§5.2, §6",
            lambda s, n, q, c: [(s.is_candidate(n), s.is_quorum(q, c))],
            **by_two_logs(
                lambda s, n, q, c: (
                    *(s.last_term(n), s.last_index(n)),
                    *(s.current_term(n), s.election_last(s.current_term(n))),
                ),
                log_of_candidate,
            ),
        ),
        *others,
        Lemma(server_keeps_a_configuration, "§6", None),
    )
