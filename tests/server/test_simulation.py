"""The node's code under every order of events: claims, acknowledged writes, linearizability.

The rules below drive real nodes (``tests.support.simulation``). What a sabotage of ``impl`` breaks
is found by the same machine, so that each check is known to be able to fail.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from random import Random
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from impl.machine import Result
from impl.node.limits import Limits
from impl.node.node import Node
from impl.node.persistence import STUCK_S, Persistence
from impl.node.reads import Reads
from impl.node.requests import Done, NotDone, Outcome, Unknown
from impl.store.preconditions import conditional
from impl.store.store import KeyValueStore
from impl.testing.linearizability import broken_keys
from impl.transport.wire import Forward, Impossible
from spec.disk import durable_up_to, is_about_the_log
from spec.events import ReadReady, ReadRefused, ReadRequest
from spec.log import last_index
from spec.messages import AppendEntries, ReadIndexResponse
from spec.quorum import members
from spec.state import Index, Log, ServerId, Term
from tests.support.replicas import have_little_room
from tests.support.simulation import (
    LIMITS,
    TIMING,
    MakeNode,
    Operation,
    Packet,
    World,
    command,
    query,
)


@pytest.fixture(autouse=True, scope="module")
def _little_room() -> Iterator[None]:
    """The stores of these nodes reach their limits all the time."""
    with pytest.MonkeyPatch.context() as patch:
        have_little_room(patch, events=10_000)
        yield


SETTINGS = settings(
    max_examples=12,
    stateful_step_count=40,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.filter_too_much],
)
SERVERS = st.integers(1, 4).map(ServerId)
"""Three members, and one that may become one."""
KEYS = st.sampled_from([b"a", b"b"])
LOCK = b"lock"
"""A key that lives longer than any history."""


MOST_VALUES = 200
"""To judge a history takes the longer the more entries were committed."""


class NodesUnderTest(RuleBasedStateMachine):
    """Four nodes, clients, and a world that does with packets and disks what it likes."""

    make_node: MakeNode = Node
    make_machine: Callable[[], Any] = KeyValueStore

    @initialize(seed=st.integers(0, 2**32), wrong=SERVERS)
    def begin(self, seed: int, wrong: ServerId) -> None:
        """Start three members, and a fourth node that is none; one has a clock that jumps."""
        self.wrong = wrong
        kind = type(self)
        self.world = World(outside=1, seed=seed, node=kind.make_node, machine=kind.make_machine)
        self.values = 0
        self.calls: list[tuple[tuple[bytes, ...], Operation]] = []
        self.world.go_well(0.5)
        self.world.write(ServerId(1), b"SET", LOCK, b"x", b"EX", b"600")
        opened = self.world.write(ServerId(1), b"SESSION", b"OPEN")
        self.world.go_well(0.2)
        self.session = b"%d" % opened.result if isinstance(opened.result, int) else b"1"
        self.world.operations.clear()

    # What the world does

    @rule(ms=st.integers(1, 400))
    def time_passes(self, ms: int) -> None:
        """Timers go off; nothing arrives."""
        self.world.pass_time(ms / 1000)

    @rule(ms=st.integers(1, 300), disks_sync=st.sampled_from([True, True, False]))
    def network_goes_well(self, ms: int, disks_sync: bool) -> None:
        """What is sent arrives; disks may be slower than all of it."""
        self.world.go_well(ms / 1000, disks_sync=disks_sync)

    @rule(hours=st.sampled_from([-90_000, -1, 0, 1, 90_000]))
    def clock_is_set(self, hours: int) -> None:
        """The wall clock of one node jumps, perhaps by ten years; those of the others are right."""
        self.world.wrong_ms = {self.wrong: 3_600_000 * hours}

    @rule()
    def power_is_cut(self) -> None:
        """All nodes lose what is not on their disks."""
        for server in list(self.world.nodes):
            self.world.crash(server)
        for server in self.world.disks:
            self.world.start(server)

    @rule(count=st.integers(1, 8), data=st.data())
    def packets_arrive_in_any_order(self, count: int, data: st.DataObject) -> None:
        """Some of the packets on their way arrive."""
        packets = self.world.packets
        for _ in range(min(count, len(packets))):
            self.world.deliver(packets.pop(data.draw(st.integers(0, len(packets) - 1))))

    @precondition(lambda self: self.world.packets)
    @rule(data=st.data(), is_lost=st.booleans())
    def packet_is_doubled_or_lost(self, data: st.DataObject, is_lost: bool) -> None:
        """As networks do."""
        packets = self.world.packets
        at = data.draw(st.integers(0, len(packets) - 1))
        if is_lost:
            del packets[at]
        elif not packets[at].is_of_nodes:
            packets.append(packets[at])

    @rule(server=SERVERS)
    def disk_syncs(self, server: ServerId) -> None:
        """The oldest write of a node becomes durable."""
        self.world.sync(server)

    @rule(server=SERVERS, synced=st.integers(0, 1))
    def node_crashes(self, server: ServerId, synced: int) -> None:
        """A node dies; its write may have reached the disk."""
        if server in self.world.nodes:
            self.world.crash(server, synced)

    @rule(server=SERVERS)
    def node_starts_again(self, server: ServerId) -> None:
        """From what its disk has."""
        if server not in self.world.nodes:
            self.world.start(server)

    @rule(server=SERVERS, hears=st.booleans(), speaks=st.booleans())
    def node_is_cut_off(self, server: ServerId, hears: bool, speaks: bool) -> None:
        """In one direction or in both."""
        for other in self.world.disks:
            for way, is_open in (((other, server), hears), ((server, other), speaks)):
                (self.world.blocked.discard if is_open else self.world.blocked.add)(way)

    @rule(server=SERVERS)
    def disk_hangs(self, server: ServerId) -> None:
        """No write of one node ends, until another one's disk hangs."""
        self.world.hanging = {server}

    @rule()
    def leader_is_alone(self) -> None:
        """The others elect another one, and this one may not know."""
        self.world.blocked.clear()
        for server, node in self.world.nodes.items():
            if node.leads:
                self.node_is_cut_off(server, hears=False, speaks=False)

    # What administrators do

    @rule(members=st.frozensets(SERVERS, min_size=2), how_well_ms=st.sampled_from([0, 0, 100]))
    def membership_changes(self, members: frozenset[ServerId], how_well_ms: int) -> None:
        """An administrator asks whoever leads for other members; what follows may go wrong."""
        for server, node in list(self.world.nodes.items()):
            if node.leads:
                node.change_membership(members)
                self.world.settle(server)
        self.world.go_well(how_well_ms / 1000)

    # What clients do

    @rule(server=SERVERS, key=KEYS, name=st.sampled_from([b"SET", b"APPEND"]))
    def client_writes(self, server: ServerId, key: bytes, name: bytes) -> None:
        """A client changes a key."""
        if server in self.world.nodes:
            self.values += 1
            self.world.write(server, name, key, b"%d," % self.values)

    @precondition(lambda self: self.values < MOST_VALUES)
    @rule(server=SERVERS)
    def client_is_busy(self, server: ServerId) -> None:
        """So many writes, one after the other, that snapshots are taken."""
        for _ in range(8):
            if server in self.world.nodes:
                self.client_writes(server, b"c", b"SET")
                self.world.go_well(0.02)

    @rule(server=SERVERS, key=KEYS)
    def client_with_session_writes(self, server: ServerId, key: bytes) -> None:
        """A client that can send its command again, and have it done once."""
        if server in self.world.nodes:
            self.values += 1
            call = (self.session, b"%d" % (len(self.calls) + 1), b"1")
            words = (b"APPEND", key, b"%d," % self.values)
            self.calls.append((call, self.world.write_in_session(server, call, *words)))

    @precondition(lambda self: self.calls)
    @rule(server=SERVERS, data=st.data())
    def client_with_session_sends_again(self, server: ServerId, data: st.DataObject) -> None:
        """It does not know what came of the command, or the network doubled it."""
        if server in self.world.nodes:
            self.world.send_again(server, *data.draw(st.sampled_from(self.calls)))

    @rule(server=SERVERS, count=st.integers(1, 5), is_new=st.booleans())
    def client_does_not_wait(self, server: ServerId, count: int, is_new: bool) -> None:
        """A client sends more commands, whatever has come of those before."""
        there = [c for c in self.world.connections if c.server_id == server and c.is_open]
        if server in self.world.nodes:
            connection = there[-1] if there and not is_new else self.world.connect(server)
            connection.send(count)

    @rule(server=SERVERS, key=KEYS)
    def client_reads(self, server: ServerId, key: bytes) -> None:
        """A client reads a key."""
        if server in self.world.nodes:
            self.world.read(server, b"GET", key)

    @rule(key=KEYS)
    def clients_read_everywhere(self, key: bytes) -> None:
        """Clients of every node read a key."""
        for server in list(self.world.nodes):
            self.world.read(server, b"GET", key)

    # What must be true

    @invariant()
    def claims_of_the_specification_hold(self) -> None:
        """Those of spec.invariants, on the real nodes."""
        if hasattr(self, "world"):
            self.world.check()

    def teardown(self) -> None:
        """When all is well again, the cluster works, and its history makes sense."""
        if hasattr(self, "world"):
            end_well(self.world)
            for server in self.world.disks:
                machine = self.world.machines[server]
                if machine.query(0, query(b"GET", LOCK)) is None:
                    node = self.world.nodes[server]
                    assert not node.applied_index, "a clock that is wrong has removed a key"


