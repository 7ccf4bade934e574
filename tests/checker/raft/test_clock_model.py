"""The rules of the cluster clock keep their promise, and each mutant of them breaks it."""

import inspect

import pytest

from model_check import check
from model_check.raft.clock_model import ClockModel
from model_check.raft.patched_rules import execute_copies
from spec.driver import clock
from tests import mutants

pytestmark = pytest.mark.slow

BOUNDS = {
    "one fault": {},
    "two faults": {"faults": 2},
    "three terms": {"terms": 3},
    "delays": {"delays": True},
}
MUTANTS = [
    name
    for name in mutants.names(mutants.KILLED_BY_A_TEST)
    if mutants.find(name).patches[0].file == "spec/driver/clock.py"
]


@pytest.mark.parametrize("bounds", BOUNDS)
def test_the_promise_holds(bounds):
    result = check(ClockModel(**BOUNDS[bounds]))
    assert result.holds, result


@pytest.mark.parametrize("name", MUTANTS)
def test_a_weaker_rule_lets_the_time_of_the_log_gain(name):
    """The promise itself fails, and not only the invariant that supports it."""
    mutant = mutants.find(name)
    (patch,) = mutant.patches
    source = inspect.getsource(clock).replace(patch.old, patch.new)
    rules = execute_copies({clock.__name__: source}, name)[clock.__name__]
    bounds = BOUNDS[mutant.noticed_by.partition("[")[2].removesuffix("]")]
    result = check(ClockModel(**bounds, rules=rules), only=["log_time_never_gains"])
    assert result.trace.violation.property.name == "log_time_never_gains"
