"""A trace in a released format of ``check-trace`` keeps its verdict."""

import json

import pytest

from model_check import check_trace
from tests.promises.record_release import DATA


def test_a_correct_trace_with_every_field_and_spelling_passes():
    result = check_trace(DATA / "74e265a8-correct.jsonl")
    assert (result.exit_code, result.lines) == (0, 8)
    assert all(result.comparisons.values())


@pytest.mark.parametrize("value", [10**6, -5, 0.5, True, "yes", [1], {"term": 1}, None])
def test_fields_that_were_ignored_may_have_any_value(value):
    *lines, _ = (DATA / "74e265a8-correct.jsonl").read_text(encoding="utf-8").splitlines()
    assert check_trace({**json.loads(line), "vote": value, "applied": value} for line in lines)


def test_a_violation_is_still_found():
    result = check_trace(DATA / "74e265a8-violated.jsonl")
    assert (result.exit_code, [*result.violations]) == (12, ["leader_completeness"])


def test_votes_and_applied_entries_are_still_read():
    lines = (DATA / "80ce6218-rules.jsonl").read_text(encoding="utf-8").splitlines()
    changes = [*map(json.loads, lines)]
    alone = check_trace(changes[:-1], rules=True)  # only one of its nodes commits
    assert (alone.exit_code, alone.violations, alone.broken_rules) == (3, {}, {})
    assert check_trace([*changes[:-1], {"node": 2, "applied": 1}], rules=True).exit_code == 0
    result = check_trace(changes, rules=True)
    assert (result.exit_code, [*result.broken_rules]) == (12, ["one_vote_per_term"])