def end_well(world: World) -> None:
    """All comes back; the members answer clients, agree, and have lost nothing."""
    world.blocked.clear()
    world.stalled.clear()
    world.hanging.clear()
    for server in world.disks:
        if server not in world.nodes:
            world.start(server)
    world.go_well(1.5)
    leader = max(world.nodes.values(), key=lambda n: (n.leads, n.server.current_term))
    at_work = sorted(members(leader.server.configuration))
    last = [world.write(server, b"SET", b"z%d" % server, b"1") for server in at_work]
    seen = [world.read(server, b"GET", key) for server in at_work for key in (b"a", b"b")]
    world.go_well(1.0)
    assert all(operation.result == "OK" for operation in last), "a cluster that is well works"
    assert all(o.returned < float("inf") and not o.is_void for o in seen)
    assert len({world.nodes[server].applied_index for server in at_work}) == 1
    assert not any(each.queued_bytes for each in world.nodes.values()), "nothing waits any more"
    assert world.nobody_waits(), "and nobody waits for ever"
    for connection in world.connections:
        value = world.machines[leader.server.server_id].query(0, query(b"GET", connection.key))
        connection.check(value if isinstance(value, bytes) else b"")
    world.check()
    assert not broken_keys(world.operations), "an acknowledged write is lost, or a read is old"


