"""A trace in a released format of ``check-trace`` keeps its verdict."""

from __future__ import annotations

from model_check import check_trace
from tests.promises.record_release import DATA


def test_a_correct_trace_with_every_field_and_spelling_passes():
    result = check_trace(DATA / "74e265a8-correct.jsonl")
    assert (result.exit_code, result.lines) == (0, 8)
    assert all(result.comparisons.values())


def test_a_violation_is_still_found():
    result = check_trace(DATA / "74e265a8-violated.jsonl")
    assert (result.exit_code, [*result.violations]) == (12, ["leader_completeness"])
