"""The meaning of fairness and of the temporal operators, and what a liveness result says."""

import json
from dataclasses import replace

import pytest

from examples.allocator import Allocator
from model_check import (
    AllFacts,
    AllMessages,
    AllStates,
    AnyState,
    Channel,
    Eventually,
    Goal,
    Model,
    ModelError,
    Outcome,
    Property,
    StepGroup,
    check,
    naive,
)
from tests.checker.models.counters import Counter
from tests.checker.models.liveness import Busy, Lock, Worker, every
from tests.support.checker.imports import MODELS, main, simulate


def with_goal(model, goal):
    """Return the model with this goal alone."""
    model.goals = lambda: [goal]
    return model


def changed(model, **fields):
    """Return the model with other fields in its liveness property."""
    return with_goal(model, replace(model.goals()[0], **fields))


@pytest.fixture
def run(capsys):
    def run(name, *flags):
        code = main(["--model", f"{MODELS}/liveness.py:{name}", "--workers", "1", *flags])
        return code, capsys.readouterr().out

    return run


@pytest.mark.parametrize(
    ("name", "flags", "code"),
    [
        ("Crashed", [], 14),
        ("Down", [], 14),
        ("Up", [], 0),
        ("Full", [], 14),
        ("Full", ["--set", "capacity=2"], 14),  # a header may still be on the channel
        ("Busy", [], 14),
        ("Busy", ["--set", "loses=false"], 14),
        ("Worker", [], 14),
        ("Lock", [], 14),
    ],
)
def test_fairness_does_not_force_a_disabled_step(run, name, flags, code):
    assert run(name, *flags)[0] == code


def test_a_violation_is_a_lasso_with_its_assumptions_and_a_remedy(run, tmp_path):
    _, output = run("Lock", "--json", str(tmp_path / "result.json"))
    assumption = "weak fairness per thread: thread 0, thread 1"
    assert f"enters assumes:\n  {assumption}\n" in output
    assert "must eventually be reached:\n     the following steps repeat forever:" in output
    assert "it holds if you also assume strong fairness per thread: thread 0\n" in output
    assert output.splitlines()[-1].startswith("liveness violation: enters")
    assert "properties hold" not in output
    result = json.loads((tmp_path / "result.json").read_text())
    assert (result["result"], result["dead_end"]["loop"]) == ("dead end", 2)
    assert result["goals"]["enters"]["assumptions"] == [assumption]


def test_a_property_that_holds_prints_its_assumptions_too(run):
    _, output = run("Up")
    assert "weak fairness per action: ask\n" in output
    assert "lossy channel is delivered or rejected\n" in output


def test_a_lasso_names_the_messages_that_are_never_delivered(run):
    assert "never delivered: body to P1\n" in run("Full")[1]


def test_the_suggested_fairness_assumption_makes_the_property_hold():
    busy = Busy()
    busy.loses = False
    assert "also assume strong fairness per action: deliver job" in str(check(busy).trace)
    assert check(changed(busy, strongly_fair=StepGroup(messages=every, per="action"))).holds
    assert "also assume weak fairness per action: thread 0" in str(check(Worker()).trace)
    assert check(changed(Worker(), fair=StepGroup(per="action"))).holds
    assert check(changed(Lock(), strongly_fair=every)).holds
    assert not check(changed(Worker(), strongly_fair=every)).holds


def test_the_published_allocator_needs_strong_fairness():
    strong, weak = check(Allocator()), check(Allocator(strong=False))
    assert (strong.holds, strong.states, weak.exit_code) == (True, 400, 14)


class Wanders(Counter):
    """A counter that moves freely between 0, 1 and 2, and can exit to 3 from ``exits``."""

    def __init__(self, *exits):
        self.exits = exits

    def actions(self, process, x):
        return [y for y in (0, 1, 2) if y != x != 3] + [3] * (x in self.exits)

    def act(self, process, x, action):
        return Outcome(state=action)


@pytest.mark.parametrize(("exits", "holds"), [((0,), False), ((2,), False), ((0, 1), True)])
def test_a_run_may_avoid_the_states_in_which_a_strongly_fair_action_is_enabled(exits, holds):
    goal = Eventually(
        name="leaves", reached=lambda s: s[0] == 3, fair=StepGroup(), strongly_fair=lambda y: y == 3
    )
    assert check(with_goal(Wanders(*exits), goal)).holds == holds


class Stutters(Counter):
    """A counter whose step either increments it or stutters."""

    def act(self, process, x, action):
        return [Outcome(state=x), Outcome(state=x + 1)]


def test_a_stuttering_outcome_does_not_count_as_taking_a_fair_action():
    goal = Eventually(name="three", reached=lambda s: s[0] == 3, fair=every)
    assert check(with_goal(Stutters(), goal)).holds


@pytest.mark.parametrize(
    ("fields", "holds_for"),
    [
        ({"once": True}, [0, 1, 2, 3]),
        ({}, [3]),
        ({"for_good": True}, [3]),
        ({"asked": lambda s: s[0] == 1}, [1, 2, 3]),
        ({"asked": lambda s: s[0] == 1, "for_good": True}, [3]),
    ],
)
def test_each_temporal_operator_holds_for_the_expected_counter_values(fields, holds_for):
    def holds(x):
        goal = Eventually(name="p", reached=lambda s: s[0] == x, fair=every, **fields)
        return check(with_goal(Counter(), goal)).holds

    assert [*filter(holds, range(5))] == holds_for