NodesUnderTest.TestCase.settings = SETTINGS
TestNodes = NodesUnderTest.TestCase


# --- Sabotages of impl, each killed by the same machine ------------------------------------------


class HastyPersistence(Persistence):
    """Will write soon, and goes on as if it was written."""

    def write(self, log: Log) -> None:
        """As if the disk was done at once."""
        if self.is_writing or not self._unwritten:
            return
        batch, self._unwritten = self._unwritten, []
        self.clock.call_later(0.2, lambda: self._disk.write(batch, lambda: None))
        self._finish(len(batch), durable_up_to(log) if is_about_the_log(batch) else None)


class SendsBeforeDurable(Node):
    """Sends messages before the writes that they wait for are durable."""

    def __init__(self, **parts: Any) -> None:
        super().__init__(**parts)
        self._persistence.__class__ = HastyPersistence
        self._persistence.clock = parts["clock"]


class AnswersBeforeDurable(Node):
    """Acknowledges what only its own memory is sure to have."""

    def _propose(self) -> None:
        super()._propose()
        while self._writes._open:
            batch = self._writes._open.popleft()
            self._writes.distribute(batch.writes, ["OK"] * 99, self.applied_index)


class UnconfirmedReads(Reads):
    """Takes every read for confirmed."""

    def next_requests(self) -> list[ReadRequest]:
        """Ask nobody."""
        self.confirmed.append((Index(0), list(self.waiting)))
        self.waiting.clear()
        return []


class ReadsWithoutConfirming(Node):
    """Answers reads by what it has, without asking whether another node leads."""

    def __init__(self, **parts: Any) -> None:
        super().__init__(**parts)
        self._reads.__class__ = UnconfirmedReads


class RetriesForOthers(Node):
    """Tries again what others have forwarded, when the entry that had it is replaced."""

    def __init__(self, **parts: Any) -> None:
        super().__init__(**parts)
        self._writes.fail = lambda writes, outcome: self._writes.put_back(writes)  # type: ignore[method-assign]


class TakesLateCommands(Node):
    """Takes commands of followers whenever it leads, however old they are."""

    def _on_forward(self, source: ServerId, forward: Forward) -> None:
        self._terms[source] = self.server.current_term
        super()._on_forward(source, forward)


class LeadsForEver(Node):
    """Leads, whatever its disk does."""

    def _leave_to_others(self) -> None:
        """It is not asked."""


class HandsOverWhenLate(Node):
    """Thinks that every other disk is better."""

    def _leave_to_others(self) -> None:
        self._persistence.is_slowest = lambda server: self.disk_busy_s > STUCK_S
        super()._leave_to_others()


class CarelessReads(Reads):
    """Takes an answer to any request for one to the last."""

    def on_answer(self, answer: ReadReady | ReadRefused) -> None:
        """As if it had the right number."""
        super().on_answer(replace(answer, read_id=next(iter(self.confirming), answer.read_id)))


class TakesAnyReadAnswer(Node):
    """Confirms reads by late answers."""

    def __init__(self, **parts: Any) -> None:
        super().__init__(**parts)
        self._reads.__class__ = CarelessReads


class ForwardsAgain(Node):
    """Sends commands again when it does not know whether they arrived."""

    def disconnected(self, peer: ServerId) -> None:
        """All that was sent and not answered."""
        sent, self._forwarding._sent = self._forwarding._sent, {}
        for each in sent.values():
            self._writes.put_back(each.writes)


