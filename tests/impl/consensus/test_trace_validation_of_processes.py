"""Recordings of real nodes pass trace validation when members join or lose their disks."""

import shutil
import signal

import pytest
import redis

from model_check.raft.replay.run import replay
from spec.recovery.identity import is_incarnation
from tests.support.processes import SLOW, Nodes, eventually

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]


def record(node, name):
    """Make a node record into a directory beside its data."""
    node.settings["record"] = str(node.directory.parent / "records" / name)


def write_everywhere(nodes):
    """Wait until every node is ready, and has taken a write."""
    for node in nodes.values():
        eventually(lambda node=node: node.get("/readyz")[0] == 200, f"n{node.member} is ready")
        with redis.Redis(port=node.clients) as client:
            eventually(lambda client=client: client.incr("k"), f"a write at n{node.member}")


def stop(node, how=signal.SIGTERM):
    """End the process of a node."""
    node.signal(how)
    node.wait()


@pytest.mark.parametrize(
    ("size", "how", "keeps_records"),
    [(2, signal.SIGTERM, True), (2, signal.SIGKILL, False), (3, signal.SIGKILL, True)],
)
def test_recording_with_a_replaced_disk_and_a_new_member_validates(
    tmp_path, size, how, keeps_records
):
    nodes = Nodes(tmp_path, size, **SLOW)
    try:
        for node in nodes.values():
            record(node, f"n{node.member}")
        nodes.start()
        write_everywhere(nodes)
        lost = nodes.leader()
        stop(lost, how)
        shutil.rmtree(lost.directory)
        if not keeps_records:
            record(lost, "successor")
        lost.start(nodes.first)
        if size == 2:
            (survivor,) = (str(node.member) for node in nodes.values() if node is not lost)
            eventually(
                lambda: nodes.run("member", "takeover", survivor).returncode == 0, "it took over"
            )
        write_everywhere(nodes)
        new = nodes.new(size + 1)
        record(new, "new")
        new.start(nodes.members, "--join", "true")
        where = f"{new.member}=127.0.0.1:{new.peers}"
        eventually(lambda: nodes.run("member", "add", where).returncode == 0, "it is added")
        write_everywhere(nodes)
        for node in nodes.values():
            stop(node)
    finally:
        nodes.stop()
    found = replay([tmp_path / "records"])
    assert (found.unexplained, found.violation) == ("", None)
    assert [*map(is_incarnation, found.members)] == [False] * size + [True] * 2
