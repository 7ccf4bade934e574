"""A property is reported to hold only after an exhaustive search that found no violation."""

import pytest

from model_check import AnyFact, AnyState, AnyStep, Goal, Model, Outcome, Property, Witness, check
from model_check.core.errors import CheckerFault
from model_check.core.search import Search
from model_check.core.state_space import StateSpace
from model_check.diagnostics.watchdog import watchdog
from model_check.liveness.kernel import lib
from model_check.reporting.limits import LimitReached
from tests.support.checker.notes import notes


class Stairs(Model):
    """One process that counts from 0 to 3."""

    processes = (0,)

    def initial_states(self):
        return [(0,)]

    def actions(self, process, state):
        return ["up"] if state < 3 else []

    def act(self, process, state, action):
        return Outcome(state=state + 1)

    def deliver(self, process, state, source, message):
        raise NotImplementedError

    def properties(self):
        return [Property(name="low", over=(AnyState(),), predicate=lambda state: state <= 3)]


class UnreducedStairs(Stairs):
    """``Stairs`` with ``may_end`` overridden, which selects the unreduced search."""

    def may_end(self, states):
        return states == (3,)


@pytest.mark.parametrize("error", [MemoryError(), KeyboardInterrupt(), LimitReached()], ids=repr)
@pytest.mark.parametrize(
    ("model", "where"),
    [
        (Stairs(), "soundness.side_conditions.MessageCheck"),
        (Stairs(), "attempts.reduced.GoalChecker.check"),
        (UnreducedStairs(), "unreduced.search.deadlock_in"),
    ],
    ids=["exploring", "checking goals", "unreduced"],
)
def test_a_stopped_search_is_not_reported_as_exhausted(model, where, error, monkeypatch):
    def end(*_):
        raise error

    assert check(model).result == "exhausted"
    monkeypatch.setattr(f"model_check.{where}", end)
    is_stopped = not isinstance(error, KeyboardInterrupt)
    assert check(model).result == ("stopped" if is_stopped else "interrupted")


def test_a_stopped_goal_search_is_not_reported_as_a_dead_end(monkeypatch):
    class Endless(Stairs):
        """``Stairs`` with a goal that is never reached."""

        def goals(self):
            return [Goal(name="elsewhere", asked=lambda _: 1, reached=lambda _: None)]

    assert check(Endless()).result == "dead end"
    call = StateSpace.call

    def stop_in_goal_search(space, function, *arguments):
        if function == lib.search_from_each:
            raise LimitReached
        return call(space, function, *arguments)

    monkeypatch.setattr(StateSpace, "call", stop_in_goal_search)
    assert check(Endless()).result == "stopped"


@pytest.mark.parametrize("kind", [Stairs, UnreducedStairs])
def test_the_violation_with_the_shortest_trace_is_reported(kind):
    class Broken(kind):
        """In state 2, one action raises an exception and another violates an action property."""

        def actions(self, process, state):
            return ["up"] if state < 2 else ["up", "look"]

        def act(self, process, state, action):
            if action == "look":
                return Outcome(state=state, step=("broken",))
            return Outcome(state=state + 1) if state < 2 else 1 / 0

        def properties(self):
            return [Property(name="whole", over=(AnyStep(),), predicate=lambda _: False)]

    found = check(Broken())
    assert (found.trace.violation.property.name, found.trace.length) == ("whole", 2)


@pytest.mark.parametrize("kind", [Stairs, UnreducedStairs])
def test_the_shortest_trace_is_reported_even_if_it_is_found_last(kind):
    class Detour(kind):
        """A process reaches state 2 directly or through 1; steps from 1 or 2 record a fact."""

        def actions(self, process, state):
            return [1, 2] if state == 0 else [2]

        def act(self, process, state, action):
            return Outcome(state=action, facts=("there",) if state else ())

        def properties(self):
            return [Property(name="nowhere", over=(AnyFact(str),), predicate=lambda _: False)]

    assert check(Detour()).trace.length == 1


@pytest.mark.parametrize("kind", [Stairs, UnreducedStairs])
def test_an_exception_in_a_later_step_is_reported_as_a_violation(kind):
    class Broken(kind):
        """The third step raises an exception."""

        def act(self, process, state, action):
            return Outcome(state=state + 1) if state < 2 else 1 / 0

    assert str(check(Broken())).startswith("violated: No step fails")


@pytest.mark.parametrize("kind", [Stairs, UnreducedStairs])
@pytest.mark.parametrize("over", [AnyState(), AnyStep(), AnyFact(int)], ids=str)
def test_an_unreached_witness_is_reported_as_missing(over, kind):
    class Recorded(kind):
        """Each step exposes its starting state to action properties and records it as a fact."""

        def act(self, process, state, action):
            return Outcome(state=state + 1, facts=(state,), step=(state,))

        def witnesses(self):
            seen = (("second", lambda value: value == 1), ("tenth", lambda value: value == 9))
            return [
                Witness(name=name, over=(over,), predicate=predicate) for name, predicate in seen
            ]

    assert check(Recorded()).missing_witnesses == ("tenth",)


def test_a_vacuous_property_prevents_a_pass():
    class WithVacuousProperty(Stairs):
        """``Stairs`` with an extra property that never applies."""

        def properties(self):
            silent = Property(name="silent", over=(AnyState(),), predicate=lambda _: None)
            return [*super().properties(), silent]

    assert check(Stairs()).holds
    found = check(WithVacuousProperty())
    assert (found.idle, found.holds) == (("silent",), False)


def test_a_violation_whose_trace_cannot_be_rebuilt_raises_a_checker_fault(monkeypatch):
    class Broken(Stairs):
        def act(self, process, state, action):
            return 1 / 0

    assert check(Broken()).result == "violated"
    monkeypatch.setattr(Search, "_locate_steps", lambda _: [])
    with pytest.raises(CheckerFault, match="no state enables that step"):
        check(Broken())
    with pytest.raises(CheckerFault):  # a caller's frame does not make it an error of the model
        watchdog()(lambda: check(Broken()))()


def test_every_state_of_a_search_in_many_chunks_is_checked():
    seen = notes(set)

    class Tower(Stairs):
        def actions(self, process, state):
            return ["up"] if state < 500 else []

        def properties(self):
            return [Property(name="seen", over=(AnyState(),), predicate=seen.add)]

    assert check(Tower()).result == "exhausted"
    assert seen == set(range(501))
