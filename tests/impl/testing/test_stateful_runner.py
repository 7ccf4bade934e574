"""The runner of the stateful tests behaves as users of Hypothesis expect."""

from __future__ import annotations

import enum
import re
from dataclasses import dataclass

import hypothesis
import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.database import InMemoryExampleDatabase
from hypothesis.stateful import Bundle, initialize, invariant, multiple, rule

from impl.testing.running.runner import StateMachine
from impl.testing.stateful import check

RUNNERS = pytest.mark.parametrize(
    "run", [check, lambda machine: machine.TestCase().runTest()], ids=["check", "TestCase"]
)


class Colour(enum.Enum):
    """An argument whose ``repr`` is no expression."""

    RED = 1
    BLUE = 2


@dataclass
class Brush:
    """An argument that a rule modifies."""

    colours: list[Colour]


class Painter(StateMachine):
    """Fails when one wall is painted twice."""

    walls = Bundle("walls")

    @rule(target=walls)
    def build(self):
        return multiple([], [])

    @rule(noise=st.integers())
    def idle(self, noise):
        pass

    @rule(wall=walls, brush=st.sampled_from(Colour).map(lambda colour: Brush([colour])))
    def paint(self, wall, brush):
        wall.append(brush.colours.pop())
        assert len(wall) < 2, "painted twice"


def notes_of_failure(run, machine):
    with pytest.raises(AssertionError) as failure:
        run(machine)
    return "\n".join(failure.value.__notes__)


def recorder(fails_from=None):
    """Return a new machine, and a list that gets the numbers of each of its examples."""
    examples = []

    class Recorder(StateMachine):
        def __init__(self):
            super().__init__()
            examples.append([])

        @rule(number=st.sampled_from(range(1000)))
        def record(self, number):
            examples[-1].append(number)
            assert fails_from is None or number < fails_from

    return Recorder, examples


@RUNNERS
def test_failure_with_enums_objects_and_bundles_shrinks_to_a_test_that_runs(run):
    program = notes_of_failure(run, Painter).partition("To reproduce it:")[2]
    assert re.findall(r"state\.(\w+)", program) == ["build", "paint", "paint"]
    exec(program, pasted := {})
    with pytest.raises(AssertionError, match="painted twice"):
        pasted["test_failure"]()


@RUNNERS
def test_examples_follow_the_settings_and_are_independent(run):
    machine, examples = recorder()
    run(settings(max_examples=30, stateful_step_count=6)(machine))
    assert [len(example) for example in examples] == [6] * 30
    assert len({tuple(example[:2]) for example in examples}) == 30


def test_a_seed_decides_the_examples():
    def examples_of(seed):
        machine, examples = recorder()
        check(hypothesis.seed(seed)(machine), examples=1)
        return examples

    assert examples_of(1) == examples_of(1) != examples_of(2)


@pytest.mark.slow
def test_a_failure_is_tried_first_in_the_next_run():
    machine, examples = recorder(fails_from=990)
    database = InMemoryExampleDatabase()
    settings(database=database, derandomize=False, stateful_step_count=1, max_examples=9999)(
        machine
    )
    notes_of_failure(check, machine)
    examples.clear()
    notes_of_failure(check, machine)
    assert examples[0][0] >= 990


@pytest.mark.slow
def test_reproduce_failure_repeats_the_printed_example():
    machine, examples = recorder(fails_from=990)
    settings(print_blob=True, stateful_step_count=1, max_examples=9999)(machine)
    decorator = re.search(r"reproduce_failure\(.*?\)", notes_of_failure(check, machine))[0]
    examples.clear()
    notes_of_failure(check, eval(f"hypothesis.{decorator}")(machine))
    assert examples[0][0] >= 990


@RUNNERS
def test_start_precedes_other_initialize_rules_and_invariants_follow_all(run):
    class WithData(Painter):
        @initialize()
        def start(self):
            self.data = []

        @initialize()
        def load(self):
            self.data.append(1)

        @invariant()
        def is_loaded(self):
            assert self.data == [1]

    steps = re.findall(r"state\.(\w+)", notes_of_failure(run, WithData))
    assert steps == ["start", "load", "build", "paint", "paint"]


def test_a_failure_that_cannot_be_shrunk_says_why():
    class Interactive(StateMachine):
        @rule(data=st.data())
        def draw(self, data):
            assert data.draw(st.booleans())

    assert "not shrunk, because a rule draws from st.data()" in notes_of_failure(check, Interactive)


def test_a_rule_that_is_always_drawn_is_never_turned_off():
    examples = []

    class Machine(StateMachine):
        _ALWAYS_DRAWN = ("usual",)

        def __init__(self):
            super().__init__()
            examples.append(set())

        @rule()
        def usual(self):
            examples[-1].add("usual")

        @rule()
        def other(self):
            examples[-1].add("other")

    check(Machine, examples=40, steps=30, seed=1)
    assert {"usual"} in examples
    assert {"other"} not in examples
