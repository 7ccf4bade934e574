"""Fixtures that run scenarios on simulated servers."""

from __future__ import annotations

import pytest

from impl.testing import Operator, simulate
from tests.simulation.scripted_cluster import open_cluster


@pytest.fixture
def run_scenario():
    """Return a function that calls ``scenario(operator, *nodes)`` once the nodes have a leader."""

    def run_scenario(scenario, size=3, seed=1, **settings) -> None:
        with simulate(seed) as simulation:
            operator = Operator(*simulation, size, **settings)
            simulation.run(operator.start())
            simulation.run(scenario(operator, *operator.nodes))

    return run_scenario


@pytest.fixture(autouse=True)
def _close_scripted_cluster():
    with open_cluster:
        yield