class LabelsSnapshotsTooHigh(Node):
    """Takes a snapshot for one of all that is committed."""

    def _take_snapshot_if_due(self) -> None:
        taken = self._compaction.next_event(self.server, self.server.commit_index)
        if taken is not None:
            self.handle(taken)


class AppliesTwice(KeyValueStore):
    """Carries out every command once more, and tells what came of that."""

    def apply(self, time_ms: int, commands: Sequence[bytes]) -> list[Result]:
        """Twice."""
        super().apply(time_ms, commands)
        return super().apply(time_ms, commands)


class ForgetsSessions(KeyValueStore):
    """Its snapshots have the keys, and not who has written them."""

    def restore(self, chunks: Iterable[bytes]) -> Iterator[None]:
        """The sessions are as in a machine that has just begun, but for their number."""
        yield from super().restore(chunks)
        self._sessions.unpack(1, [])


def in_the_beginning(
    node: type[Node], machine: type[KeyValueStore], limits: Limits = LIMITS
) -> tuple[World, ServerId]:
    """Three members; the one that leads, and has committed that a is 0."""
    world = World(node=node, machine=machine, limits=limits)
    world.go_well(0.5)
    (leader,) = (server for server, each in world.nodes.items() if each.leads)
    world.write(leader, b"SET", b"a", b"0")
    world.go_well(0.2)
    return world, leader


def power_fails_after_an_answer(node: type[Node], machine: type[KeyValueStore]) -> None:
    """Messages are quick, disks are slow, and then all is dark."""
    world, leader = in_the_beginning(node, machine)
    world.write(leader, b"SET", b"a", b"1")
    world.go_well(0.1, disks_sync=False)
    for server in list(world.nodes):
        world.crash(server)
    end_well(world)


def power_fails_between_two_writes(node: type[Node], machine: type[KeyValueStore]) -> None:
    """Each disk has the first of two entries, the second one is on its way to it."""
    world, leader = in_the_beginning(node, machine)
    for _ in range(2):
        world.write(leader, b"APPEND", b"a", b"1")
        world.go_well(0.01, disks_sync=False)
    for server in world.nodes:
        world.sync(server)
    world.go_well(0.01, disks_sync=False)
    for server in list(world.nodes):
        world.crash(server)
    end_well(world)


def leader_does_not_hear_of_the_next(node: type[Node], machine: type[KeyValueStore]) -> None:
    """It hands over, hears no more, and is asked; the next one has gone on already."""
    world, former = in_the_beginning(node, machine)
    following = next(server for server in world.nodes if server != former)
    world.nodes[former].transfer_leadership(following)
    world.settle(former)
    for packet in [p for p in world.packets if p.to == following]:
        world.deliver(packet)
    world.blocked |= {
        (a, b) for a in world.disks for b in world.disks if a != b and former in (a, b)
    }
    world.go_well(0.05)
    assert world.nodes[following].leads
    assert world.nodes[former].leads, "it does not know yet"
    written = world.write(following, b"SET", b"a", b"1")
    world.go_well(0.02)
    assert written.result == "OK"
    world.read(former, b"GET", b"a")
    end_well(world)


def leadership_moves_while_a_client_does_not_wait(
    node: type[Node], machine: type[KeyValueStore]
) -> None:
    """The leader is cut off with the first commands in its log, and hears of the next leader."""
    world, former = in_the_beginning(node, machine)
    cut = {(a, b) for a in world.disks for b in world.disks if a != b and former in (a, b)}
    connection = world.connect(former)
    world.blocked |= cut
    for _ in range(3):
        connection.send()
    world.go_well(0.35)
    world.blocked.clear()
    for _ in range(60):
        connection.send()
        world.go_well(0.001)
    end_well(world)
    assert connection.acknowledged


def leader_refuses_while_a_client_does_not_wait(
    node: type[Node], machine: type[KeyValueStore]
) -> None:
    """A follower's clients go on while leadership is handed to and fro."""
    world, leader = in_the_beginning(node, machine)
    one, other = (server for server in world.nodes if server != leader)
    connection = world.connect(one)
    for to in (other, leader) * 4:
        for _ in range(10):
            connection.send()
            world.go_well(0.001)
        for each in world.nodes.values():
            if each.leads:
                each.transfer_leadership(to)
    end_well(world)
    assert connection.acknowledged


def forwarded_command_arrives_when_its_leader_leads_again(
    node: type[Node], machine: type[KeyValueStore]
) -> None:
    """A link stands still; the client's next command goes to another leader meanwhile."""
    world, leader = in_the_beginning(node, machine)
    one, other = (server for server in world.nodes if server != leader)
    connection = world.connect(one)
    world.stalled = {(one, leader)}
    connection.send()
    world.go_well(0.9)
    world.nodes[leader].transfer_leadership(other)
    world.go_well(0.1)
    connection.send()
    world.go_well(0.1)
    assert connection.acknowledged == [2]
    world.nodes[other].transfer_leadership(leader)
    world.go_well(0.1)
    assert world.nodes[leader].leads
    end_well(world)


