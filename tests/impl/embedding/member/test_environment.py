"""A member's process does not decide the outcome of a command, and the member leaves it alone."""

import decimal
import gc
import logging
import os
import random
import signal
import sys
import threading
import warnings
from contextlib import ExitStack
from contextvars import ContextVar
from dataclasses import dataclass, field
from decimal import Decimal
from resource import RLIMIT_NOFILE, getrlimit

import pytest

from checked_raft import Blocking, command
from checked_raft.testing import Simulation
from impl.embedding.member import base_state_machine
from impl.embedding.member.guarded_machine import GuardedMachine
from tests.promises.embedded_application import Journal
from tests.support.processes import free_port

USER = ContextVar("USER", default="nobody")


def free_frames():
    try:
        return 1 + free_frames()
    except RecursionError:
        return 0


def observe():
    return f"{Decimal(1) / 3} {USER.get()}"


def process_state():
    """Return the settings that all threads of a process share."""
    return {
        "limits": (sys.getrecursionlimit(), threading.stack_size(), getrlimit(RLIMIT_NOFILE)),
        "interpreter": (sys.getswitchinterval(), gc.isenabled(), gc.get_threshold(), [*sys.path]),
        "hooks": (sys.excepthook, threading.excepthook, [*warnings.filters]),
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "logging": (logging.root.level, [*logging.root.handlers]),
        "system": (os.getcwd(), {**os.environ}),
        "numbers": (random.getstate(), repr(decimal.DefaultContext)),
    }


@dataclass
class Probe:
    """Stores what a command sees of its process."""

    seen: list[str] = field(default_factory=list)

    @command
    def look(self) -> None:
        self.seen.append(observe())

    @command
    def measure_stack(self) -> None:
        self.seen.append(str(free_frames()))


def seen_by_all(cluster):
    cluster.wait(2)
    copies = [cluster.run(m, lambda own: own.read(lambda s: s.seen)) for m in cluster.available]
    assert all(each == copies[0] for each in copies)
    return copies[0]


def test_the_callers_context_does_not_reach_a_command():
    async def look_with_settings(own):
        USER.set("caller")
        with decimal.localcontext(prec=3):
            await own.call(Probe.look)

    with Simulation(Probe, strict=False, snapshot_entries=1000) as cluster:
        for member in 1, 2, 3:
            cluster.run(member, look_with_settings)
        cluster.crash(2)
        cluster.start(2)
        assert seen_by_all(cluster) == 3 * [observe()]


@pytest.mark.slow
def test_new_settings_of_one_member_apply_to_later_calls_on_all_members(monkeypatch):
    with Simulation(Probe, strict=False, snapshot_entries=1000) as cluster:
        cluster.call(Probe.look)
        cluster.stop(3)
        with monkeypatch.context() as program:  # the simulated members share this process
            program.setattr(decimal, "getcontext", lambda: decimal.Context(prec=5))
            cluster.start(3)
        cluster.wait(3)
        cluster.call(Probe.look)
        assert seen_by_all(cluster) == [observe(), "0.33333 nobody"]


def test_the_state_machine_of_a_replica_gets_the_same_context_every_time():
    class Observer(Journal):
        def apply(self, time_ms, commands):
            return [observe()]

    machine = GuardedMachine(Observer())
    first = machine.apply(1, [b""])
    with decimal.localcontext(prec=3):
        assert machine.apply(1, [b""]) == first


@pytest.mark.slow
@pytest.mark.xdist_group("processes")
def test_members_give_each_command_the_same_stack_and_change_no_setting(tmp_path, monkeypatch):
    before, limits = process_state(), []
    monkeypatch.setattr(sys, "setrecursionlimit", limits.append)
    place = {"members": {n: f"127.0.0.1:{free_port()}" for n in (1, 2, 3)}, "data_dir": tmp_path}
    with ExitStack() as stack:
        members = [stack.enter_context(Blocking(Probe, member=[n], **place)) for n in (1, 2, 3)]
        for member in 10 * members:
            member.call(Probe.measure_stack)
        members[0].compact()
        depths = {depth for member in members for depth in member.read(lambda probe: probe.seen)}
        assert (process_state(), limits) == (before, [])
    assert len(depths) == 1


def endless():
    return endless()


@dataclass
class Walker:
    """Has a command that runs out of stack."""

    steps: int = 0

    @command
    def walk(self) -> None:
        endless()


def test_a_command_that_runs_out_of_stack_is_logged_also_when_it_is_replayed(monkeypatch):
    logged = []
    monkeypatch.setattr(base_state_machine.log, "error", lambda text, *a: logged.append(text % a))
    with Simulation(Walker, 1, strict=False, snapshot_entries=1000) as cluster:
        with pytest.raises(RecursionError):
            cluster.call(Walker.walk)
        assert "Walker.walk has reached the recursion limit" in logged.pop()
        logged.clear()
        cluster.crash(1)
        cluster.start(1)
        cluster.wait(2)
        assert "has reached the recursion limit" in logged.pop()


def test_a_replica_that_runs_out_of_stack_is_logged(caplog):
    class Endless(Journal):
        def apply(self, time_ms, commands):
            return endless()

    GuardedMachine(Endless()).apply(1, [b""])
    assert "Endless.apply has reached the recursion limit" in caplog.text
