"""An error in a model gives one line with the method and its location, not a crash."""

import time
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

import pytest

from model_check import (
    AnyFact,
    AnyState,
    Goal,
    Limits,
    Model,
    ModelError,
    Outcome,
    Property,
    Threads,
    check,
)
from model_check.core.errors import CheckerFault
from model_check.diagrams.page import page_of
from model_check.model.guard import METHODS
from model_check.reporting.trace import as_json
from model_check.runs.stepper import Stepper
from tests.support.checker.imports import simulate


class TwoCounters(Model):
    """Two counters that go up or down; the invariant fails when one reaches 3."""

    processes = (0, 1)

    def initial_states(self):
        return [(0, 0)]

    def actions(self, process, state):
        return ["up", "down"] if 0 <= state < 4 else []

    def act(self, process, state, action):
        return Outcome(state=state + (1 if action == "up" else -1), facts=(state,))

    def properties(self):
        return [Property(name="low", over=(AnyState(),), predicate=lambda state: state < 3)]


def changed(**members):
    return type("Changed", (TwoCounters,), members)()


def report(model):
    """Simulate and check a model, and return its trace in every format, with the coverage."""
    simulate(model, runs=2, depth=9, seed=1)
    found = check(model)
    return f"{found.trace}{page_of(found.trace)}{as_json(found.trace)}{found.coverage}"


HELPERS = ("weight", "changes", "parts", "show", "label", "look", "name_of", "is_crash", "kinds")


@pytest.mark.parametrize("name", [*HELPERS, "kind_of_action", "actions", "properties"])
def test_a_helper_that_shadows_a_model_method_is_reported_with_its_line(name):
    for helper in (lambda self: 1, lambda self, a, b, c, d: 1):
        with pytest.raises(ModelError, match=rf"{name}\(.*test_model_errors.py, line \d+\)"):
            report(changed(**{name: helper}))


@pytest.mark.parametrize("name", HELPERS)
@pytest.mark.parametrize("returned", [None, 7, "text", [[1]], object(), -(10**5000)], ids=type)
def test_a_return_value_of_the_wrong_type_is_tolerated_or_a_model_error(name, returned):
    try:
        assert report(changed(**{name: lambda *_: returned}))
    except ModelError as error:
        assert f"{name}() of the model must return" in str(error)  # noqa: PT017


def test_a_helper_may_shadow_a_model_method_that_the_checker_does_not_call():
    class Loaded(TwoCounters):
        def weight(self, load, more):
            return [load, more]

        def actions(self, process, state):
            return self.weight("up", "down") if 0 <= state < 2 else []

    assert check(Loaded()).exit_code == 0


def test_every_method_of_the_interface_is_guarded():
    methods = {n for n in dir(Threads) if callable(getattr(Threads, n)) and n[0] != "_"}
    assert methods - {"sampled_under_symmetry"} == METHODS.keys()


@dataclass(frozen=True, slots=True)
class WithSlots(TwoCounters):
    """A frozen model, whose attribute is not in its dictionary."""

    processes: tuple = (0, 1)


class Delegating(TwoCounters):
    """A wrapper, which ``copy`` cannot copy."""

    def __init__(self):
        self.inner = TwoCounters()

    def __getattr__(self, name):
        return getattr(self.inner, name)


@pytest.mark.parametrize("kind", [TwoCounters, WithSlots, Delegating])
def test_a_check_leaves_the_model_as_it_is_and_returns_it(kind):
    model = kind()
    before = dict(vars(model))
    found = check(model)
    assert (found.result, found.model is model, vars(model)) == ("violated", True, before)


def test_a_program_may_call_the_model_of_a_trace_with_keywords():
    model = check(changed(name_of=lambda self, name: f"P{name}")).trace.model
    assert model.actions(0, state=0) == ["up", "down"]
    assert model.name_of(name=1) == "P1"


def test_an_exception_in_a_generator_names_the_method():
    def actions(self, process, state):
        yield 1 + "up"

    with pytest.raises(ModelError, match=r"actions\(\) of the model raised TypeError"):
        check(changed(actions=actions))


def test_a_huge_integer_is_printed_in_hexadecimal():
    huge = changed(act=lambda self, process, state, action: Outcome(state=10**5000))
    assert f"state: 0 -> {10**5000:#x}" in report(huge)


@pytest.mark.parametrize("period", [2, 3])
@pytest.mark.parametrize(
    "over", [(AnyState(),), (AnyFact(int),), (AnyFact(int), AnyState())], ids=len
)
def test_an_impure_predicate_is_reported_with_its_line(over, period):
    calls = count(1)

    def impure(*values):
        return next(calls) % period != 0

    prop = Property(name="impure", over=over, predicate=impure)
    with pytest.raises(ModelError, match=r"for the same values.*test_model_errors.py, line \d+"):
        check(changed(properties=lambda self: [prop]))


def test_the_time_limit_applies_while_goals_are_checked():
    def view(state):
        time.sleep(0.05)
        return state

    goal = Goal(name="any", asked=lambda _: 1, reached=lambda _: 1, view=view)
    wide = changed(
        actions=lambda self, process, state: [*range(60)] if state == 0 else [],
        act=lambda self, process, state, action: Outcome(state=-action),
        goals=lambda self: [goal],
    )
    found = check(wide, limits=Limits(seconds=0.5))
    assert (found.result, found.seconds < 3) == ("stopped", True)
    assert "0.5 seconds" in found.reason


class WaitsForCrash(TwoCounters):
    """A process waits for the other one, which may crash but need not."""

    def actions(self, process, state):
        return ["crash"] if state == 0 else []

    def properties(self):
        return []

    def may_end(self, states):
        return -1 in states


def test_an_optional_crash_does_not_hide_a_deadlock():
    optional = type(
        "OptionalCrash", (WaitsForCrash,), {"need_not_happen": lambda self, action: True}
    )()
    found = check(optional)
    assert (found.exit_code, found.trace.steps) == (12, ())
    assert simulate(optional, runs=1, depth=1, seed=1).trace.steps == ()
    assert Stepper(optional).violations.keys() == {"no_deadlock"}
    assert check(WaitsForCrash()).exit_code == 0
    assert not Stepper(WaitsForCrash()).violations


def test_result_holds_is_false_for_a_vacuous_model():
    low = changed(properties=lambda self: [prop])
    prop = Property(name="low", over=(AnyState(),), predicate=lambda state: state < 9)
    assert check(low).holds
    stuck = changed(properties=lambda self: [prop], actions=lambda *_: [])
    silent = Property(name="silent", over=(AnyState(),), predicate=lambda _: None)
    vacuous = changed(properties=lambda self: [prop, silent])
    for model in (stuck, vacuous):
        assert (check(model).exit_code, check(model).holds) == (3, False)
    assert "never applied: silent" in repr(check(vacuous))


class Flaky(TwoCounters):
    """One call of ``act`` records a fact that no other call does."""

    def __init__(self, glitch):
        self.glitch, self.calls = glitch, count()

    def actions(self, process, state):
        return ["up"] * (process == 0 and state < 3)

    def act(self, process, state, action):
        return Outcome(state=state + 1, facts=("glitch",) * (next(self.calls) == self.glitch))

    def properties(self):
        return [Property(name="low", over=(AnyState(),), predicate=lambda state: state < 3)]

    def may_end(self, states):
        return True


def test_a_counterexample_contains_only_reproducible_steps():
    steady = Flaky(glitch=None)
    expected = check(steady).trace.steps
    for glitch in range(next(steady.calls)):
        with suppress(ModelError, CheckerFault):
            assert check(Flaky(glitch)).trace.steps == expected