def disk_of_the_leader_hangs(node: type[Node], machine: type[KeyValueStore]) -> None:
    """The others serve its clients, and it answers reads itself."""
    world, former = in_the_beginning(node, machine, Limits())
    world.hanging = {former}
    world.write(former, b"SET", b"a", b"1")
    world.go_well(1.6)
    assert not world.nodes[former].leads, "another member can lead"
    for number in range(5):
        written = world.write(former, b"SET", b"a", b"%d" % number)
        world.go_well(0.05)
        read = world.read(former, b"GET", b"a")
        world.go_well(0.3)  # it acknowledges nothing: entries are sent when the last are overdue
        assert written.result == "OK"
        assert read.result == b"%d" % number
    end_well(world)


def no_disk_writes(node: type[Node], machine: type[KeyValueStore]) -> None:
    """Clients are told why, and all goes on when there is room."""
    world, leader = in_the_beginning(node, machine, Limits(open_entries=1))
    world.hanging = {*world.nodes}
    told: list[Outcome] = []
    for refusal in ("it is full", "it is full", ""):
        world.disks[leader].refusal = refusal
        world.nodes[leader].write([command(b"SET", b"other", b"1")], told.append)
        world.go_well(2.0)
    under_way, full, hangs = told
    assert isinstance(under_way, Unknown)
    assert isinstance(full, NotDone)
    assert isinstance(hangs, NotDone)
    assert full.code == "DISKFULL"
    assert (hangs.code, "has not finished a write" in hangs.reason) == ("NOLEADER", True)
    world.hanging = set()
    world.go_well(2.0)
    end_well(world)


def all_disks_are_slow(node: type[Node], machine: type[KeyValueStore]) -> None:
    """No other member could do better: the leader stays, and clients wait."""
    world, leader = in_the_beginning(node, machine)
    for _ in range(4):
        world.write(leader, b"SET", b"a", b"1")
        world.go_well(STUCK_S + 0.1, disks_sync=False)
        last = last_index(world.nodes[leader].server.log)
        world.write(leader, b"SET", b"a", b"2")
        assert last_index(world.nodes[leader].server.log) > last, "it takes commands"
        for server in world.nodes:
            world.sync(server)
        world.go_well(0.01, disks_sync=False)
    end_well(world)


def answer_to_an_earlier_read_comes_again(node: type[Node], machine: type[KeyValueStore]) -> None:
    """A follower that lacks the last write asks, and hears the answer to its last question."""
    world, leader = in_the_beginning(node, machine)
    follower = next(server for server in world.nodes if server != leader)
    world.read(follower, b"GET", b"a")
    answers: list[Packet] = []
    while not answers:
        world.go_well(0.001)
        answers = [p for p in world.packets if isinstance(p.message, ReadIndexResponse)]
    world.go_well(0.1)
    world.blocked = {(leader, follower)}
    written = world.write(leader, b"SET", b"a", b"1")
    world.go_well(0.03)
    assert written.result == "OK"
    world.read(follower, b"GET", b"a")
    world.blocked.clear()
    world.deliver(answers[0])
    end_well(world)


def connection_breaks_before_the_answer(node: type[Node], machine: type[KeyValueStore]) -> None:
    """The leader has carried out a forwarded command, and its follower cannot know."""
    world, leader = in_the_beginning(node, machine)
    follower = next(server for server in world.nodes if server != leader)
    connection = world.connect(follower)
    connection.send()
    world.blocked = {(leader, follower)}
    world.go_well(0.05)
    world.nodes[follower].disconnected(leader)
    world.settle(follower)
    world.blocked.clear()
    end_well(world)


def leader_is_replaced_before_the_answer(node: type[Node], machine: type[KeyValueStore]) -> None:
    """A command that was forwarded is in the log of a leader that nobody hears any more."""
    world, leader = in_the_beginning(node, machine)
    follower = next(server for server in world.nodes if server != leader)
    connection = world.connect(follower)
    connection.send()
    world.blocked = {(leader, other) for other in world.nodes}
    world.go_well(0.01)
    world.blocked |= {(other, leader) for other in world.nodes}
    world.go_well(0.3)
    world.nodes[follower].disconnected(leader)
    connection.send()
    world.go_well(0.1)
    assert connection.acknowledged == [2]
    world.blocked.clear()
    end_well(world)