@pytest.mark.parametrize("kind", [Goal, Eventually])
@pytest.mark.parametrize("asked", [lambda s: 3 - s[0], frozenset, lambda s: s.count])
def test_a_goal_that_mixes_booleans_and_progress_values_is_rejected(kind, asked):
    with pytest.raises(ModelError, match="must both return True or False, or both progress"):
        check(with_goal(Counter(), kind(name="p", asked=asked, reached=lambda s: s[0] == 3)))


def test_a_goal_whose_premise_is_never_true_is_not_reported_as_holding():
    goal = Goal(name="nine", asked=lambda s: s[0] == 7, reached=lambda s: s[0] == 9)
    found = check(with_goal(Counter(), goal))
    assert (found.idle, found.holds, bool(found.warning)) == (("nine",), False, True)


@pytest.mark.parametrize(
    "make",
    [
        lambda: Eventually(name="p", reached=every, fair=True),
        lambda: Eventually(name="p", reached=every, strongly_fair=["send"]),
        lambda: Eventually(name="p", reached=every, over=(AnyState(),)),
        lambda: StepGroup(per="server"),
        lambda: StepGroup(actions="send"),
        lambda: StepGroup(processes=0),
    ],
)
def test_malformed_fairness_is_refused(make):
    with pytest.raises(ModelError):
        make()


# --- Messages and facts ---------------------------------------------------------------------------


class Relay(Model):
    """A token is in flight at the start, and is passed on twice."""

    processes = (0, 1)

    def __init__(self, messages=((0, 1, 2),), **channel):
        self.messages, self.link = messages, Channel(repeats=False, **channel)

    def channel(self, source, target):
        return self.link

    def initial_states(self):
        return [(0, 0)]

    def initial_messages(self, states):
        return self.messages

    def deliver(self, process, state, source, hops):
        return Outcome(state=state + 1, sends=((source, hops - 1),) * bool(hops), facts=(hops,))


@pytest.mark.parametrize(("loses", "is_silent", "is_recorded"), [(False, 1, 1), (True, 1, 0)])
def test_a_liveness_property_can_read_messages_and_facts(loses, is_silent, is_recorded):
    def result(over, reached):
        goal = Eventually(name="p", over=(AllStates(), over), reached=reached, for_good=True)
        return check(with_goal(Relay(loses=loses), goal))

    assert result(AllMessages(), lambda _, messages: not messages).holds == is_silent
    recorded = result(AllFacts(int), lambda _, facts: 0 in facts)
    assert recorded.holds == is_recorded
    assert is_recorded or "AllFacts = []" in str(recorded.trace)


def test_search_simulation_and_reference_checker_deliver_initial_messages():
    model = Relay()
    model.properties = lambda: [Property(name="p", over=(AnyState(),), predicate=lambda n: n < 2)]
    found = check(model)
    assert found.trace.length == simulate(model, runs=9, depth=9, seed=1).trace.length == 3
    assert "initially in flight from P0 to P1: 2" in str(found.trace)
    assert "<svg" in found.trace._repr_svg_()
    assert naive.explore(model)[1].name == "p"


@pytest.mark.parametrize(
    "messages", [[(0, 0, 1)], [(0, 2, 1)], [(1, 2)], [(0, 1, [])], [(0, 1, 1)] * 2]
)
def test_malformed_initial_messages_are_refused(messages):
    with pytest.raises(ModelError):
        check(Relay(messages, capacity=1))


# --- State constraints ----------------------------------------------------------------------------


class Unbounded(Counter):
    """An unbounded counter with an optional ``reset``, and a state constraint of at most 3."""

    def __init__(self, *actions):
        self.offered = actions

    def actions(self, process, x):
        return self.offered

    def act(self, process, x, action):
        return Outcome(state=0 if action == "reset" else x + 1)

    def state_constraint(self, states, messages):
        return states[0] <= 3

    def may_end(self, states):
        return False


def test_a_state_constraint_bounds_the_search_without_causing_a_deadlock():
    model = Unbounded("grow")
    model.properties = lambda: [Property(name="p", over=(AnyState(),), predicate=lambda x: x < 5)]
    found = check(model)
    assert (found.holds, found.states, found.outside) == (True, 4, 1)
    assert "within the state constraint" in str(found)


@pytest.mark.parametrize("kind", [Goal, Eventually])
def test_a_goal_is_inconclusive_if_the_constraint_cuts_off_every_run(kind):
    fairness = {"fair": every} if kind is Eventually else {}
    goal = kind(name="p", asked=every, reached=lambda s: s[0] < 0, **fairness)
    found = check(with_goal(Unbounded("grow"), goal))
    assert (found.result, found.exit_code, found.holds) == ("inconclusive", 3, False)
    assert "within the state constraint" in str(found)


def test_liveness_holds_within_a_constraint_if_every_state_has_a_fair_run():
    goal = Eventually(name="p", reached=lambda s: s[0] == 0, fair=every)
    assert check(with_goal(Unbounded("grow", "reset"), goal)).holds


@pytest.mark.parametrize("method", ["initial_messages", "state_constraint"])
@pytest.mark.parametrize("body", [lambda: 1 // 0, lambda: 7])
def test_a_faulty_constraint_or_initial_message_is_a_model_error(method, body):
    faulty = type("Faulty", (Relay,), {method: lambda *_: body()})
    with pytest.raises(ModelError):
        check(faulty())
