"""A manually scheduled cluster whose network keeps every message; every property is checked.

The property evaluator reads only signatures and knows no individual property. It is kept simple and
shares no code with ``model_check``, so that each can expose a bug in the other.
"""

import copy
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Self, get_args

from impl.testing.monitors.properties import KINDS, cases
from spec.driver.disk import durable_up_to, writes_to_log
from spec.events import (
    ChangeLearners,
    ChangeMembership,
    ClientRequest,
    CommittedUpTo,
    Effect,
    Effects,
    ElectionTimeout,
    Event,
    HeartbeatTimeout,
    Receive,
    Replicate,
    Restart,
    RetryTimeout,
    Send,
    TakeSnapshot,
    TransferLeadership,
)
from spec.extensions.check_quorum import hears_leader
from spec.log import last_index
from spec.messages import (
    AppendEntries,
    Message,
    PreVote,
    PreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from spec.properties.base import SpecProperty, Step
from spec.properties.catalog import PROPERTIES, WITNESSES
from spec.properties.history_variables import Fact, facts, initial_server, remembered
from spec.raft import PAPER, Options, recover, step
from spec.state import (
    Command,
    Configuration,
    Entry,
    Index,
    Leader,
    Log,
    Role,
    Server,
    ServerId,
    Term,
)

Rules = Callable[[Options, Server, Event], tuple[Server, Effects]]
"""``spec.raft.step``, or a mutant of it."""

S1, S2, S3, S4, S5, S6, S7 = (ServerId(i) for i in range(1, 8))


class Shape(Enum):
    """What a property of ``spec`` quantifies over: a step, or servers, past facts, or both."""

    STEP = auto()
    PRESENT = auto()
    HISTORY = auto()
    PRESENT_AND_HISTORY = auto()


def shape_of(prop: SpecProperty) -> Shape:
    """Return the shape of a property, from its signature alone."""
    kinds = KINDS[prop.name]
    if kinds == (Step,):
        return Shape.STEP
    history = set(get_args(Fact))
    if not history & set(kinds):
        return Shape.PRESENT
    return Shape.HISTORY if set(kinds) <= history else Shape.PRESENT_AND_HISTORY


SHAPES = {prop.name: shape_of(prop) for prop in PROPERTIES + WITNESSES}


class PropertyViolated(AssertionError):
    """A property is false; the message begins with its title."""


# --- The cluster --------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Packet:
    """A message in flight."""

    source: ServerId
    to: ServerId
    message: Message

    def arrives(self) -> Receive:
        """Return the event at the receiver."""
        return Receive(source=self.source, message=self.message)


class Cluster:
    """Servers S1 ... Sn, every message ever sent, and every fact of their history.

    Dictionaries without values serve as ordered sets. ``in_flight`` only records which packets were
    neither delivered nor dropped; any packet of ``network`` may arrive at any time.
    """

    def __init__(
        self, size: int = 3, options: Options = PAPER, step: Rules = step, outside: int = 0
    ) -> None:
        """Create ``size`` members, and ``outside`` servers that wait to be added (§6)."""
        ids = [ServerId(i) for i in range(1, size + 1)]
        self.options = options
        self.properties = [prop for prop in PROPERTIES + WITNESSES if prop.in_force(options)]
        self.step = step
        self.servers = {i: initial_server(i, ids) for i in ids}
        for i in map(ServerId, range(size + 1, size + outside + 1)):
            self.servers[i] = initial_server(i, ())
        self.network: dict[Packet, None] = {}
        self.in_flight: dict[Packet, None] = {}
        self.history: dict[Fact, None] = {}
        self.applied: Counter[str] = Counter()
        """How often each property held non-vacuously."""

    def copy(self) -> Self:
        """Return an independent copy of this state, which shares only the ``applied`` counter."""
        clone = copy.copy(self)
        for name in ("servers", "network", "in_flight", "history"):
            setattr(clone, name, dict(getattr(self, name)))
        return clone

    # Steps and property checks

    def take_step(self, server_id: ServerId, event: Event) -> Effects:
        """Apply ``event`` and check the step properties, but not the state invariants.

        These servers have no disk latency: a log write is durable in the next step.
        """
        before = self.servers[server_id]
        after, effects = self.step(self.options, before, event)
        self.servers[server_id] = after
        if isinstance(event, Receive):
            arrived = Packet(source=event.source, to=server_id, message=event.message)
            self.in_flight.pop(arrived, None)
        self.post(server_id, effects)
        self.history |= dict.fromkeys(facts(before, after, effects))
        for prop in self.properties:
            if SHAPES[prop.name] is Shape.STEP:
                self.check_property(prop, Step(before, event, after, effects))
        if writes_to_log(effects):
            effects += self.take_step(server_id, durable_up_to(after.log))
        if self.options.streaming and after != before:
            self.stream(server_id)
        return effects

    def post(self, server_id: ServerId, effects: Iterable[Effect]) -> None:
        """Add the messages among the effects to the network."""
        for effect in effects:
            if isinstance(effect, Send):
                packet = Packet(source=server_id, to=effect.to, message=effect.message)
                self.network.pop(packet, None)
                self.network[packet] = self.in_flight[packet] = None

    def stream(self, server_id: ServerId) -> None:
        """Replicate all unsent entries of a leader, like a driver without flow control."""
        server = self.servers[server_id]
        if isinstance(server.role, Leader):
            for to, first in server.role.next_index.items():
                if to in self.servers and first <= last_index(server.log):
                    self.take_step(server_id, Replicate(to=to, first_index=first, count=99))

    def check(self, shape: Shape) -> None:
        """Check all properties of this shape against the current state and the history."""
        for prop in self.properties:
            if SHAPES[prop.name] is shape:
                for case in cases(KINDS[prop.name], self.servers.values(), self.history):
                    self.check_property(prop, *case)

    def check_property(self, prop: SpecProperty, *case: Any) -> None:
        """Evaluate a property on one case: count it if it holds, and raise if it is violated."""
        verdict = prop.predicate(*case)
        if verdict is False and prop.needs is None:
            raise PropertyViolated(f"{prop.title}: {case}")
        self.applied[prop.name] += bool(verdict)

    def happen(self, server_id: ServerId, event: Event) -> Effects:
        """Apply ``event`` and check all properties."""
        known = len(self.history)
        effects = self.take_step(server_id, event)
        self.check(Shape.PRESENT)
        self.check(Shape.PRESENT_AND_HISTORY)
        if len(self.history) > known:
            self.check(Shape.HISTORY)
        return effects

    # Shorthands for schedules

    def time_out(self, server_id: ServerId) -> Effects:
        """Fire the election timeout of a server."""
        return self.happen(server_id, ElectionTimeout())

    def heartbeat(self, server_id: ServerId) -> Effects:
        """Fire the heartbeat timeout of a server."""
        return self.happen(server_id, HeartbeatTimeout())

    def retry(self, server_id: ServerId) -> Effects:
        """Fire the retry timeout of a server."""
        return self.happen(server_id, RetryTimeout())

    def request(self, server_id: ServerId, *commands: str) -> Effects:
        """Submit client commands to a server."""
        return self.happen(server_id, client_request(*commands))

    def change(self, server_id: ServerId, *members: ServerId) -> Effects:
        """Request a membership change."""
        return self.happen(server_id, ChangeMembership(members=frozenset(members)))

    def learn(self, server_id: ServerId, *learners: ServerId) -> Effects:
        """Request a change of the set of learners."""
        return self.happen(server_id, ChangeLearners(learners=frozenset(learners)))

    def transfer(self, server_id: ServerId, to: ServerId) -> Effects:
        """Request a leadership transfer."""
        return self.happen(server_id, TransferLeadership(to=to))

    def snapshot(self, server_id: ServerId, upto: int) -> Effects:
        """Report a state machine snapshot up to index ``upto`` to a server."""
        data = remembered(self.servers[server_id].log, Index(upto))
        return self.happen(server_id, TakeSnapshot(last_included_index=Index(upto), data=data))

    def restart(self, server_id: ServerId) -> Effects:
        """Crash and restart a server."""
        return self.happen(server_id, Restart())

    def latest(self, kind: type[Message], source: ServerId, to: ServerId) -> Packet:
        """Return the last packet of this kind from ``source`` to ``to``, delivered or not."""
        return next(
            p
            for p in reversed(self.network)
            if isinstance(p.message, kind) and (p.source, p.to) == (source, to)
        )

    def deliver(self, kind: type[Message], source: ServerId, to: ServerId) -> Effects:
        """Deliver the latest packet of this kind, even if it was delivered before."""
        return self.happen(to, self.latest(kind, source, to).arrives())

    def exchange(self, one: ServerId, *others: ServerId) -> list[tuple[ServerId, Effects]]:
        """Deliver packets between one server and the others until none is in flight."""
        happened = []
        while packet := next((p for p in self.in_flight if joins(p, one, others)), None):
            happened.append((packet.to, self.happen(packet.to, packet.arrives())))
        return happened

    def elect(self, candidate: ServerId, *voters: ServerId) -> None:
        """Elect ``candidate`` with the votes of ``voters``.

        With pre-vote, the voters time out first, so that they no longer recognise a leader.
        """
        if self.options.pre_vote:
            for voter in voters:
                while hears_leader(self.servers[voter]):
                    self.time_out(voter)
        self.time_out(candidate)
        if self.options.pre_vote:
            for voter in voters:
                self.deliver(PreVote, candidate, voter)
            for voter in voters:
                self.deliver(PreVoteResponse, voter, candidate)
        for voter in voters:
            self.deliver(RequestVote, candidate, voter)
        for voter in voters:
            self.deliver(RequestVoteResponse, voter, candidate)
        assert self.leads(candidate), f"S{candidate} is not elected by {voters}"

    def lose(self) -> None:
        """Drop every packet in flight."""
        self.in_flight.clear()

    # Queries

    def leads(self, server_id: ServerId) -> bool:
        """Return whether the server is in the leader role."""
        return isinstance(self.servers[server_id].role, Leader)

    def log_terms(self, server_id: ServerId) -> list[int]:
        """Return the terms of a server's entries."""
        return log_terms(self.servers[server_id])


def joins(packet: Packet, one: ServerId, others: tuple[ServerId, ...]) -> bool:
    """Return whether the packet travels between one server and any of the others."""
    return (packet.source == one and packet.to in others) or (
        packet.to == one and packet.source in others
    )


# --- Constructors -------------------------------------------------------------------------------


def client_request(*commands: str) -> ClientRequest:
    """Return a client request with these commands."""
    return ClientRequest(commands=tuple(Command(data=c.encode()) for c in commands))


def entries(*terms: int, first_index: int = 1) -> tuple[Entry, ...]:
    """Return entries of these terms; equal term and index give an equal entry."""
    return tuple(
        Entry(term=Term(term), payload=Command(data=f"{index}.{term}".encode()))
        for index, term in enumerate(terms, start=first_index)
    )


def log_terms(server: Server) -> list[int]:
    """Return the terms of a server's entries."""
    return [entry.term for entry in server.log.entries]


def follower(
    *,
    term: int,
    log: Iterable[int] = (),
    voted_for: ServerId | None = None,
    server_id: ServerId = S2,
    size: int = 3,
) -> Server:
    """Return a server that has just started from this persistent state."""
    return recover(
        server_id=server_id,
        configuration=Configuration(old=frozenset(ServerId(i) for i in range(1, size + 1))),
        current_term=Term(term),
        voted_for=voted_for,
        log=Log(entries=entries(*log)),
    )


def append_entries(
    *,
    term: int,
    prev: tuple[int, int] = (0, 0),
    terms: Iterable[int] = (),
    leader_commit: int = 0,
    leader: ServerId = S1,
) -> AppendEntries:
    """Return AppendEntries with entries of ``terms`` after ``prev``, an (index, term)."""
    prev_log_index, prev_log_term = prev
    return AppendEntries(
        term=Term(term),
        leader_id=leader,
        prev_log_index=Index(prev_log_index),
        prev_log_term=Term(prev_log_term),
        entries=entries(*terms, first_index=prev_log_index + 1),
        leader_commit=Index(leader_commit),
    )


def request_vote(*, term: int, candidate: ServerId, last: tuple[int, int] = (0, 0)) -> RequestVote:
    """Return RequestVote of a candidate whose last entry is ``last``, an (index, term)."""
    last_log_index, last_log_term = last
    return RequestVote(
        term=Term(term),
        candidate_id=candidate,
        last_log_index=Index(last_log_index),
        last_log_term=Term(last_log_term),
    )


def receive(server: Server, source: ServerId, message: Message) -> tuple[Server, Effects]:
    """Deliver one message to a server that follows Figure 2."""
    return step(PAPER, server, Receive(source=source, message=message))


def leader_role(role: Role) -> Leader:
    """Return the role, asserting that it is the leader's."""
    assert isinstance(role, Leader)
    return role


def commits(effects: Iterable[Effect]) -> list[Index]:
    """Return the commit indices that a step announces."""
    return [effect.commit_index for effect in effects if isinstance(effect, CommittedUpTo)]