def snapshot_is_due_while_entries_wait(node: type[Node], machine: type[KeyValueStore]) -> None:
    """More is committed than applied when a snapshot is taken; then all begin from theirs."""
    world, leader = in_the_beginning(node, machine)
    slow = next(server for server in world.nodes if server != leader)
    for _ in range(3):
        world.nodes[slow]._apply_soon = lambda: None  # it is busy
        for _ in range(2):
            world.write(leader, b"APPEND", b"a", b"1")
            world.go_well(0.1)
        del world.nodes[slow]._apply_soon
        world.go_well(0.2)
    world.crash(slow)
    world.start(slow)
    end_well(world)


def leader_hears_no_answers(node: type[Node], machine: type[KeyValueStore]) -> None:
    """An entry is on all disks; its leader cannot know, and must not say that it never will be."""
    world, leader = in_the_beginning(node, machine)
    world.blocked = {(other, leader) for other in world.nodes if other != leader}
    world.connect(leader).send()
    world.go_well(1.2)
    end_well(world)


def snapshot_covers_an_entry_whose_leader_hears_nothing(
    node: type[Node], machine: type[KeyValueStore]
) -> None:
    """The others have committed it, and its leader must not say that it never will be."""
    world, former = in_the_beginning(node, machine)
    others = [server for server in world.nodes if server != former]
    world.blocked = {(other, former) for other in others}
    world.connect(former).send()
    world.go_well(0.01)
    world.blocked |= {(former, other) for other in others}
    while not (leaders := [other for other in others if world.nodes[other].leads]):
        world.go_well(0.01)
    for _ in range(12):
        world.write(leaders[0], b"SET", b"c", b"1")
        world.go_well(0.01)
    world.blocked.clear()
    world.go_well(0.2)
    assert world.nodes[former].server.log.snapshot is not None
    end_well(world)


def answer_to_a_forwarded_command_is_lost(node: type[Node], machine: type[KeyValueStore]) -> None:
    """It is carried out, and the node that has sent it to the leader cannot know."""
    world, leader = in_the_beginning(node, machine)
    follower = next(server for server in world.nodes if server != leader)
    world.blocked = {(leader, follower)}
    world.connect(follower).send()
    world.go_well(1.2)
    end_well(world)


def leader_stops_before_the_answer(node: type[Node], machine: type[KeyValueStore]) -> None:
    """A forwarded command is on its way to all: nobody must send it to the next leader again."""
    world, leader = in_the_beginning(node, machine)
    follower, other = (server for server in world.nodes if server != leader)
    before = last_index(world.nodes[leader].server.log)
    world.connect(follower).send()
    while last_index(world.nodes[other].server.log) == before:
        world.go_well(0.001)
    world.nodes[leader].stop("it ends")
    world.go_well(0.01)
    world.crash(leader)
    end_well(world)


def client_asks_while_there_is_no_leader(node: type[Node], machine: type[KeyValueStore]) -> None:
    """One gives up its place, then one dies: whoever asks them or others is answered later."""
    world, leader = in_the_beginning(node, machine)
    heir, other = (server for server in world.nodes if server != leader)
    world.nodes[leader].transfer_leadership(heir)
    world.write(leader, b"SET", b"a", b"1")
    world.go_well(0.5)
    assert world.nodes[heir].leads
    world.crash(heir)
    world.write(other, b"SET", b"a", b"2")
    end_well(world)


def command_is_carried_out(node: type[Node], machine: type[KeyValueStore]) -> None:
    """The plainest history."""
    world, leader = in_the_beginning(node, machine)
    world.write(leader, b"APPEND", b"a", b"1")
    end_well(world)


def command_is_sent_again_after_a_snapshot(node: type[Node], machine: type[KeyValueStore]) -> None:
    """All nodes start from snapshots, and a client has not heard its answer."""
    world, leader = in_the_beginning(node, machine)
    opened = world.write(leader, b"SESSION", b"OPEN")
    world.go_well(0.1)
    world.operations.remove(opened)
    assert isinstance(opened.result, int)
    call = (b"%d" % opened.result, b"1", b"1")
    operation = world.write_in_session(leader, call, b"APPEND", b"a", b"1")
    for _ in range(12):
        world.write(leader, b"SET", b"c", b"1")
        world.go_well(0.02)
    assert all(each.server.log.snapshot is not None for each in world.nodes.values())
    for server in list(world.nodes):
        world.crash(server)
        world.start(server)
    world.go_well(1.0)
    world.send_again(leader, call, operation)
    end_well(world)


