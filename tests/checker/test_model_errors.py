"""An error in a model gives one line with the method and its location, not a crash."""

from __future__ import annotations

import time
from contextlib import suppress
from itertools import count

import pytest

from model_check import AnyFact, AnyState, Goal, Limits, Model, ModelError, Outcome, Property, check
from model_check.core.errors import CheckerFault
from model_check.diagrams.page import page_of
from model_check.reporting.trace import as_json
from model_check.runs.stepper import Path
from tests.support.checker import simulate


class Stairs(Model):
    """Two who climb, until one is too high."""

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
    return type("Changed", (Stairs,), members)()


def report(model):
    """Everything that can be said of a model."""
    simulate(model, runs=2, depth=9, seed=1)
    found = check(model)
    return f"{found.trace}{page_of(found.trace)}{as_json(found.trace)}{found.coverage}"


HELPERS = ("weight", "changes", "parts", "show", "label", "look", "name_of", "is_crash", "kinds")


@pytest.mark.parametrize("name", [*HELPERS, "kind_of_action", "actions", "properties"])
def test_a_helper_with_the_name_of_a_method_is_named(name):
    for helper in (lambda self: 1, lambda self, a, b, c, d: 1):
        with pytest.raises(ModelError, match=rf"{name}\(.*test_model_errors.py, line \d+\)"):
            report(changed(**{name: helper}))


@pytest.mark.parametrize("name", HELPERS)
@pytest.mark.parametrize("answer", [None, 7, "text", [[1]], object(), -(10**5000)], ids=type)
def test_a_return_value_of_the_wrong_type_is_named_or_shown(name, answer):
    try:
        assert report(changed(**{name: lambda *_: answer}))
    except ModelError as error:
        assert f"{name}() of the model must return" in str(error)  # noqa: PT017


def test_a_helper_is_the_users_own_as_long_as_the_checker_does_not_call_it():
    class Loaded(Stairs):
        def weight(self, load, more):
            return [load, more]

        def actions(self, process, state):
            return self.weight("up", "down") if 0 <= state < 2 else []

    assert check(Loaded()).exit_code == 0


def test_an_integer_may_have_any_length():
    huge = changed(act=lambda self, process, state, action: Outcome(state=10**5000))
    assert f"state: 0 -> {10**5000:#x}" in report(huge)


@pytest.mark.parametrize("every", [2, 3])
@pytest.mark.parametrize(
    "over", [(AnyState(),), (AnyFact(int),), (AnyFact(int), AnyState())], ids=len
)
def test_a_predicate_that_is_no_function_is_named(over, every):
    calls = count(1)

    def moody(*values):
        return next(calls) % every != 0

    prop = Property(name="moody", over=over, predicate=moody)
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


class Fragile(Stairs):
    """A process waits for the other one, which may crash but need not."""

    def actions(self, process, state):
        return ["crash"] if state == 0 else []

    def properties(self):
        return []

    def may_end(self, states):
        return -1 in states


def test_a_crash_that_need_not_happen_hides_no_deadlock():
    fragile = type("Honest", (Fragile,), {"need_not_happen": lambda self, action: True})()
    found = check(fragile)
    assert (found.exit_code, found.trace.steps) == (12, ())
    assert simulate(fragile, runs=1, depth=1, seed=1).trace.steps == ()
    assert Path(fragile).violations.keys() == {"no_deadlock"}
    assert check(Fragile()).exit_code == 0
    assert not Path(Fragile()).violations


def test_the_recommended_test_fails_for_a_vacuous_model():
    low = changed(properties=lambda self: [prop])
    prop = Property(name="low", over=(AnyState(),), predicate=lambda state: state < 9)
    assert check(low).holds
    stuck = changed(properties=lambda self: [prop], actions=lambda *_: [])
    silent = Property(name="silent", over=(AnyState(),), predicate=lambda _: None)
    vacuous = changed(properties=lambda self: [prop, silent])
    for model in (stuck, vacuous):
        assert (check(model).exit_code, check(model).holds) == (0, False)
    assert "never applied: silent" in repr(check(vacuous))


class Flaky(Stairs):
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


def test_a_counterexample_has_only_steps_that_the_model_repeats():
    steady = Flaky(glitch=None)
    expected = check(steady).trace.steps
    for glitch in range(next(steady.calls)):
        with suppress(ModelError, CheckerFault):
            assert check(Flaky(glitch)).trace.steps == expected
