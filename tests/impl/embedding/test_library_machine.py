"""The library keeps its promises while all members use it at once, during faults."""

import pytest

from impl.testing.stateful import check
from tests.support.library.machine import LibraryMachine


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_an_example_passes(seed):
    check(LibraryMachine, examples=1, seed=seed)
