"""Fixtures for scenarios on simulated servers, and a shared cluster of three real nodes."""

from collections.abc import Iterator
from dataclasses import replace

import pytest
import redis

from impl.store.config.sources import configure
from impl.store.server.limits import ServerLimits
from impl.testing import Operator, simulate
from impl.testing.simulator.nodes import WAL_BYTES
from tests.support.processes import PATIENCE_S, SLOW, Nodes, eventually
from tests.support.scripted_cluster import open_cluster


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Start three nodes that take snapshots frequently; that takes longer than most tests."""
    nodes = Nodes(
        tmp_path_factory.mktemp("cluster"),
        3,
        **SLOW,
        snapshot_entries="50",
        max_client_memory="32M",
    )
    try:
        nodes.start()
        yield nodes
    finally:
        nodes.stop()


@pytest.fixture
def nodes(cluster: Nodes) -> Nodes:
    """Return the shared cluster with all nodes running, a leader, and no keys."""

    def all_run() -> bool:
        """Restart nodes that have exited, perhaps because another test held their port."""
        for node in cluster.values():
            if node.process is None or node.process.poll() is not None:
                node.start(cluster.members)
        return all(node.status() for node in cluster.values())

    eventually(all_run, "all nodes run")
    with redis.Redis(port=cluster.leader().clients, socket_timeout=PATIENCE_S) as client:
        eventually(client.flushall, "a write is done")
    return cluster


@pytest.fixture
def run_scenario():
    """Return a function that calls ``scenario(operator, *nodes)`` once the nodes have a leader."""

    def run_scenario(scenario, size=3, seed=1, clients=None, **settings) -> None:
        with simulate(seed) as simulation:
            operator = Operator(*simulation, size, **settings)
            for node in operator.nodes if clients else ():
                usual = ServerLimits.of(configure(node.flags, {}, None).settings)
                node.limits = replace(usual, clients=clients, wal_bytes=WAL_BYTES)
            simulation.run(operator.start())
            simulation.run(scenario(operator, *operator.nodes))

    return run_scenario


@pytest.fixture(autouse=True)
def _close_scripted_cluster():
    with open_cluster:
        yield
