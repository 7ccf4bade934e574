"""The small reference checker and the full checker agree."""

from itertools import pairwise

import pytest

from examples.lock_server import Fenced, Unfenced
from examples.primary_backup import Patient, PrimaryBackup
from examples.two_phase_commit import TwoPhaseCommit
from model_check import AnyStep, check, naive
from tests.support.checker.imports import UNREDUCED


@pytest.mark.parametrize("model", [TwoPhaseCommit, Fenced, Unfenced, Patient, PrimaryBackup])
def test_small_and_full_checker_agree(model):
    visited, prop, path = naive.explore(model())
    found = check(model(), reductions=UNREDUCED)
    if prop is None:
        assert (found.result, found.states) == ("exhausted", len(visited))
    else:
        assert found.trace.violation.property.name == prop.name
        moves = sum(one[0] != after[0] for one, after in pairwise(path))
        assert found.trace.length <= moves + isinstance(prop.over[0], AnyStep)
