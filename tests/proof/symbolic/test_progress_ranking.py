"""Message exchanges lead to a leader and a committed log, and need each property they cite."""

from itertools import product

import pytest
import z3

from model_check.raft.proof.prover import is_lower
from model_check.raft.proof.symbolic.execution.executor import Explorer
from model_check.raft.proof.symbolic.obligations import progress_ranking
from model_check.raft.proof.symbolic.obligations.progress_ranking import EXCHANGES
from model_check.raft.proof.symbolic.prove_refinement import Subject, proof_of

pytestmark = pytest.mark.slow

PREMISES = {
    "election": (
        *("elections_ask_all", "messages_carry_current_term", "due_votes_are_given"),
        *("votes_are_counted", "newer_terms_are_adopted"),
    ),
    "replication": (
        *("heartbeats_reach_all", "missing_entries_are_sent", "entries_are_sent_again"),
        *("only_answers_tell", "messages_carry_current_term", "leaders_are_answered"),
        *("leader_is_recognised", "acknowledgements_are_counted", "rejection_goes_back"),
    ),
}


def is_open(exchange: str) -> bool:
    """Return whether the round trip has an unproved path."""
    proof = proof_of(Subject("paper"))
    ended = Explorer(lambda: proof.exchange(exchange)).paths([()])
    return any(proof.failed_obligations(each) for each in ended)


@pytest.mark.parametrize("exchange", EXCHANGES)
def test_an_exchange_is_proved_to_make_progress(exchange: str) -> None:
    assert not is_open(exchange)


@pytest.mark.parametrize(
    ("exchange", "prop"),
    [(name, prop) for name, properties in PREMISES.items() for prop in properties],
)
def test_an_exchange_needs_each_of_its_properties(monkeypatch, exchange: str, prop: str) -> None:
    """The proof fails if any one property is replaced by true."""
    monkeypatch.setitem(proof_of(Subject("paper")).lifted, prop, lambda step: True)
    assert is_open(exchange)


@pytest.mark.parametrize(
    ("exchange", "prop"),
    [("election", "older_requests_are_rejected"), ("replication", "leaders_are_answered")],
)
def test_a_property_that_does_not_apply_to_a_step_proves_no_message(
    monkeypatch, exchange, prop
) -> None:
    lifted = proof_of(Subject("paper")).lifted
    original = lifted[prop]
    monkeypatch.setitem(lifted, prop, lambda step: original(step) and None)
    assert is_open(exchange)


def test_an_exchange_assumes_only_proved_properties(monkeypatch) -> None:
    monkeypatch.setattr(progress_ranking, "PROVED", ())
    assert is_open("election")


def test_ranks_are_ordered_strictly_and_lexicographically() -> None:
    for one, other in product(product(range(3), repeat=2), repeat=2):
        formula = is_lower([*map(z3.IntVal, one)], [*map(z3.IntVal, other)])
        assert z3.is_true(z3.simplify(formula)) == (one < other)
