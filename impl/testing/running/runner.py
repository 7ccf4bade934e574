"""Run a Hypothesis state machine whose examples are expensive, and shrink its failure.

Hypothesis expects an example to take milliseconds. It follows each random example with several
near copies, and needs thousands of runs to shrink one. A simulation takes a second, so here:

* An outer Hypothesis test draws one seed for each example. Settings, the example database,
  ``@seed``, ``@reproduce_failure`` and statistics apply to that test.
* An inner one generates a single example from that seed, so no example resembles another.
* A failure is shrunk by deleting whole steps and then choices, which needs a few dozen runs.
"""

from __future__ import annotations

import unittest
from collections import Counter
from collections.abc import Collection
from functools import cache
from typing import Any

import hypothesis
from hypothesis import HealthCheck, Phase
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, run_state_machine_as_test

from impl.testing.running import internals
from impl.testing.running.recording import recording
from impl.testing.running.replay import REPRODUCE, shrunk

STEPS = 20
"""The default number of steps in an example."""
SEEDS = st.binary(min_size=64, max_size=64).filter(any)
"""Hypothesis begins every run with the simplest value, all zeros, which the filter rejects.

It also likes the constants in the source, which would repeat examples. None is so long.
"""


class StateMachine(internals.StartsFirst):
    """The base class of the state machines that drive a simulation.

    Its ``TestCase`` uses ``run``, and an ``@initialize`` rule named ``start`` precedes all others.
    """

    is_replaying = False
    """Whether the steps come from ``replay``, and not from Hypothesis."""

    def start_in_full(self) -> dict[str, Any]:
        """Return further arguments of ``start``, lists or dicts, which say what its seed chose.

        A failure is shrunk by deleting their items, too.
        """
        return {}

    def situations_reached(self) -> Collection[str]:
        """Return the names of the noteworthy situations that this example has reached."""
        return ()

    @classmethod
    def _new_test_case(cls) -> Any:
        class TestCase(unittest.TestCase):
            settings = hypothesis.settings(
                stateful_step_count=STEPS, deadline=None, suppress_health_check=list(HealthCheck)
            )

            def runTest(self) -> None:
                run(cls, settings=self.settings)

            vars(runTest)["is_hypothesis_test"] = True  # for Hypothesis's pytest plugin

        TestCase.__name__ = TestCase.__qualname__ = f"{cls.__name__}.TestCase"
        return TestCase


def run(
    machine: type[RuleBasedStateMachine],
    *,
    examples: int | None = None,
    steps: int | None = None,
    seed: int | None = None,
    settings: hypothesis.settings | None = None,
) -> Counter[str]:
    """Run random examples, and raise the first failure with a minimal test that reproduces it.

    The arguments override the settings of the class. Returns how many examples have reached each
    situation.
    """
    given = settings or machine.TestCase.settings
    chosen = hypothesis.settings(
        given,
        max_examples=examples or given.max_examples,
        stateful_step_count=steps or given.stateful_step_count,
        phases=[phase for phase in given.phases if phase in (Phase.reuse, Phase.generate)],
        suppress_health_check=list(HealthCheck),
        report_multiple_bugs=False,
        deadline=None,
    )
    recording(machine)  # an unsuitable version of Hypothesis is not the failure of an example
    reached: Counter[str] = Counter()

    @cache  # Hypothesis repeats the failing example
    def outcome_of(example: bytes) -> Collection[str] | Exception:
        return _run_example(machine, chosen, example, shrinks=Phase.shrink in given.phases)

    def run_example(example: bytes) -> None:
        outcome = outcome_of(example)
        if isinstance(outcome, Exception):
            raise outcome
        for situation in outcome:
            reached[situation] += 1
            hypothesis.event(situation)

    run_example.__name__ = machine.__name__  # the name is its key in the example database
    test = chosen(hypothesis.given(SEEDS)(run_example))
    internals.decorate_like(test, machine)  # the steps are printed in place of the arguments
    if seed is not None:
        test = hypothesis.seed(seed)(test)
    try:
        test()
    except Exception as error:
        notes = getattr(error, "__notes__", [])
        notes[:] = [note for note in notes if not note.endswith("<state machine>")]
        notes.sort(key=lambda note: note.startswith(REPRODUCE))  # the test to paste comes last
        raise
    return reached


def _run_example(
    machine: type[RuleBasedStateMachine],
    settings: hypothesis.settings,
    seed: bytes,
    *,
    shrinks: bool,
) -> Collection[str] | Exception:
    """Generate and run one example; return the situations that it has reached, or its failure."""
    instance: Any = None

    @hypothesis.seed(seed)
    def create() -> Any:
        nonlocal instance
        internals.draw(SEEDS)  # rejects the simplest example
        instance = recording(machine)()
        return instance

    once = hypothesis.settings(
        settings, max_examples=1, phases=[Phase.generate], database=None, print_blob=False
    )
    try:
        run_state_machine_as_test(create, settings=once)  # type: ignore[arg-type]
    except Exception as error:
        failure = error
    else:
        return instance.situations_reached() if isinstance(instance, StateMachine) else ()
    if instance is None or not shrinks:
        return failure
    recorded_calls = instance.recorded_calls
    in_full = instance.start_in_full() if isinstance(instance, StateMachine) else {}
    return shrunk(machine, recorded_calls, failure, in_full)
