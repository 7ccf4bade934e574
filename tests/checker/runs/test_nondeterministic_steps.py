"""Searches, simulations and saved traces support steps with several outcomes or none."""

from dataclasses import replace

import pytest

from examples.payment import Payment
from model_check import (
    AnyState,
    Channel,
    Limits,
    Model,
    ModelError,
    Outcome,
    Property,
    Reductions,
    check,
    naive,
    rerun,
)
from model_check.reporting.trace_step import title_of
from model_check.runs.stepper import Stepper
from model_check.scale.checkpoint import Checkpoints
from tests.support.checker.imports import UNREDUCED, simulate
from tests.support.checker.reference_search import Reference


class Dice(Model):
    """Process 0 sends a request; each other process throws a die and replies with the result."""

    processes = (0, 1, 2)

    def __init__(self, never="nothing"):
        self.never = never

    def initial_states(self):
        return [(frozenset(), None, None)]

    def actions(self, process, state):
        return ["ask"] if process == 0 else []

    def act(self, process, state, action):
        return Outcome(state=state, sends=((1, "throw"), (2, "throw")))

    def deliver(self, process, state, source, message):
        if process == 0:
            yield Outcome(state=state | {message})
        elif state is None:
            yield from (Outcome(state=eyes, sends=((0, eyes),)) for eyes in (1, 2, 3))

    def interchangeable(self):
        return [(1, 2)]

    def properties(self):
        return [Property(name="not", over=(AnyState(),), predicate=lambda s: s != self.never)]


class Listed(Dice):
    """``Dice`` with its outcomes in lists, which the reference search needs."""

    def deliver(self, *step):
        return [*super().deliver(*step)]


def test_all_outcomes_are_explored():
    found, reference = check(Dice(), reductions=UNREDUCED), Reference(Listed())
    assert (found.states, found.transitions) == (len(reference.depths), reference.transitions)
    assert found.states == len(naive.explore(Dice())[0])
    reduced = check(Dice())
    assert (reduced.holds, reduced.refuted) == (True, ())
    assert reduced.states < found.states


@pytest.mark.parametrize("reductions", [Reductions(), UNREDUCED], ids=str)
def test_a_violation_that_needs_the_last_outcome_of_a_step_is_found(reductions):
    trace = check(Dice(never=frozenset({2, 3})), reductions=reductions).trace
    assert sorted(step.alternative for step in trace.steps if step.process) == [2, 3]
    assert "receives from P0: throw (outcome 3)" in str(trace)
    assert simulate(trace.model, runs=99, depth=20, seed=1).trace.length == trace.length


def test_outcomes_survive_spilling_and_checkpoints(tmp_path):
    expected = check(Dice(), reductions=UNREDUCED)
    saved = Checkpoints(directory=tmp_path)
    assert check(Dice(), reductions=UNREDUCED, limits=Limits(states=9), checkpoints=saved).reason
    resumed = check(Dice(), reductions=UNREDUCED, checkpoints=replace(saved, resume=True))
    spilled = check(Dice(), reductions=UNREDUCED, limits=Limits(memory_bytes=1 << 50))
    for found in (resumed, spilled):
        assert (found.states, found.transitions) == (expected.states, expected.transitions)


@pytest.mark.parametrize("hint", ["interchangeable", "is_obsolete"])
def test_a_hint_that_is_false_for_one_outcome_is_refuted(hint):
    class Loaded(Dice):
        def deliver(self, process, state, source, message):
            yield Outcome(state=state)
            if process and state is None:
                yield Outcome(state=process + 4 if hint == "interchangeable" else 6)

        def is_obsolete(self, *_):
            return hint == "is_obsolete"

    found = check(Loaded(never=6))
    assert (found.result, len(found.refuted)) == ("violated", 1)


def test_a_saved_trace_is_rerun_with_the_same_outcomes():
    model = Payment()
    model.remembers = False
    steps = [title_of(model, step) for step in check(model).trace.steps]
    flags = "--model examples/payment.py:Payment --set remembers=False"
    assert rerun(flags, steps) == {"paid_once"}
    assert Payment.remembers, "a setting must not modify the imported class"
    assert not rerun(flags, [step.replace("outcome 2", "outcome 1") for step in steps])


@pytest.mark.parametrize("in_order", [False, True])
def test_a_message_whose_delivery_has_no_outcome_stays_in_the_channel(in_order):
    class SelectiveReceiver(Model):
        """Process 0 sends 1 and then 2; process 1 accepts them only in the opposite order."""

        processes = (0, 1)

        def channel(self, source, target):
            return Channel(in_order=in_order, loses=False, repeats=False)

        def initial_states(self):
            return [("sends", 2)]

        def actions(self, process, state):
            return ["send"] if state == "sends" else []

        def act(self, process, state, action):
            return Outcome(state="done", sends=((1, 1), (1, 2)))

        def deliver(self, process, expected, source, message):
            return [Outcome(state=expected - 1)] if message == expected else []

        def may_end(self, states):
            return states == ("done", 0)

    assert check(SelectiveReceiver()).result == ("violated" if in_order else "exhausted")
    path = Stepper(SelectiveReceiver())
    path.take(path.choices()[0].step)
    assert [step.message for step, _ in path.choices()] == ([] if in_order else [2])
    assert ("no_deadlock" in path.violations) == in_order


def test_a_process_that_keeps_resending_is_not_a_deadlock():
    class Resending(Dice):
        def deliver(self, *_):
            return []

        def may_end(self, states):
            return False

    assert check(Resending()).result == "exhausted"
    assert simulate(Resending(), runs=1, depth=5, seed=1).trace is None


@pytest.mark.parametrize(
    ("returned", "error"),
    [
        (lambda: [Outcome(state=1), 2], "must return an Outcome, not 2"),
        (tuple, r"must return an Outcome, not \(\)"),
    ],
)
@pytest.mark.parametrize("method", ["act", "deliver"])
def test_an_invalid_outcome_is_rejected(method, returned, error):
    with pytest.raises(ModelError, match=error):
        check(
            type(
                "Wrong", (Listed,), {method: lambda *_: returned(), "interchangeable": lambda _: []}
            )()
        )
