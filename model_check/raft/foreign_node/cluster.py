"""Live nodes on a network that a test controls, and the timeline of what they have done."""

from __future__ import annotations

from collections.abc import Callable, Collection
from copy import deepcopy
from functools import partial
from itertools import count
from typing import Any, NamedTuple

from model_check.core.values import show
from model_check.raft.foreign_node.host import Host, as_drawn, names_of, server_in
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.model.diagram_style import changes
from model_check.raft.model.value_formatting import show_in_raft
from model_check.raft.trace_checking.verdict import check_trace
from spec.log import last_index
from spec.state import Leader, Server

ALL_HOPS = 20
MOST_DELIVERIES = 200
"""An exchange ends after so many, since nodes may answer each other for ever."""


class Packet(NamedTuple):
    """A message that was sent."""

    source: str
    target: str
    message: Any


class Event(NamedTuple):
    """One call of a node, with its state before that."""

    node: str
    cause: str | Packet
    before: str


class Cluster:
    """Nodes that get only the events which these methods give them."""

    def __init__(self, start: Start, servers: int, *, duplicates: bool = True) -> None:
        self.names = names_of(servers)
        self._hosts = {name: Host(start, name, servers, deepcopy) for name in self.names}
        self._duplicates, self._commands = duplicates, count(1)
        self.packets: list[Packet] = []
        """All that may still arrive, oldest first."""
        self._fresh: list[Packet] = []
        self._events: list[Event] = []
        self._lines: list[str] = []
        """The state of its node after each event; the first lines are those of the start."""
        self._latest: dict[str, str] = {}
        for name, host in self._hosts.items():
            self._run(name, "starts", host.install)

    def server(self, name: str) -> Server:
        return server_in(self._latest[name])

    def leaders(self) -> list[str]:
        return [name for name in self.names if isinstance(self.server(name).role, Leader)]

    # --- Events ---------------------------------------------------------------------------------

    def time_out(self, name: str) -> None:
        self._run(name, "election timeout", self._hosts[name].node.election_timeout)

    def restart(self, name: str) -> None:
        self._run(name, "crash, restart", self._hosts[name].restart)

    def heartbeat(self) -> None:
        for name, host in self._hosts.items():
            self._run(name, "heartbeat", host.node.heartbeat)

    def write(self) -> None:
        """Give a new command to each leader."""
        for name in self.leaders():
            command = f"c{next(self._commands)}"
            self._run(name, f"propose {command}", partial(self._hosts[name].node.propose, command))

    def deliver(self, packet: Packet) -> None:
        if not self._duplicates:
            self.packets = [other for other in self.packets if other is not packet]
            self._fresh = [other for other in self._fresh if other is not packet]
        receive = self._hosts[packet.target].node.receive
        self._run(packet.target, packet, partial(receive, packet.source, deepcopy(packet.message)))

    def exchange(self, group: Collection[str], hops: int = ALL_HOPS) -> None:
        """Deliver the new messages within a group, and the answers. All others are delayed."""
        end = len(self._events) + MOST_DELIVERIES
        for _ in range(hops):
            packets, self._fresh = self._fresh, []
            for packet in packets:
                if packet.source in group and packet.target in group and len(self._events) < end:
                    self.deliver(packet)
        self._fresh = []

    def _run(self, name: str, cause: str | Packet, call: Callable[[], object]) -> None:
        host, before = self._hosts[name], self._latest.get(name, "")
        self._events.append(Event(name, cause, before))
        try:
            call()
            line = self._latest[name] = host.line()
        except Exception as error:
            if before:
                error.add_note(self._timeline(len(self._events)))
            raise
        self._lines.append(line)
        packets = [Packet(name, *each) for each in host.sent]
        self.packets += packets
        self._fresh += packets
        host.sent.clear()
        if isinstance(cause, str) and line == before and not packets:
            del self._events[-1], self._lines[-1]  # such as the heartbeat of a follower

    # --- Verdicts -------------------------------------------------------------------------------

    def failure(self, *, rules: bool) -> str:
        """Describe the earliest violation with the events up to it, or return ""."""
        pairs = zip(self._events, self._lines, strict=False)
        trace = [line if line != event.before else "" for event, line in pairs]  # skipped if empty
        result = check_trace(trace, rules=rules, servers=len(self.names) if rules else None)
        conflicts = [*result.violations.values(), *result.broken_rules.values()]
        if not conflicts:
            return ""
        first = min(conflicts, key=lambda conflict: max(one.line for one in conflict.lines))
        evidence = [f"  at {one.line}, {one.node} {one.meaning}" for one in first.lines]
        end = max(one.line for one in first.lines)
        return "\n".join([first.heading, *evidence, "", self._timeline(end)])

    def _timeline(self, end: int) -> str:
        rows = [f"Timeline, with {len(self.names)} servers:"]
        for number, (node, cause, before) in enumerate(self._events[:end], start=1):
            if isinstance(cause, Packet):
                rows.append(f"{number:4}. {cause.source} -> {node}: {show(cause.message)}")
            else:
                rows.append(f"{number:4}. {node}: {cause}")
            if before and number <= len(self._lines):
                old, new = (as_drawn(server_in(line)) for line in (before, self._lines[number - 1]))
                rows += [f"{'':8}{node} {change}" for change in changes(old, new, show_in_raft)]
        return "\n".join(rows)

    def why_idle(self) -> str:
        """Run without faults. Return the likely cause if nobody is elected or nothing commits."""
        for name in 2 * self.names:
            if not self.leaders():
                self.time_out(name)
                self.exchange(self.names)
        if not self.leaders():
            return f"nobody is elected, although no message is lost: {self._why_no_leader()}"
        leader = self.leaders()[0]
        old_end = last_index(self.server(leader).log)
        for act in self.write, *3 * [self.heartbeat]:
            act()
            self.exchange(self.names)
        servers = [*map(self.server, self.names)]
        if any(server.commit_index > old_end for server in servers):
            return ""
        holders = sum(last_index(server.log) > old_end for server in servers)
        if not holders:
            cause = 'propose() adds nothing to the "entries" of the leader'
        elif 2 * holders <= len(servers):
            cause = "the followers get no entry from propose() or heartbeat(), or they refuse it"
        else:
            cause = 'a majority has the entry, but no "commit" reaches its index; the first is 1'
        return f"nothing is committed, although no message is lost: {cause}"

    def _why_no_leader(self) -> str:
        arrived = [event.cause for event in self._events if isinstance(event.cause, Packet)]
        if len(self.names) > 1 and not arrived:
            return "election_timeout() does not call send(to, message)"
        if lacks := check_trace(self._lines).lacks.partition("; ")[2]:
            return lacks
        if not any(self.server(name).current_term for name in self.names):
            return 'the "term" stays 0'
        return 'receive() does not grant or count votes, or the winner\'s "role" is not "leader"'
