"""Random functions in and around the subset: the symbolic paths include every run of Python."""

import pytest

from tests.support.proof.random_rules import random_rule
from tests.support.proof.subset_comparison import compare, returning

QUICK = [range(first, first + 40) for first in range(0, 200, 40)]
LONG = [range(first, first + 200) for first in range(200, 4000, 200)]
"""Among so many batches of 40, some would have too few accepted rules by chance."""


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::SyntaxWarning")
@pytest.mark.parametrize(
    "seeds", [*QUICK, *(pytest.param(seeds, marks=pytest.mark.long) for seeds in LONG)], ids=str
)
def test_a_random_rule_agrees_with_python_or_is_refused(seeds: range) -> None:
    results = [compare(random_rule(seed), range(seed, seed + 4)) for seed in seeds]
    accepted = [found for found in results if found.is_compared and not found.refusals]
    assert len(accepted) >= len(seeds) // 4, "an executor that refuses everything would pass"


@pytest.mark.parametrize(
    "expression",
    [
        "all(any(read.asked_by is None for read in q) for server in s)",
        "log + (Entry(term=a == b, payload=c),)",
        "log + (Entry(term=x, payload=c),)",
        "tuple(Entry(term=t, payload=k.payload) for k in log)",
    ],
)
def test_a_rule_that_the_fuzzer_has_found_is_refused(expression: str) -> None:
    assert compare(returning(expression), range(12)).refusals
