"""A wrong ``rank`` or ``AnyState(part=...)`` is reported, and never changes a verdict silently."""

from __future__ import annotations

import pytest

from model_check import Model, ModelError, Outcome, check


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
