"""The generator of commands keeps to the kinds of client that an example has drawn."""

from random import Random
from types import SimpleNamespace

import pytest

from impl.testing import Operator, simulate
from impl.testing.workloads.generator import LARGE_BYTES, Generator


@pytest.mark.parametrize("features", [(), ("large values",)])
def test_values_are_large_only_if_the_example_has_chosen_that(features):
    history = SimpleNamespace(latest=SimpleNamespace(records={}))
    with simulate(1) as simulation:
        cluster = Operator(*simulation, 1)
        commands = [Generator(cluster, history, features, Random(n)).command() for n in range(200)]
    assert any(len(word) >= LARGE_BYTES for each in commands for word in each) == bool(features)
