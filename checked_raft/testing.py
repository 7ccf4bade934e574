"""Test a replicated object on simulated members. It needs the extra ``testing``."""

from importlib.util import find_spec

from impl.testing.objects.simulation import Simulation

__all__ = ["ObjectStateMachine", "Simulation", "state_machine"]

if find_spec("hypothesis") is None:
    raise ImportError(
        "checked_raft.testing needs Hypothesis: in the clone, run pip install '.[testing]'"
    )

from impl.testing.objects.stateful import ObjectStateMachine, state_machine
