"""A rank-ordered search finds what breadth-first search finds, possibly by longer paths."""

import pytest

from model_check.checker import check
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.raft.mutants import find, load
from model_check.reporting.limits import Limits
from model_check.reporting.result import Result
from tests.support.checker.reached_state_summaries import searched

pytestmark = pytest.mark.slow


def checked(mutant: str, limits: Limits = Limits()) -> Result:
    """Check a mutant of three servers in three terms with one entry."""
    rules = load(find(mutant))
    return check(RaftModel(Setup(servers=3, terms=3, log_length=1), rules=rules), limits=limits)


def test_rank_order_stores_fewer_states_than_breadth_first_order(monkeypatch) -> None:
    monkeypatch.setattr("model_check.core.search.BREADTH_FIRST_STATES", 0)
    model = RaftModel(Setup(servers=3, terms=2, log_length=1))
    breadth_first, by_rank = (searched(model, by_rank=flag).space for flag in (False, True))
    assert by_rank.counters.by_rank
    assert by_rank.counters.states < breadth_first.counters.states
    assert len(by_rank.tuples) == len(breadth_first.tuples)


def test_a_rank_ordered_search_reports_a_shortest_counterexample(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    breadth_first = checked("B31")
    monkeypatch.setattr("model_check.core.search.BREADTH_FIRST_STATES", 0)
    by_rank = checked("B31")
    assert breadth_first.trace is not None
    assert by_rank.trace is not None
    assert by_rank.trace.length == breadth_first.trace.length
    assert not by_rank.reason


def test_a_violation_is_reported_when_the_state_limit_prevents_shortening_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("model_check.core.search.BREADTH_FIRST_STATES", 0)
    found = checked("B31", Limits(states=1000))
    assert found.exit_code == 12
    assert found.trace is not None
    assert found.trace.violation is not None
    assert "there may be a shorter counterexample: 1,000 states" in str(found)