HISTORIES: list[tuple[Callable[[type[Node], type[KeyValueStore]], None], type, list[type]]] = [
    (power_fails_after_an_answer, Node, [SendsBeforeDurable, AnswersBeforeDurable]),
    (power_fails_between_two_writes, Node, []),
    (leader_does_not_hear_of_the_next, Node, [ReadsWithoutConfirming]),
    (leadership_moves_while_a_client_does_not_wait, Node, []),
    (leader_refuses_while_a_client_does_not_wait, Node, []),
    (forwarded_command_arrives_when_its_leader_leads_again, Node, [TakesLateCommands]),
    (disk_of_the_leader_hangs, Node, [LeadsForEver]),
    (no_disk_writes, Node, []),
    (all_disks_are_slow, Node, [HandsOverWhenLate]),
    (answer_to_an_earlier_read_comes_again, Node, [TakesAnyReadAnswer]),
    (connection_breaks_before_the_answer, Node, [ForwardsAgain]),
    (leader_is_replaced_before_the_answer, Node, [RetriesForOthers]),
    (snapshot_is_due_while_entries_wait, Node, [LabelsSnapshotsTooHigh]),
    (leader_hears_no_answers, Node, []),
    (client_asks_while_there_is_no_leader, Node, []),
    (leader_stops_before_the_answer, Node, []),
    (answer_to_a_forwarded_command_is_lost, Node, []),
    (snapshot_covers_an_entry_whose_leader_hears_nothing, Node, []),
    (command_is_carried_out, KeyValueStore, [AppliesTwice]),
    (command_is_sent_again_after_a_snapshot, KeyValueStore, [ForgetsSessions]),
]
"""What happens, and what of it each sabotage does not survive."""


@pytest.mark.parametrize("history", [h for h, _, _ in HISTORIES], ids=lambda h: h.__name__)
def test_the_node_survives(history: Callable[[type[Node], type[KeyValueStore]], None]) -> None:
    history(Node, KeyValueStore)


def test_a_snapshot_arrives_though_newer_ones_are_taken() -> None:
    world, leader = in_the_beginning(Node, KeyValueStore)
    for number in range(30):
        world.write(leader, b"SET", b"k%d" % number, bytes(100))
        world.go_well(0.01)
    away = next(server for server in world.nodes if server != leader)
    world.crash(away)
    for number in range(30):
        world.write(leader, b"SET", b"k%d" % number, bytes(100))
        world.go_well(0.01)
    world.start(away)
    for number in range(60):
        world.write(leader, b"SET", b"k%d" % (number % 30), bytes(100))
        world.go_well(0.01)
    assert world.nodes[away].applied_index >= world.nodes[leader].applied_index - 2


@pytest.mark.parametrize("seed", [0, 1])
def test_reads_are_asked_again_as_soon_as_another_node_leads(seed: int) -> None:
    world = World(seed=seed)
    world.go_well(1.0)
    former = next(server for server, node in world.nodes.items() if node.leads)
    follower = next(server for server in world.nodes if server != former)
    world.crash(former)
    reads = []
    while world.nodes[follower].leader_id in (None, former):
        reads.append(world.read(follower, b"GET", b"a"))
        world.go_well(0.001)
    world.go_well(TIMING.heartbeat_s)
    assert all(read.returned < float("inf") for read in reads)


def test_reads_are_asked_again_when_their_request_is_lost() -> None:
    world, leader = in_the_beginning(Node, KeyValueStore)
    follower = next(server for server in world.nodes if server != leader)
    world.blocked = {(follower, leader)}
    read = world.read(follower, b"GET", b"a")
    world.go_well(0.01)
    world.blocked.clear()
    world.go_well(2 * TIMING.retry_s)
    assert read.returned < float("inf")


def test_no_limit_stops_a_cluster_for_good() -> None:
    """Long values, clients of every node, and nodes that start again from snapshots."""
    world = World()
    world.go_well(0.5)
    random = Random(1)
    for number in range(50):
        server = random.choice(list(world.nodes))
        if number % 10 == 0:
            world.crash(server)
            world.start(server)
            world.go_well(0.5)
        sizes = [random.choice([1, 30, 90, 150, 400]) for _ in range(random.randint(1, 6))]
        written = [world.write(server, b"SET", b"k%d" % size, bytes(size)) for size in sizes]
        world.go_well(0.4)
        assert [operation.result for operation in written] == ["OK"] * len(sizes)
    world.go_well(0.5)
    for node in world.nodes.values():
        assert (node.queued, node.queued_bytes) == (0, 0)


def test_what_is_late_over_a_slow_link_is_not_sent_again() -> None:
    world, leader = in_the_beginning(Node, KeyValueStore)
    far = next(server for server in world.nodes if server != leader)
    sent: list[int] = []
    for number in range(10):
        world.stalled = {(leader, far)}
        world.write(leader, b"SET", b"k", b"%d" % number)
        world.go_well(0.15)
        late = [p.message for p in world.packets if (p.source, p.to) == (leader, far)]
        sent.append(sum(isinstance(m, AppendEntries) and bool(m.entries) for m in late))
        world.stalled = set()
        world.go_well(0.01)
    assert sent == [1] * 10, "a heartbeat would be refused if it were lost"


