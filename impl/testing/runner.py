"""Run a Hypothesis state machine whose examples are expensive, and shrink its failure."""

from __future__ import annotations

import hypothesis
from hypothesis.stateful import RuleBasedStateMachine, run_state_machine_as_test

from impl.testing.replaying import shrunk


class StateMachine(RuleBasedStateMachine):
    """The base class of the state machines that drive a simulation."""


def run(
    machine: type[RuleBasedStateMachine],
    *,
    examples: int | None,
    steps: int | None,
    seed: int | None,
) -> None:
    """Run random examples, and raise the first failure with a minimal test that reproduces it.

    ``machine.TestCase`` works too. But Hypothesis's own shrinker needs thousands of runs, each of
    which takes half a second, while deleting whole steps needs a few dozen.
    """
    settings = hypothesis.settings(
        max_examples=examples or 100,
        stateful_step_count=steps or 20,
        phases=[hypothesis.Phase.generate],
        suppress_health_check=list(hypothesis.HealthCheck),
        report_multiple_bugs=False,
        derandomize=False,
        deadline=None,
        database=None,
    )
    factory = hypothesis.seed(seed)(lambda: machine())  # ``seed`` would modify the class
    try:
        run_state_machine_as_test(factory, settings=settings)  # type: ignore[arg-type]
    except Exception as error:
        failure = error
    else:
        return
    raise shrunk(machine, failure)
