"""The data directories and saved snapshots of earlier releases open with all their data.

``record_release.py`` made the archives. ``tests/server/test_old_formats.py`` covers 256bd4b.
"""

from __future__ import annotations

import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.promises.record_release import BINARY, DATA, IN_2100_MS
from tests.support.processes import SLOW, Node, Nodes, eventually

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

DATABASE_0 = {f"k{i}".encode(): str(i).encode() for i in range(2, 20)} | {
    b"k1": b"changed",
    b"binary": BINARY,
    b"expires": b"in 2100",
    b"counter": b"2",
    b"late1": b"x",
    b"late2": b"y",
}
DATABASE_3 = {b"early": b"database 3", b"late": b"database 3"}


@pytest.fixture(params=["c53e6ad", "60b23bd"])
def stored(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    with tarfile.open(DATA / f"{request.param}.tar.gz") as archive:
        archive.extractall(tmp_path, filter="data")
    if request.param == "60b23bd":
        assert len(list(tmp_path.glob("n?/store/marks"))) == 3
    return tmp_path


@pytest.fixture
def cluster(stored: Path) -> Iterator[Nodes]:
    """Prepare three nodes on the stored directories, without starting them."""
    nodes = Nodes(stored, 3, **SLOW)
    yield nodes
    nodes.stop()


@pytest.fixture
def restored(stored: Path) -> Iterator[Nodes]:
    """Prepare one node of a new cluster, without starting it."""
    (stored / "new").mkdir()
    nodes = Nodes(stored / "new", 1, cluster="new")
    yield nodes
    nodes.stop()


def raftctl(nodes: Nodes, *words: object) -> None:
    done = nodes.run(*map(str, words))
    assert done.returncode == 0, done


def assert_has_all_data(node: Node) -> None:
    """Check the keys, values and expiry times of both databases."""
    eventually(lambda: node.get("/readyz")[0] == 200, "the node is ready")
    for database, expected in ((0, DATABASE_0), (3, DATABASE_3)):
        with redis.Redis("127.0.0.1", node.clients, database) as client:
            assert {key: client.get(key) for key in client.scan_iter()} == expected
    with redis.Redis("127.0.0.1", node.clients) as client:
        times = [client.pexpiretime(key) for key in ("expires", "late2", "k1")]
        assert times == [IN_2100_MS, IN_2100_MS + 1, -1]


def assert_session_continues(node: Node) -> None:
    """Check that a repeated request is not applied again, and that a new one is."""
    with redis.Redis("127.0.0.1", node.clients) as client:
        assert client.execute_command("SESSION", "CALL", 1, 2, 1, "INCR", "counter") == 2
        assert client.execute_command("SESSION", "CALL", 1, 3, 1, "INCR", "counter") == 3


def test_cluster_restarts_from_the_directories_of_an_earlier_release(cluster: Nodes) -> None:
    cluster.start()
    for node in cluster.values():
        assert_has_all_data(node)
        status = node.status()
        assert status["members"] == [1, 2, 3]
        assert "lost-data" not in [problem["kind"] for problem in status["problems"]]
    with redis.Redis("127.0.0.1", cluster[1].clients) as client:
        ((_, changes),) = client.xread({"watch:late": 0})
        assert [fields[b"key"] for _, fields in changes] == [b"late1", b"late2"]
    assert_session_continues(cluster.leader())


@pytest.mark.parametrize("source", ["saved.snap", "n1", "n2", "n3"])
def test_cluster_is_restored_from_the_snapshot_or_directory_of_an_earlier_release(
    stored: Path, restored: Nodes, source: str
) -> None:
    """Each directory is also read alone, since a cluster would repair an incomplete one."""
    snapshot = stored / "saved.snap"
    if source != snapshot.name:
        snapshot = stored / f"{source}.snap"
        raftctl(restored, "snapshot", "save", snapshot, "--data-dir", stored / source)
    raftctl(restored, "snapshot", "verify", snapshot)
    target = (f"1={restored[1].directory}", "--cluster", "new", "--members", restored.members)
    raftctl(restored, "snapshot", "restore", snapshot, *target)
    restored.start()
    assert_has_all_data(restored[1])
    assert_session_continues(restored[1])
