"""A wrong ``rank`` or ``AnyState(part=...)`` is reported, and never changes a verdict silently."""

import pytest

from model_check import AllWhere, AnyState, Model, ModelError, Outcome, Property, Reductions, check
from tests.support.checker.imports import UNREDUCED


class Counters(Model):
    """Two processes that count to ``top``."""

    processes = (0, 1)
    top = 3

    def initial_states(self):
        return [(0, 0)]

    def actions(self, process, state):
        return ["up"] if state < self.top else []

    def act(self, process, state, action):
        return Outcome(state=state + 1)


@pytest.mark.parametrize("wrong", [None, "high", (1, 2), float("nan"), float("inf")], ids=repr)
def test_a_rank_that_is_not_a_number_is_a_model_error(wrong):
    class Ranked(Counters):
        def rank(self, process, state):
            return wrong if state == 2 else state

    problem = r"rank\(\) of the model must return an integer, not .*test_wrong_hints.py, line"
    with pytest.raises(ModelError, match=problem):
        check(Ranked())


class Fan(Counters):
    """Each process jumps once, to any number up to ``top``, so that these are checked together."""

    def __init__(self, over, predicate, top=3):
        self.top, self._property = top, Property(name="fine", over=over, predicate=predicate)

    def actions(self, process, state):
        return [] if state else range(1, self.top + 1)

    def act(self, process, state, action):
        return Outcome(state=action)

    def properties(self):
        return [self._property]


PARITY = AnyState(part=lambda state: state % 2)
EACH_SEARCH = pytest.mark.parametrize("reductions", [Reductions(), UNREDUCED], ids=str)


@EACH_SEARCH
@pytest.mark.parametrize(
    ("over", "predicate"),
    [((PARITY,), lambda a: a != 3), ((PARITY, PARITY), lambda a, b: (a, b) != (3, 3))],
    ids=["one state", "only a pair of states"],
)
def test_a_part_that_hides_a_violation_is_a_model_error(over, predicate, reductions):
    with pytest.raises(ModelError, match="fine reads more of a state than the part"):
        check(Fan(over, predicate), reductions=reductions)


@EACH_SEARCH
def test_the_relation_of_all_where_may_read_more_than_the_part(reductions):
    over = (PARITY, AllWhere(lambda one, other: one == other == 3))
    result = check(Fan(over, lambda _, both: len(both) < 2), reductions=reductions)
    assert result.trace.final == (3, 3)


@EACH_SEARCH
def test_a_part_is_verified_for_every_combination_of_a_large_search(reductions):
    model = Fan((PARITY, PARITY), lambda a, b: (a, b) != (199, 200), top=200)
    with pytest.raises(ModelError, match="fine reads more of a state than the part"):
        check(model, reductions=reductions)


@pytest.mark.parametrize(
    ("part", "problem"), [(lambda state: [state], "not hashable"), (lambda _: 1 / 0, "raised Zero")]
)
def test_an_unusable_part_is_a_model_error(part, problem):
    with pytest.raises(ModelError, match=problem):
        check(Fan((AnyState(part=part),), lambda _: True))