def test_a_follower_whose_disk_hangs_answers_reads_and_its_leader_goes_on() -> None:
    world, leader = in_the_beginning(Node, KeyValueStore)
    follower, down = (server for server in world.nodes if server != leader)
    world.crash(down)
    world.hanging = {follower}
    written = world.write(leader, b"SET", b"a", b"1")
    for server in (leader, follower) * 3:
        read = world.read(server, b"GET", b"a")
        world.go_well(0.3)
        assert read.result == b"0"
    assert written.result is None, "only one disk has it"
    world.hanging.clear()
    world.go_well(0.1)
    assert world.machines[leader].query(0, query(b"GET", b"a")) == b"1"
    assert world.nodes[leader].leads


def test_a_condition_counts_after_all_that_is_in_the_log_before_it() -> None:
    """A client has seen that there is no b, and another one sets it first."""
    world, leader = in_the_beginning(Node, KeyValueStore)
    unseen = (0, b"b", world.machines[leader].timeline.revision)
    first, late = (command(b"SET", b"b", value) for value in (b"first", b"late"))
    refused = command(b"SET", b"c", b"refused")
    for written in (first, conditional(late, 0, missing=[unseen], otherwise=refused)):
        world.nodes[leader].write([written], lambda outcome: None)
        world.settle(leader)
    world.go_well(0.1)
    found = [world.machines[leader].query(0, query(b"GET", key)) for key in (b"b", b"c")]
    assert found == [b"first", b"refused"]


def test_what_becomes_of_a_write_is_not_known_to_a_node_that_stops() -> None:
    """Neither to its leader, nor to the node that has forwarded it."""
    world, leader = in_the_beginning(Node, KeyValueStore)
    for server in (next(server for server in world.nodes if server != leader), leader):
        told: list[Outcome] = []
        world.nodes[server].write([command(b"SET", b"a", b"1")], told.append)
        world.settle(server)
        world.nodes[server].stop("it ends")
        assert [type(outcome) for outcome in told] == [Unknown]


def test_answers_that_are_too_long_for_a_message_come_from_the_followers_own_store() -> None:
    world = World(limits=replace(LIMITS, answer_bytes=50))
    world.go_well(1.0)
    follower = next(i for i, node in world.nodes.items() if not node.leads)
    outcomes: list[Outcome] = []
    for size in (20, 40):
        value = bytes(size)
        writes = [command(b"SET", b"k", value), command(b"GETDEL", b"k")] * 2
        world.nodes[follower].write(writes, outcomes.append)
        world.go_well(0.1)
    short, long = outcomes
    assert isinstance(short, Done)
    assert short.results == ["OK", bytes(20)] * 2
    assert long.results == ["OK", bytes(40)] * 2


def test_what_no_server_sends_changes_nothing() -> None:
    world, leader = in_the_beginning(Node, KeyValueStore)
    node = world.nodes[leader]
    before = node.server
    forged = AppendEntries(
        term=before.current_term,
        leader_id=ServerId(leader % 3 + 1),
        prev_log_index=Index(0),
        prev_log_term=Term(0),
        entries=(),
        leader_commit=Index(0),
    )
    with pytest.raises(Impossible, match="two leaders in one term"):
        node.receive(forged.leader_id, forged)
    assert node.server is before
    end_well(world)


@pytest.mark.parametrize(
    ("history", "sabotage"),
    [(history, kind) for history, _, kinds in HISTORIES for kind in kinds],
    ids=lambda each: each.__name__,
)
def test_sabotage_is_found(
    history: Callable[[type[Node], type[KeyValueStore]], None], sabotage: type
) -> None:
    is_node = issubclass(sabotage, Node)
    with pytest.raises(AssertionError):
        history(sabotage if is_node else Node, KeyValueStore if is_node else sabotage)


def is_found(node: type[Node] = Node, machine: type[KeyValueStore] = KeyValueStore) -> None:
    """The machine above, with a sabotaged part, fails."""

    class Sabotaged(NodesUnderTest):
        make_node = node
        make_machine = machine

    looking = settings(SETTINGS, max_examples=2000, phases=[Phase.generate], derandomize=True)
    with pytest.raises(AssertionError):
        run_state_machine_as_test(Sabotaged, settings=looking)


@pytest.mark.long
@pytest.mark.parametrize(
    "sabotage",
    [SendsBeforeDurable, AnswersBeforeDurable, ReadsWithoutConfirming],
    ids=lambda kind: kind.__name__,
)
def test_sabotage_of_the_node_is_found(sabotage: type[Node]) -> None:
    is_found(node=sabotage)


@pytest.mark.long
@pytest.mark.parametrize(
    "sabotage", [AppliesTwice, ForgetsSessions], ids=lambda kind: kind.__name__
)
def test_sabotage_of_the_state_machine_is_found(sabotage: type[KeyValueStore]) -> None:
    is_found(machine=sabotage)
