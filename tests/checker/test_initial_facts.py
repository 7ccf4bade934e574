"""An initial state may have facts, and a search after a scenario has those of the scenario."""

from __future__ import annotations

import pytest

from model_check import (
    AnyFact,
    AnyState,
    Limits,
    Model,
    ModelError,
    Outcome,
    Property,
    check,
    small,
)
from tests.support.checker_imports import UNREDUCED, simulate

SEARCHES = {
    "reduced": {},
    "unreduced": {"reductions": UNREDUCED},
    "spilling": {"reductions": UNREDUCED, "limits": Limits(memory_bytes=1 << 50)},
}
EACH_SEARCH = pytest.mark.parametrize("how", SEARCHES.values(), ids=SEARCHES)


class Promised(Model):
    """Two processes count to 3. One of them has promised earlier never to reach 2."""

    processes = (0, 1)

    def initial_states(self):
        return [((0, 0), (1, 0))]

    def initial_facts(self, states):
        return [(1, 2)]

    def actions(self, process, state):
        return ["up"] if state[1] < 3 else []

    def act(self, process, state, action):
        return Outcome(state=(process, state[1] + 1))

    def properties(self):
        return [Property(name="kept", over=(AnyFact(), AnyState()), predicate=lambda f, s: f != s)]

    def interchangeable(self):
        return [self.processes]

    def rename_state(self, renaming, state):
        return renaming[state[0]], state[1]

    rename_fact = rename_state


@EACH_SEARCH
def test_a_state_that_conflicts_with_an_initial_fact_is_a_violation(how):
    result = check(Promised(), **how)
    assert (result.exit_code, result.refuted) == (12, ())
    assert result.trace.states == [((0, 0), (1, count)) for count in range(3)]


def test_random_walks_and_the_reference_checker_see_initial_facts():
    assert simulate(Promised(), runs=5, depth=20, seed=1).trace.length == 2
    assert small.explore(Promised())[1].name == "kept"


@EACH_SEARCH
def test_an_unhashable_initial_fact_is_a_model_error(how):
    model = Promised()
    model.initial_facts = lambda _: [[1, 2]]
    with pytest.raises(ModelError, match="a fact is not hashable"):
        check(model, **how)
