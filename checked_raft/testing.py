"""Test a replicated object on simulated members. It needs Hypothesis."""

from importlib.util import find_spec

from impl.testing.objects import Simulation

__all__ = ["ObjectStateMachine", "Simulation", "state_machine"]

if find_spec("hypothesis") is None:
    raise ImportError("checked_raft.testing needs Hypothesis: pip install hypothesis")

from impl.testing.user_machine import ObjectStateMachine, state_machine
