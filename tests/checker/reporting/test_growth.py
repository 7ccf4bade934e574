"""A long search names the counter or the collection that keeps it from ending."""

from dataclasses import dataclass, replace

import pytest

from model_check import Limits, Model, Outcome, Reductions, check
from model_check.cli.command_line import main
from model_check.reporting import growth
from model_check.reporting.growth import Growth
from model_check.reporting.limits import LimitReached
from tests.mutants import Patch
from tests.support.checker.edited_rules import run_variant
from tests.support.checker.imports import UNREDUCED


@dataclass(frozen=True)
class Inner:
    """A record within a collection."""

    rounds: int = 0


@dataclass(frozen=True)
class State:
    """It has a field of each kind that can grow, and two that do not."""

    count: int = 1000
    ratio: float = 0.0
    history: tuple[bool, ...] = ()
    seen: frozenset[int] = frozenset()
    text: bytes = b""
    inner: tuple[Inner, ...] = (Inner(),)
    phase: int = 0
    size_limit: int = 1 << 20


GROWS = {
    "State.count": lambda s, _: replace(s, count=s.count + 1),
    "State.ratio": lambda s, _: replace(s, ratio=s.ratio - 0.5),
    "the length of State.history": lambda s, bit: replace(s, history=(*s.history, bit)),
    "the length of State.seen": lambda s, _: replace(s, seen=s.seen | {-len(s.seen)}),
    "State.text": lambda s, _: replace(s, text=s.text + b"x"),
    "Inner.rounds": lambda s, _: replace(s, inner=(Inner(s.inner[0].rounds + 1),)),
}


class Growing(Model):
    """One process, whose every step lets a field grow."""

    processes = (0,)

    def __init__(self, grow=GROWS["State.count"]):
        self.grow = grow

    def initial_states(self):
        return [(State(),)]

    def actions(self, process, state):
        return [False, True]

    def act(self, process, state, action):
        return Outcome(state=replace(self.grow(state, action), phase=int(action)))

    def properties(self):
        return []


@dataclass(frozen=True)
class Ping:
    """A message that counts how often it was returned."""

    hops: int


class Echo(Growing):
    """No state changes, so a search with saturation stays in its first."""

    processes = (0, 1)

    def initial_states(self):
        return [(0, 0)]

    def act(self, process, state, action):
        return Outcome(state=state, sends=((1 - process, Ping(0)),))

    def deliver(self, process, state, source, message):
        return Outcome(state=state, sends=((source, Ping(message.hops + 1)),))


@pytest.fixture(autouse=True)
def _look_soon(monkeypatch):
    monkeypatch.setattr(growth, "FIRST_LOOK_S", 0.01)


def named_in(model, **options):
    named = []

    def report(progress):
        named.extend(progress.growing)
        if named:
            raise LimitReached("it is named")

    check(model, limits=Limits(seconds=60), report=report, **options)
    return named


@pytest.mark.parametrize("reductions", [Reductions(), UNREDUCED], ids=str)
@pytest.mark.parametrize("name", GROWS)
def test_the_field_that_grows_is_named(name, reductions):
    named = named_in(Growing(GROWS[name]), reductions=reductions)
    assert name in named
    assert {*named} <= {name, "an item of State.seen"}


def test_a_growing_message_is_named_within_a_saturation():
    assert named_in(Echo()) == ["Ping.hops"]


def test_a_counter_that_has_reached_its_limit_is_not_named():
    values, watch = [State(count=n % 100, phase=n % 5) for n in range(1000)], growth.Growth()
    assert watch.look(values[:200], 1) == watch.look(values, 2) == []


def test_the_command_warns_once_even_if_it_is_quiet(capsys):
    assert main(["--model", f"{__file__}:Growing", "--max-seconds", "1", "--quiet"]) == 3
    assert capsys.readouterr().err.count("State.count keeps growing") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("declared", "grown", "name"),
    [
        ("int = 0", "server.sent + 1", "Server.sent"),
        (
            "tuple[Term, ...] = ()",
            "(*server.sent, server.current_term)",
            "the length of Server.sent",
        ),
    ],
)
def test_a_variant_that_grows_is_inconclusive(declared, grown, name, tmp_path):
    line = "            return server, heartbeats(server) + checked\n"
    edits = [
        Patch("spec/state.py", "    role: Role\n", f"    role: Role\n    sent: {declared}\n"),
        Patch("spec/raft.py", line, f"            server = replace(server, sent={grown})\n{line}"),
    ]
    soon = "from model_check.reporting import growth; growth.FIRST_LOOK_S = 0.5"
    done, result = run_variant(tmp_path, edits, soon)
    assert (done.returncode, result["growing"], result["unexamined"]) == (3, [name], [])
    assert done.stdout.splitlines()[-1] == f"inconclusive: {name} keeps growing"


def test_a_class_inside_a_state_is_not_looked_into():
    assert Growth().look([(type, object, Growth)], seconds=60) == []
