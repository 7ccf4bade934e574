"""A constant stays itself in calls, exceptions and snapshots, wherever the program has named it."""

import subprocess
import sys
from dataclasses import dataclass, field
from functools import partial
from textwrap import dedent
from unittest.mock import ANY, Mock

import msgspec
import pytest

from checked_raft import command
from checked_raft.testing import Simulation
from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from tests.support.processes import ROOT, free_port


@dataclass(frozen=True)
class Marker:
    """Its constants are equal, so only their names tell them apart."""


class Envelope(msgspec.Struct):
    """msgspec encodes what is inside."""

    marker: Marker


@dataclass
class Board:
    """It stores, returns and raises what it gets."""

    OWN = Marker()
    markers: list[Marker] = field(default_factory=list)

    @command
    def keep(self, markers: dict[str, list[Marker]]) -> Marker:
        self.markers = markers["new"]
        return self.markers[0]

    @command
    def open(self, envelope: Envelope) -> Envelope:
        return envelope

    @command
    def fail(self) -> None:
        raise KeyError(self.markers[0])


UNSET, lowercase, TABLE = Marker(), Marker(), {"cleared": Marker()}


def defined_after_the_start(monkeypatch):
    monkeypatch.setitem(globals(), "LATE", late := Marker())
    return late


@pytest.mark.slow
@pytest.mark.parametrize(
    "get",
    [
        pytest.param(lambda _: UNSET, id="a global"),
        pytest.param(lambda _: lowercase, id="in lower case"),
        pytest.param(lambda _: Board.OWN, id="of the class"),
        pytest.param(lambda _: TABLE["cleared"], id="in a table"),
        pytest.param(defined_after_the_start, id="late"),
    ],
)
def test_a_constant_stays_itself(get, monkeypatch):
    with Simulation(Board, 3) as cluster:
        cluster.call(Board.keep, {"new": [UNSET]})
        constant = get(monkeypatch)
        assert cluster.call(Board.open, Envelope(constant)).marker is constant
        assert cluster.call(Board.keep, {"new": [constant, Marker()]}) is constant
        for halt in cluster.crash, cluster.stop:  # the log is replayed, and then a snapshot read
            for member in 1, 2, 3:
                halt(member)
                cluster.start(member)
            first, other = cluster.read(lambda board: board.markers)
            assert first is constant
            assert all(other is not each for each in (constant, UNSET, lowercase))
            with pytest.raises(KeyError) as raised:
                cluster.call(Board.fail)
            assert raised.value.args[0] is constant


SHOP = """
    from dataclasses import dataclass, field
    from checked_raft import command

    @dataclass(frozen=True)
    class Marker: ...

    @dataclass
    class Shop:
        markers: list[Marker] = field(default_factory=list)

        @command
        def keep(self, markers: list[Marker]) -> list[bool]:
            from markers import CLEARED
            self.markers += markers
            return [each is CLEARED for each in self.markers]
"""
MAIN = """
    import os, sys
    from checked_raft import Blocking
    from shop import Marker, Shop

    with Blocking(Shop, member=1, members={1: sys.argv[2]}, data_dir="data") as shop:
        if sys.argv[1] == "start":
            sys.exit()
        if sys.argv[1] != "read":
            from markers import CLEARED
            shop.call(Shop.keep, [CLEARED, Marker()])
        print(shop.call(Shop.keep, []), flush=True)
        if sys.argv[1] == "crash":
            os._exit(0)
"""
MARKERS = """
    from shop import Marker, Shop  # this cycle is why the command imports it late
    CLEARED = Marker()
"""


def outputs_of(folder, markers, *actions) -> list[str]:
    for name, text in {"shop": SHOP, "main": MAIN, "markers": markers}.items():
        (folder / f"{name}.py").write_text(dedent(text))
    address = f"127.0.0.1:{free_port()}"
    run = partial(subprocess.check_output, cwd=folder, env={"PYTHONPATH": ROOT}, text=True)
    return [run([sys.executable, "main.py", action, address]) for action in actions]


@pytest.mark.slow
@pytest.mark.xdist_group("processes")
@pytest.mark.parametrize("end", ["stop", "crash"])
def test_a_start_imports_the_module_that_names_a_constant(end, tmp_path):
    assert outputs_of(tmp_path, MARKERS, end, "read") == 2 * ["[True, False]\n"]


@pytest.mark.slow
@pytest.mark.xdist_group("processes")
def test_a_start_imports_no_module_that_could_start_a_member(tmp_path):
    markers = f"{MARKERS}    from checked_raft import Blocking\n    print('imported')"
    assert outputs_of(tmp_path, markers, "stop", "start") == ["imported\n[True, False]\n", ""]


def test_a_caller_is_warned_once_while_a_member_needs_copies(monkeypatch):
    monkeypatch.setattr("impl.embedding.replicated.log", log := Mock())
    monkeypatch.setattr(ObjectMachine, "may_name_constants", lambda _: False)
    with Simulation(Board, 1) as cluster:
        for _ in range(2):
            assert cluster.call(Board.keep, {"new": [UNSET]}) is not UNSET
    log.warning.assert_called_once_with(ANY, "Board.keep")
