"""Live nodes on a network that a test controls. Each event is checked, and kept for a timeline."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

from model_check.core.properties import parameter_names
from model_check.model import AllWhere, AnyFact, AnyStep, Property
from model_check.raft.foreign_node.host import (
    HEARTBEAT,
    PROPOSE,
    STORE_FIRST,
    TIMEOUT,
    Answer,
    Event,
    Host,
    Message,
    Read,
)
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.rules import Step, properties_of, step_of
from model_check.raft.foreign_node.saving import Saver
from model_check.raft.foreign_node.states import NodeState, names_of, state_in
from model_check.raft.foreign_node.texts import changes, show
from model_check.raft.trace_checking.verdict import check_trace
from spec.log import agreement, last_index
from spec.properties.history_variables import Applied, Elected

MOST_DELIVERIES = 200
"""An exchange ends after so many, since nodes may answer each other for ever."""
PATIENCE = 20
"""So many heartbeats without faults must commit a command, and two more for each entry."""
SHOWN_OF_A_STALL = 10


class Violation(AssertionError):
    """A property is violated. The first line of the message names it."""


class Stall(AssertionError):
    """A group of servers commits no command, although the faults have ended."""


@dataclass(frozen=True, slots=True, eq=False)
class Packet:
    """A message, and the number of the event that has sent it."""

    target: str
    message: Message
    origin: int


@dataclass(slots=True)
class Record:
    """One event of one node."""

    number: int
    node: str
    cause: str | Read | Packet
    before: NodeState
    after: NodeState
    crash: int | None = None
    """The crash point at which it has ended, if any."""
    answers: Sequence[Answer] = ()

    @property
    def has_cut_log(self) -> bool:
        old, new = self.before.log, self.after.log
        return old is not new and agreement(old, new) < last_index(old)


class Cluster:
    """Nodes that get only the events which these methods give them."""

    def __init__(
        self, start: Start, servers: int, *, rules: bool = True, duplicates: bool = True
    ) -> None:
        saver, self.names, self._duplicates = Saver(), names_of(servers), duplicates
        self.hosts = {name: Host(start, name, servers, saver) for name in self.names}
        first = {name: host.install() for name, host in self.hosts.items()}
        self.states = {name: state_in(effects.line) for name, effects in first.items()}
        self.packets = [Packet(*sent, 0) for effects in first.values() for sent in effects.sent]
        """All that may still arrive, oldest first."""
        self.delayed = dict.fromkeys(self.packets)
        """Those that have never arrived."""
        self.history: list[Record] = []
        self.facts = defaultdict[type, dict[Any, None]](dict)
        self.committed = 0
        self.crash_point: Callable[[], int | None] = lambda: None
        """Chooses whether the next call ends in a crash, and at which of its crash points."""
        self.calm: tuple[int, Sequence[str]] = 0, ()
        """The number of events before the latest ``recover``, and its group."""
        self.goal = 0
        """The index of that one's command."""
        self._new = [*self.packets]
        self._properties = properties_of(self.hosts["S1"], servers, rules=rules)

    def close(self) -> None:
        """End the nodes. The history stays."""
        for host in self.hosts.values():
            host.close()

    def leaders(self, group: Collection[str]) -> list[str]:
        """Return the nodes that believe to lead, the latest last."""
        found = (name for name in group if self.states[name].is_leader)
        return sorted(found, key=lambda name: self.states[name].term)

    @property
    def elections(self) -> int:
        return len(self.facts[Elected])

    def lacks_contents(self) -> bool:
        """Return whether the nodes give only the terms of their entries."""
        payloads = {show(fact.entry.payload) for fact in self.facts[Applied]}
        return payloads == {"null"}

    # --- Events ---------------------------------------------------------------------------------

    def give(self, name: str, cause: str | Read | Packet) -> Record | None:
        """Give a node an event, if possible. Raises ``Violation``, or what the node raises."""
        host, before, crash = self.hosts[name], self.states[name], self.crash_point()
        is_used_up = isinstance(cause, Packet) and not (self._duplicates or cause in self.delayed)
        if is_used_up or (cause == PROPOSE and not before.is_leader):
            return None
        self.history.append(record := Record(len(self.history) + 1, name, cause, before, before))
        event: Event = cause.message if isinstance(cause, Packet) else cause
        if isinstance(cause, Packet):
            self.delayed.pop(cause, None)
            if not self._duplicates:
                self.packets.remove(cause)
        effects = host.call(before, event, may_crash=crash is not None)
        if crash is not None and effects.crash_points:
            record.crash = crash % len(effects.crash_points)
            effects = host.crash(effects.crash_points[record.crash])
        packets = [Packet(*sent, record.number) for sent in effects.sent]
        self.packets += packets
        self._new += packets
        self.delayed |= dict.fromkeys(packets)
        if isinstance(cause, Packet) and effects.line == before.line and not effects.answers:
            return record  # as most messages, it has changed nothing that a rule sees
        step, record.answers = step_of(before, event, effects), effects.answers
        record.after = self.states[name] = step.state
        self.committed = max(self.committed, step.state.commit)
        if step.facts or step.state.line != before.line:
            self._check(before, step)
        return record

    def read(self, name: str) -> None:
        self.give(name, Read(self.committed))

    def take_new(self) -> list[Packet]:
        """Return the messages that were sent since the last call. They are delayed by default."""
        packets, self._new = self._new, []
        return [packet for packet in packets if packet in self.delayed]

    def exchange(self, group: Collection[str]) -> None:
        """Deliver the new messages within a group, and the answers."""
        end = len(self.history) + MOST_DELIVERIES
        while (packets := self.take_new()) and len(self.history) < end:
            for packet in packets:
                if packet.message.source in group and packet.target in group:
                    self.give(packet.target, packet)

    # --- Safety ---------------------------------------------------------------------------------

    def _check(self, before: NodeState, step: Step) -> None:
        new = [fact for fact in step.facts if fact not in self.facts[type(fact)]]
        for fact in new:
            self.facts[type(fact)][fact] = None
        for prop in self._properties:
            for values in self._arguments(prop, before, step, new):
                if prop.predicate(*values) is False:
                    named = zip(parameter_names(prop.predicate), values, strict=True)
                    lines = [prop.sentence, *(f"{name} = {show(value)}" for name, value in named)]
                    raise Violation("\n  ".join([f"{prop.full_name} is violated.", *lines]))

    def _arguments(
        self, prop: Property, before: NodeState, step: Step, new: list[Any]
    ) -> Iterator[Any]:
        """Yield the arguments of a property that a step may have changed."""
        over: Sequence[Any] = prop.over
        if isinstance(over[0], AnyStep):
            yield step.step
            return
        every = [self.facts[q.kind] if type(q) is AnyFact else self.states.values() for q in over]
        if isinstance(over[-1], AllWhere):
            relation = over[-1].relation
            view = getattr(relation, "views", [None])[-1]
            is_same = view and view(before) is view(step.state)
            values: Any = [*filter(over[0].takes, new)] if is_same else every[0]
            for value in values:  # a larger set is never worse
                if value is step.state or value in new or not relation(value, step.state):
                    related = (node for node in self.states.values() if relation(value, node))
                    yield value, frozenset(node.server.server_id for node in related)
            return
        views = getattr(prop.predicate, "views", [None] * len(over))
        for place, (q, view) in enumerate(zip(over, views, strict=True)):
            if view and view(before) is view(step.state):
                continue
            changed = [*filter(q.takes, new)] if type(q) is AnyFact else [step.state]
            for values in product(*every[:place], changed, *every[place + 1 :]):
                if len(values) == 1 or values[0] is not values[1]:
                    yield values

    # --- Progress -------------------------------------------------------------------------------

    def recover(self, group: Sequence[str]) -> None:
        """End all faults within a group. Raises ``Stall`` unless all commit a new command."""
        self.calm, self.crash_point, self.goal = (len(self.history), group), lambda: None, 0
        self._new = [late for late in self.delayed if late.message.source == late.target]
        longest, term = max(last_index(state.log) for state in self.states.values()), -1
        for _ in range(PATIENCE + 2 * longest):
            begin = len(self.history)
            for leader in self.leaders(group)[-1:]:
                state = self.states[leader]
                if state.term > term or last_index(state.log) < self.goal:  # or else it has one
                    term, self.goal = state.term, last_index(state.log) + 1
                    self.give(leader, PROPOSE)
            for name in group:
                self.give(name, HEARTBEAT)
            self.exchange(group)
            if all(0 < self.goal <= self.states[name].commit for name in group):
                return
            for name in group:
                if not self._is_in_contact(name, self.history[begin:]):
                    self.give(name, TIMEOUT)
                    self.exchange(group)
        among = "" if len(group) == len(self.names) else f" among {', '.join(group)}"
        raise Stall(f"No progress{among}, although no message is lost: {self._why_stuck(group)}")

    def use_everything(self) -> None:
        """Require without faults a command, an answered read, and progress without the leader."""
        self.recover(self.names)
        if self.hosts["S1"].has_reads:
            self._await_a_read()
        for name, host in self.hosts.items():
            for action in host.extra_actions:
                self.give(name, action)
        self.recover(self.names)
        others = [name for name in self.names if name not in self.leaders(self.names)[-1:]]
        if 2 * len(others) > len(self.names):
            self.recover(others)

    def _await_a_read(self) -> None:
        self.calm = len(self.history), ()
        for _ in range(PATIENCE):
            for name in self.names:
                self.read(name)
                self.give(name, HEARTBEAT)
            self.exchange(self.names)
            if self.facts[Answer]:
                return
        raise Stall("No read is answered, although no message is lost: nobody calls answer(index)")

    def _is_in_contact(self, name: str, recent: Sequence[Record]) -> bool:
        """Return whether a real election timer would be reset by these events."""
        own = [record.cause for record in recent if record.node == name]
        heard = {name} | {cause.message.source for cause in own if isinstance(cause, Packet)}
        if self.states[name].is_leader:
            return 2 * len(heard) > len(self.names)
        return any(self.states[each].term >= self.states[name].term for each in self.leaders(heard))

    def _why_stuck(self, group: Sequence[str]) -> str:
        if not self.goal or not self.leaders(group):
            return "nobody is elected" + ("" if self.elections else f"; {self._why_none()}")
        holders = sum(last_index(self.states[name].log) >= self.goal for name in group)
        behind = [name for name in group if self.states[name].commit < self.goal]
        if len(behind) < len(group):
            return f"a new command is committed, but never by {', '.join(behind)}"
        if not holders:
            return 'propose() adds nothing to the "entries" of the leader'
        if 2 * holders <= len(self.names):
            return "the followers get no entry from propose() or heartbeat(), or they refuse it"
        return 'a majority has the entry, but no "commit" reaches its index; the first is 1'

    def _why_none(self) -> str:
        if len(self.names) > 1 and not any(isinstance(r.cause, Packet) for r in self.history):
            return "election_timeout() does not call send(to, message)"
        if lacks := check_trace([s.line for s in self.states.values()]).lacks.partition("; ")[2]:
            return lacks
        if not any(state.term for state in self.states.values()):
            return 'the "term" stays 0'
        return 'receive() does not grant or count votes, or the winner\'s "role" is not "leader"'

    # --- Reports --------------------------------------------------------------------------------

    def timeline(self, error: Exception) -> str:
        """Describe the events that have led to an error."""
        rows, records = [f"Timeline, with {len(self.names)} servers:"], self.history
        if not isinstance(error, Stall):
            rows += [row for record in records for row in _rows(record)]
        else:
            calm = self.calm[0]
            rows += [row for record in records[:calm] for row in _rows(record)]
            rows.append("The faults end. This happens next, besides heartbeats:")
            later = [record for record in records[calm:] if record.cause != HEARTBEAT]
            rows += [row for record in later[:SHOWN_OF_A_STALL] for row in _rows(record)]
            rows.append(f"After event {len(records)}:")
            rows += [f"{'':6}{show(state)}" for state in self.states.values()]
        if any(record.crash is not None for record in records):
            rows += ["", STORE_FIRST]
        return "\n".join(rows)


def _rows(record: Record) -> Iterator[str]:
    node, cause = record.node, record.cause
    if isinstance(cause, Packet):
        yield f"{record.number:4}. {cause.message.source} -> {node}: {cause.message}"
    else:
        yield f"{record.number:4}. {node}: {cause}"
    if record.crash is not None:
        yield f"{'':8}{node} crashes before its last write, and restarts"
    yield from (f"{'':8}{node} {change}" for change in changes(record.before, record.after))
    yield from (f"{'':8}{node} calls {show(answer)}" for answer in record.answers)
