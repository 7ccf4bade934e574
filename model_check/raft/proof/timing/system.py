"""Servers that follow ``election_rule``, with timers and a network, in real time.

An upper bound on a delay is a guard of the action in which time passes, and a lower bound is a
guard of the delayed action. All durations are in real time, so they include the drift of clocks.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any, get_type_hints

import z3
from z3 import And, ForAll, If, Implies

from model_check.raft.proof.logic import Formula, Server, Term, put
from model_check.raft.proof.timing.election_rule import (
    FALSE,
    RULES,
    TRUE,
    Input,
    Kind,
    Local,
    Outcome,
    Sending,
    Servers,
    View,
    may_always_send,
)
from spec.driver.timers import MISSED_AFTER

type Time = Any
type Field = Callable[..., Any]
SERVER, INT, REAL, BOOL = z3.DeclareSort("Server"), z3.IntSort(), z3.RealSort(), z3.BoolSort()

D, T_MIN, T_MAX = z3.Reals("D Tmin Tmax")
"""The longest delay on a timely link, and the range of election timeouts."""
TICK = z3.RealVal(MISSED_AFTER) * T_MIN
"""The shortest heartbeat interval that counts as missed."""
is_up = z3.Function("is_up", SERVER, BOOL)
"""The servers that take part. The others take no step, and none of their messages arrives."""

ME, SOURCE = z3.Consts("me source", SERVER)
MESSAGE_TERM = z3.Int("message_term")
LATER, TIMEOUT = z3.Reals("later timeout")
"""The parameters of actions: who acts, on which message, the next time, and the next timeout."""

a, b, k = z3.Consts("a b k", SERVER)
t = z3.Int("t")
"""The variables of lemmas: two servers that are up, any server, and a term."""


def per_server(name: str, *sorts: Any) -> Field:
    """Return an arbitrary function of a server, and perhaps of more arguments."""
    return z3.Function(f"{name}_of", SERVER, *sorts)  # type: ignore[no-any-return]


def per_message(name: str, sort: Any) -> Field:
    """Return an arbitrary function of a kind of message, a sender, a receiver and a term."""
    by_kind = {kind: per_server(f"{name}_{kind.name}", SERVER, INT, sort) for kind in Kind}
    return lambda kind, *message: by_kind[kind](*message)


@cache
def _kinds_in_view() -> dict[str, Any]:
    return get_type_hints(View)


@dataclass(frozen=True)
class State:
    """The state of the cluster. By default it is arbitrary."""

    now: Time = z3.Real("now")

    # The fields of ``View``.
    term: Field = per_server("term", INT)
    role: Field = per_server("role", INT)
    has_voted: Field = per_server("has_voted", BOOL)
    voted_for: Field = per_server("voted_for", SERVER)
    leader_heard: Field = per_server("leader_heard", BOOL)
    missed: Field = per_server("missed", INT)
    pre_votes: Field = per_server("pre_votes", SERVER, BOOL)
    votes: Field = per_server("votes", SERVER, BOOL)
    answered: Field = per_server("answered", SERVER, BOOL)
    is_answered: Field = per_server("is_answered", BOOL)

    # Timers: when the election timer expires, and when each of these last happened.
    deadline: Field = per_server("deadline", REAL)
    reset_at: Field = per_server("reset_at", REAL)
    timed_out_at: Field = per_server("timed_out_at", REAL)
    ticked_at: Field = per_server("ticked_at", REAL)
    heartbeat_at: Field = per_server("heartbeat_at", REAL)

    # The network. Messages with the same kind, sender, receiver and term are copies of each other.
    sent: Field = per_message("sent", BOOL)
    sent_at: Field = per_message("sent_at", REAL)
    """When the latest copy was sent."""
    in_flight: Field = per_message("in_flight", BOOL)
    """Whether a copy was sent since the last one arrived."""
    arrives_by: Field = per_message("arrives_by", REAL)
    """When the first of these arrives at the latest, if the link is timely."""

    def view(self, n: Server) -> View:
        """Return the view of one server."""
        parts = {}
        for name, kind in _kinds_in_view().items():
            function = getattr(self, name)
            parts[name] = partial(function, n) if kind is Servers else function(n)
        return View(**parts)

    def arrives(self, kind: Kind, sender: Server, to: Server, term: Term, *, by: Time) -> Formula:
        """Return whether such a message is in flight, and must arrive by this time."""
        message = kind, sender, to, term
        return And(self.in_flight(*message), self.arrives_by(*message) <= by)

    def none_sent(
        self, kind: Kind, sender: Server, to: Server, term: Term, *, after: Time
    ) -> Formula:
        """Return whether no such message was sent after this time."""
        message = kind, sender, to, term
        return Implies(self.sent(*message), self.sent_at(*message) <= after)


def updated(s: State, condition: Formula = TRUE, **changes: Any) -> State:
    """Return the state with these changes to the fields of ``ME``, if the condition holds."""
    for name, new in changes.items():
        old = getattr(s, name)
        value = new if condition is TRUE else If(condition, new, old(ME))
        s = replace(s, **{name: put(old, ME, value)})
    return s


class Environment(ABC):
    """What a theorem assumes of links, timers, restarts, logs and quorums."""

    is_up_to_date: Formula = z3.Bool("is_up_to_date")
    """Whether the log of ``SOURCE`` is at least as up-to-date as that of ``ME``."""

    @abstractmethod
    def is_timely(self, sender: Server, receiver: Server) -> Formula:
        """Return whether each message on this link arrives within D. Other links do anything."""

    @abstractmethod
    def timers_allow(self, s: State, time: Time) -> Formula:
        """Return whether this time may come before the next timer fires."""

    @abstractmethod
    def may_restart(self, n: Server) -> Formula:
        """Return whether this server may crash and restart."""

    @abstractmethod
    def about_quorums(self, servers: Servers, is_quorum: Formula) -> Formula:
        """Return what is known of whether these servers, which ``ME`` counts, are a quorum."""


@dataclass(frozen=True)
class Action:
    """A guarded action. If it is a step of the rule, it has an event and may send messages."""

    name: str
    guards: list[Formula]
    after: Any
    event: Kind | Local | None = None
    sends: tuple[Sending, ...] = ()


PARAMETERS = [is_up(ME), is_up(SOURCE), SOURCE != ME, T_MIN <= TIMEOUT, TIMEOUT <= T_MAX]


def actions(s: State, environment: Environment) -> Iterator[Action]:
    """Yield everything that can happen."""
    yield time_passes(s, environment)
    for name, kind, to_all in (
        ("heartbeats are sent", Kind.APPEND, True),
        ("entries are sent", Kind.APPEND, False),
        ("another message is sent", Kind.TERM, False),
    ):
        guards = [*PARAMETERS, may_always_send(s.view(ME), kind)]
        yield Action(name, guards, after_sending(s, Sending(TRUE, kind, s.term(ME), to_all)))
    for event in RULES:
        yield step(s, environment, event)


def time_passes(s: State, environment: Environment) -> Action:
    """Return the action in which time passes, but no deadline of a timer or of a timely link."""
    guards = [s.now < LATER, environment.timers_allow(s, LATER)]
    is_timely = And(is_up(a), is_up(b), environment.is_timely(a, b))
    for kind in Kind:
        is_pending = And(is_timely, s.in_flight(kind, a, b, t))
        guards.append(ForAll([a, b, t], Implies(is_pending, s.arrives_by(kind, a, b, t) >= LATER)))
    return Action("time passes", guards, replace(s, now=LATER))


def step(s: State, environment: Environment, event: Kind | Local) -> Action:
    """Return the action in which ``ME`` handles an event."""
    is_enabled, after = occurrence(s, environment, event)
    guards = [*PARAMETERS, is_enabled]

    def is_quorum(servers: Servers) -> Formula:
        answer = z3.Bool(f"is_quorum_{len(guards)}")
        guards.append(environment.about_quorums(servers, answer))
        return answer

    view = s.view(ME)
    given = Input(ME, SOURCE, MESSAGE_TERM, environment.is_up_to_date, is_quorum)
    outcome: Outcome = RULES[event](view, given)
    changes = {f: new for f, new in vars(outcome.view).items() if new is not getattr(view, f)}
    after = updated(after, **changes)
    after = updated(after, outcome.resets_timer, deadline=s.now + TIMEOUT, reset_at=s.now)
    for sending in outcome.sends:
        after = after_sending(after, sending)
    return Action(event.value, guards, after, event, tuple(outcome.sends))


def occurrence(s: State, environment: Environment, event: Kind | Local) -> tuple[Formula, State]:
    """Return when an event may occur, and the timers and the network after it."""
    match event:
        case Local.TIMEOUT:
            return s.now >= s.deadline(ME), updated(s, timed_out_at=s.now)
        case Local.TICK:
            is_counting = And(s.view(ME).hears_leader, s.missed(ME) > 0)
            is_spaced = Implies(is_counting, s.now >= s.ticked_at(ME) + TICK)
            return is_spaced, updated(s, ticked_at=s.now)
        case Local.RETRY:
            return TRUE, s
        case Local.RESTART:
            return environment.may_restart(ME), s
        case Kind():  # any copy may arrive, in any order, and more than once
            message = event, SOURCE, ME, MESSAGE_TERM
            is_recent = Implies(environment.is_timely(SOURCE, ME), s.now <= s.sent_at(*message) + D)
            after = replace(s, in_flight=put(s.in_flight, *message, FALSE))
            return And(s.sent(*message), is_recent), after


def after_sending(s: State, sending: Sending) -> State:
    """Return the state after ``ME`` has sent a message, if its condition holds."""

    def changed(old: Field, new: Field) -> Field:
        def value(kind: Kind, sender: Server, to: Server, term: Term) -> Any:
            message = kind, sender, to, term
            if kind is not sending.kind:
                return old(*message)
            is_receiver = to != ME if sending.to_all else to == SOURCE
            is_sent = And(sending.condition, sender == ME, is_receiver, term == sending.term)
            return If(is_sent, new(*message), old(*message))

        return value

    def first_deadline(*message: Any) -> Time:
        return If(s.in_flight(*message), s.arrives_by(*message), s.now + D)

    after = replace(
        s,
        sent=changed(s.sent, lambda *_: TRUE),
        sent_at=changed(s.sent_at, lambda *_: s.now),
        in_flight=changed(s.in_flight, lambda *_: TRUE),
        arrives_by=changed(s.arrives_by, first_deadline),
    )
    if sending.kind is Kind.APPEND and sending.to_all:
        return updated(after, sending.condition, heartbeat_at=s.now)
    return after
