"""Servers as processes of a model: the rules of ``spec``, offered the events within bounds.

``Part`` is what a model must know of each kind of its processes.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from types import ModuleType
from typing import Any, Generic, TypeVar

import spec.clients
import spec.disk
import spec.raft
from model_check.model import Outcome
from model_check.raft.setup import Membership, Setup, Snapshots
from spec.check_quorum import forget_leader, hears_leader
from spec.cluster import C_NEW, C_OLD_NEW, facts, initial_server, remembered
from spec.disk import Crash, DiskEvent, WriteCompletes, durable_up_to, is_about_the_log
from spec.events import (
    ChangeLearners,
    ChangeMembership,
    ClientRequest,
    Effects,
    ElectionTimeout,
    Event,
    HeartbeatTimeout,
    Persist,
    Receive,
    Replicate,
    ResetElectionTimer,
    Restart,
    RetryTimeout,
    Send,
    TakeSnapshot,
    TransferLeadership,
)
from spec.log import base_index, last_index
from spec.messages import AppendEntriesMismatch, AppendEntriesSuccess, TimeoutNow
from spec.quorum import members
from spec.raft import Options
from spec.records import maker, replace
from spec.relevance import after_timeout, is_obsolete, is_past, representative
from spec.state import Command, Follower, Index, Leader, Log, Server, ServerId, Term

Action = Event | DiskEvent
Answers = tuple[tuple[tuple[int, Any], ...], tuple[Any, ...]]
"""Messages to processes that are no servers, and facts."""
S = TypeVar("S")
make_outcome: Callable[..., Outcome[Any, Any, Any]] = maker(Outcome)
make_receive: Callable[..., Receive] = maker(Receive)
"""Both are made as fast as Python can: most messages that are delivered change nothing."""
OF_DISKS = (WriteCompletes, Crash)
STEPS_IN_A_TERM = 4
"""About how much else a server does in a term."""


Step = Callable[[Options, Server, Event], tuple[Server, Effects]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """How servers, their disks and their clients behave."""

    step: Step = spec.raft.step
    disk: ModuleType = spec.disk
    clients: ModuleType = spec.clients


RULES = Rules()
"""Those of ``spec``; others have a rule that is sabotaged."""


class Part(ABC, Generic[S]):
    """One kind of process; the methods mean what those of ``Model`` mean."""

    @abstractmethod
    def initial_state(self, process: int) -> S:
        """The state in which a process begins."""

    @abstractmethod
    def actions(self, process: int, state: S) -> Sequence[Any]:
        """What a process may do by itself."""

    @abstractmethod
    def act(self, process: int, state: S, action: Any) -> Outcome[S, Any, Any]:
        """A process takes one of its actions."""

    @abstractmethod
    def deliver(self, process: int, state: S, source: int, message: Any) -> Outcome[S, Any, Any]:
        """A message arrives."""

    @abstractmethod
    def is_obsolete(self, process: int, state: S, source: int, message: Any) -> bool:
        """Can the message no longer change anything?"""

    def representative(self, process: int, state: S, source: int, message: Any) -> Any:
        """One message for all that have the same effect on the process."""
        return message

    @abstractmethod
    def is_past(self, process: int, state: S, fact: Any) -> bool:
        """Can no later step of the process contradict the fact?"""


class Servers(Part[Server]):
    """Servers that run ``rules``, the first of them as members of the cluster."""

    def __init__(self, setup: Setup, rules: Rules, *, early_timeouts: bool = False) -> None:
        """All servers of ``setup``; for ``early_timeouts`` see the module of this name."""
        self.setup = setup
        self.rules = rules
        self.processes = tuple(range(1, setup.servers + 1))
        self.options = setup.options
        self.membership = setup.membership
        self.early_timeouts = early_timeouts
        self._options_when_full = replace(self.options, no_op=False)

    def initial_state(self, process: int) -> Server:
        """A server starts for the first time; outside the cluster it knows no configuration."""
        ids = [ServerId(p) for p in self.setup.first_members]
        return initial_server(ServerId(process), ids if process in self.setup.first_members else ())

    def actions(self, process: int, state: Server) -> Sequence[Event]:
        """Timeouts and crashes at any time; commands while the leader's log has room.

        A command contains the term and index of its creation, so that a misplaced copy is noticed.
        """
        offered: list[Event] = [Restart(), HeartbeatTimeout(), RetryTimeout()]
        if self.setup.snapshots:
            offered += self._snapshots(self.setup.snapshots, state)
        match state.role:
            case Leader(target=target, learners=learners) as leader:
                if self.membership and self.membership.learners and not learners:
                    offered += self._learners(state)
                if self.options.streaming:
                    offered += self._room(state, leader)
                if self.options.check_quorum or leader.transferring_to is not None:
                    offered.append(ElectionTimeout())
                is_room = not self._is_full(state) or (
                    self.membership is not None and self.membership.one_server
                )
                if self.membership and (is_room or target is not None):
                    offered += self._changes(self.membership, state)
                if self.setup.transfer and leader.transferring_to is None:
                    offered += self._transfers(state)
                if not self._is_full(state):
                    made = f"{state.current_term}.{last_index(state.log) + 1}".encode()
                    offered.append(ClientRequest(commands=(Command(data=made),)))
            case _:
                if state.current_term < self.setup.terms or hears_leader(state):
                    offered.append(ElectionTimeout())
        return offered

    def _room(self, server: Server, leader: Leader) -> Sequence[Event]:
        """The driver may ask for any slice of the log that a leader may send."""
        end = last_index(server.log)
        return [
            Replicate(to=to, first_index=Index(first), count=count)
            for to, next_index in leader.next_index.items()
            for first in range(next_index, end + 2)
            for count in range(end + 2 - first)
        ]

    def _transfers(self, leader: Server) -> Sequence[Event]:
        """No transfer in the last term: the successor could not start an election."""
        if leader.current_term == self.setup.terms:
            return ()
        others = [i for i in members(leader.configuration) if i != leader.server_id]
        return [TransferLeadership(to=i) for i in others]

    def _snapshots(self, snapshots: Snapshots, server: Server) -> Sequence[Event]:
        base = base_index(server.log)
        if base >= snapshots.count:
            return ()
        return [
            TakeSnapshot(last_included_index=index, data=self.state_at(server, index))
            for index in map(Index, range(base + 1, server.commit_index + 1))
        ]

    def state_at(self, server: Server, index: Index) -> bytes:
        """The state of the server's state machine after the entries up to ``index``."""
        return remembered(server.log, index)

    def _changes(self, membership: Membership, leader: Server) -> Sequence[Event]:
        carried = _carried(leader.log)
        begun = carried.count(C_OLD_NEW) + membership.one_server * carried.count(C_NEW)
        if begun >= membership.changes or leader.configuration.new is not None:
            return ()
        now = leader.configuration.old
        return [
            ChangeMembership(members=target)
            for target in (now, *membership.targets_from(now, self.processes))
            if target != now or (isinstance(leader.role, Leader) and leader.role.target)
        ]

    def _learners(self, leader: Server) -> Sequence[Event]:
        outside = set(self.processes) - set(members(leader.configuration))
        return [ChangeLearners(learners=frozenset({ServerId(i)})) for i in sorted(outside)]

    def _is_full(self, server: Server) -> bool:
        """Has the log no room for a command, a no-op or the beginning of a change?"""
        asked = isinstance(server.role, Leader) and server.role.target is not None
        if self.membership and self.membership.one_server:
            asked = False  # it is a C_new that will be appended
        return self._length(server.log) + asked >= self.setup.places

    def _length(self, log: Log) -> int:
        """The length of a log without the entries for which places are kept."""
        kept = _carried(log).count(C_NEW) if self.membership else 0
        return last_index(log) - kept

    def act(self, process: int, state: Server, action: Action) -> Outcome[Server, Any, Any]:
        """An event of the server's own; every write is durable at once."""
        assert not isinstance(action, OF_DISKS), "disks have a class of their own"
        after, effects = self.run(state, action)
        said, done = self.answers(state, action, after, effects)
        if after is state and not (effects or said or done):
            return make_outcome(state, (), (), (state, action, state, ()))
        sent = tuple([(e.to, e.message) for e in effects if isinstance(e, Send)])
        return make_outcome(
            after_timeout(after) if self.early_timeouts and after is not state else after,
            (*sent, *said),
            (*facts(state, after, effects), *done),
            (state, action, after, effects),
        )

    def run(self, state: Server, event: Event) -> tuple[Server, Effects]:
        """One event by the rules, with every write durable at once."""
        after, effects = self.take(state, event)
        if effects and is_about_the_log(effects):
            after, counted = self.take(after, durable_up_to(after.log))
            effects += counted
        return after, effects

    def take(self, state: Server, event: Event) -> tuple[Server, Effects]:
        """One step by the rules. The leader of a full log is elected, but appends no no-op.

        In the last term no pre-votes are requested: a timeout only makes the server forget its
        leader.
        """
        if isinstance(event, ElectionTimeout) and self._is_last_term_of(state):
            return forget_leader(state), (ResetElectionTimer(),)
        after, effects = self.rules.step(self.options, state, event)
        is_longer = after is not state and after.log is not state.log
        if self.options.no_op and is_longer and self._is_full(state):
            return self.rules.step(self._options_when_full, state, event)
        return after, effects

    def _is_last_term_of(self, state: Server) -> bool:
        """May the server stand for election no more?"""
        return state.current_term == self.setup.terms and not isinstance(state.role, Leader)

    def deliver(
        self, process: int, state: Server, source: int, message: Any
    ) -> Outcome[Server, Any, Any]:
        event = self.event_of(state, source, message)
        return Outcome(state=state) if event is None else self.act(process, state, event)

    # What a driver does: without clients it answers nothing.

    def event_of(self, state: Server, source: int, message: Any) -> Event | None:
        """The event that a message is to the server; ``None`` if the bounds refuse it.

        In the last term nobody is asked to stand for election.
        """
        is_last = isinstance(message, TimeoutNow) and message.term == self.setup.terms
        return None if is_last else make_receive(source, message)

    def answers(self, before: Server, event: Event, after: Server, effects: Effects) -> Answers:
        """Answers to clients after a step, and facts about them."""
        return (), ()

    def looked_up(self, state: Server, message: Any) -> Answers | None:
        """Answers that the driver gives without an event; ``None`` if the message needs one."""
        return None

    def is_obsolete(self, process: int, state: Server, source: int, message: Any) -> bool:
        is_answer = isinstance(message, (AppendEntriesSuccess, AppendEntriesMismatch))
        is_early = self.early_timeouts and not self.setup.transfer
        if is_answer and is_early and isinstance(state.role, Leader):  # nobody ever counts these
            state = replace(state, role=replace(state.role, answered=None))
        return is_obsolete(state, ServerId(source), message, streaming=self.options.streaming)

    def representative(self, process: int, state: Server, source: int, message: Any) -> Any:
        return representative(state, ServerId(source), message, streaming=self.options.streaming)

    def is_past(self, process: int, state: Server, fact: Any) -> bool:
        return is_past(state, fact)

    def rank(self, state: Server) -> int:
        """About how many steps it has taken: terms, votes, finished elections, and entries."""
        match state.role:
            case Leader():
                elections = 1
            case Follower() if state.voted_for == state.server_id:
                elections = 2
            case _:
                elections = 0
        votes = int(state.voted_for is not None)
        return STEPS_IN_A_TERM * state.current_term + votes + elections + last_index(state.log)

    def within_bounds(self, state: Server) -> bool:
        """Only elections raise the term, only clients and elections lengthen the log."""
        changes = self.membership.changes if self.membership else 0
        carried = _carried(state.log)
        return (
            state.current_term <= self.setup.terms
            and self._length(state.log) <= self.setup.places
            and carried.count(C_OLD_NEW) + carried.count(C_NEW) <= 2 * changes
        )

    def refuses_requests(self, state: Server) -> bool:
        """A server refuses requests that are not allowed in its state, and does not change.

        A server that does not lead refuses all. A leader refuses a transfer to itself, to a server
        outside, or during another one. It refuses a change to an empty or to the present
        membership, unless that gives up another change. These requests are tried in each state; as
        actions they would lead nowhere.
        """
        alone = frozenset({state.server_id})
        requests: list[Event] = [
            TransferLeadership(to=state.server_id),
            ChangeMembership(members=frozenset()),
        ]
        if not (isinstance(state.role, Leader) and state.role.target):
            requests.append(ChangeMembership(members=state.configuration.old))
        match state.role:
            case Leader(transferring_to=None):
                outside = set(map(ServerId, self.processes)) - set(members(state.configuration))
                requests += [TransferLeadership(to=i) for i in outside]
            case Leader(next_index=next_index):
                requests += [TransferLeadership(to=i) for i in next_index]
                requests.append(ChangeMembership(members=alone))
            case _:
                requests.append(ClientRequest(commands=(Command(data=b"refused"),)))
                requests.append(ChangeMembership(members=alone))
                requests.append(ChangeLearners(learners=alone))
        for request in requests:
            after, effects = self.rules.step(self.options, state, request)
            if after != state or any(isinstance(effect, Persist | Send) for effect in effects):
                return False
        return True

    def for_term(self, term: Term) -> bool:
        """May servers reach this term? (``spec.progress.Room``)"""
        return term <= self.setup.terms

    def for_entry(self, leader: Server) -> bool:
        """May the leader take one more command? (``spec.progress.Room``)"""
        return not self._is_full(leader)


def _carried(log: Log) -> list[bytes]:
    """What each entry of the log was, including those that its snapshot covers."""
    return remembered(log, last_index(log)).split()
