"""A shared cluster of three real nodes, because starting one takes longer than most tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import redis

from tests.support.processes import PATIENCE_S, SLOW, Nodes, eventually


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Start three nodes that take snapshots frequently."""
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
