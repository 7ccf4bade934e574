"""Random functions in and around the subset: the symbolic paths include every run of Python."""

from __future__ import annotations

import pytest

from tests.support.random_rules import random_rule
from tests.support.subset_comparison import compare

BATCH = 40


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::SyntaxWarning")
@pytest.mark.parametrize(
    "batch",
    [
        0,
        *(pytest.param(n, marks=pytest.mark.slow) for n in range(1, 5)),
        *(pytest.param(n, marks=pytest.mark.long) for n in range(5, 100)),
    ],
)
def test_a_random_rule_agrees_with_python_or_is_refused(batch: int) -> None:
    seeds = range(batch * BATCH, (batch + 1) * BATCH)
    results = [compare(random_rule(seed), range(seed, seed + 4)) for seed in seeds]
    accepted = [found for found in results if found.is_compared and not found.refusals]
    assert len(accepted) >= BATCH // 4, "an executor that refuses everything would pass"
