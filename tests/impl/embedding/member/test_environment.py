"""Nothing about a member's process decides the outcome of a command."""

import decimal
import sys
from contextvars import ContextVar
from dataclasses import dataclass, field
from decimal import Decimal

import pytest

from checked_raft import command
from checked_raft.testing import Simulation
from impl.embedding.member.guarded_machine import GuardedMachine
from tests.promises.embedded_application import Journal

USER = ContextVar("USER", default="nobody")


def free_frames():
    try:
        return 1 + free_frames()
    except RecursionError:
        return 0


def observe():
    return f"{free_frames()} {Decimal(1) / 3} {USER.get()}"


@dataclass
class Probe:
    """Stores what a command sees of its process."""

    seen: list[str] = field(default_factory=list)

    @command
    def look(self) -> None:
        self.seen.append(observe())


def at_depth(depth, function):
    return at_depth(depth - 1, function) if depth else function()


def seen_by_all(cluster):
    cluster.wait(2)
    copies = [cluster.run(m, lambda own: own.read(lambda s: s.seen)) for m in cluster.available]
    assert all(each == copies[0] for each in copies)
    return copies[0]


def test_the_callers_stack_and_context_do_not_reach_a_command():
    async def look_with_settings(own):
        USER.set("caller")
        with decimal.localcontext(prec=3):
            await own.call(Probe.look)

    with Simulation(Probe, strict=False, snapshot_entries=1000) as cluster:
        for depth in range(0, 300, 10):
            at_depth(depth, lambda: cluster.run(cluster.leader, look_with_settings))
        cluster.crash(2)
        cluster.start(2)
        (seen,) = set(seen_by_all(cluster))
    frames, third, user = seen.split()
    assert (third, user) == (str(Decimal(1) / 3), "nobody")
    assert abs(int(frames) - sys.getrecursionlimit()) < 20


@pytest.mark.slow
def test_new_settings_of_one_member_apply_to_later_calls_on_all_members(monkeypatch):
    limit = sys.getrecursionlimit()
    with Simulation(Probe, strict=False, snapshot_entries=1000) as cluster:
        cluster.call(Probe.look)
        cluster.stop(3)
        with monkeypatch.context() as program:  # the simulated members share this process
            program.setattr(decimal, "getcontext", lambda: decimal.Context(prec=5))
            cluster.start(3)
        environment = cluster._nodes[3].host._object.environment
        settings = [limit + 500, *environment.own_settings()[1:]]
        environment.own_settings = lambda: settings
        cluster.wait(3)
        cluster.call(Probe.look)
        (frames, third, _), (more_frames, short_third, _) = map(str.split, seen_by_all(cluster))
    assert (third, short_third) == (str(Decimal(1) / 3), "0.33333")
    assert int(more_frames) == int(frames) + 500
    assert sys.getrecursionlimit() == limit


def test_the_state_machine_of_a_replica_gets_the_same_stack_and_context_every_time():
    class Observer(Journal):
        def apply(self, time_ms, commands):
            return [observe()]

    machine = GuardedMachine(Observer())
    first = machine.apply(1, [b""])
    with decimal.localcontext(prec=3):
        assert at_depth(100, lambda: machine.apply(1, [b""])) == first
