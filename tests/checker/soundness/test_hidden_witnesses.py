"""A hint that is true of all properties must neither hide a witness nor invent one."""

import pytest

from model_check import AnyFact, AnyState, AnyStep, Model, Outcome, Witness, check


class Stages(Model):
    """Process 0 records a fact, is past it, records another, and sends two idle messages."""

    processes = (0, 1)

    def __init__(self, over, values):
        self.witness = Witness(name="seen", over=over, predicate=lambda *seen: seen == values)

    def initial_states(self):
        return [(0, "listens")]

    def actions(self, process, state):
        return ["next"] if state in range(4) else []

    def act(self, process, state, action):
        facts = {0: ("first",), 3: ("second",)}.get(state, ())
        return Outcome(state=state + 1, facts=facts, sends=((1, "old"), (1, "merged")))

    def deliver(self, process, state, source, message):
        return Outcome(state=state, step=(message,))

    def is_past(self, process, state, fact):
        return fact == "first" and state != 0

    def is_obsolete(self, process, state, source, message):
        return message == "old"

    def representative(self, process, state, source, message):
        return "never sent"

    def rank(self, process, state):
        return state if process == 0 else 0

    def witnesses(self):
        return [self.witness]


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize(
    ("over", "values", "is_reachable"),
    [
        ((AnyFact(), AnyFact()), ("first", "second"), True),
        ((AnyFact(), AnyFact()), ("second", "first"), True),
        ((AnyFact(), AnyState()), ("first", 4), True),
        ((AnyFact(), AnyState()), ("second", 1), False),
        ((AnyStep(),), ("old",), True),
        ((AnyStep(),), ("merged",), True),
        ((AnyStep(),), ("never sent",), False),
    ],
    ids=str,
)
def test_a_witness_is_reached_if_and_only_if_a_run_reaches_it(
    over, values, is_reachable, workers, monkeypatch
):
    monkeypatch.setattr("model_check.core.search.BREADTH_FIRST_STATES", 0)
    result = check(Stages(over, values), workers=workers)
    assert result.result == "exhausted"
    assert bool(result.missing_witnesses) != is_reachable


@pytest.mark.parametrize("workers", [1, 2])
def test_the_reduction_stays_if_the_witness_is_reached_anyway(workers, monkeypatch):
    monkeypatch.setattr("model_check.core.search.BREADTH_FIRST_STATES", 0)
    result = check(Stages((AnyFact(), AnyState()), ("first", 1)), workers=workers)
    assert not result.missing_witnesses
    assert not result.refuted
