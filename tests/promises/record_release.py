"""Record what a release stores, as a fixture for the tests of stored data.

Usage: ``python -m tests.promises.record_release COMMIT SOURCE``, where SOURCE is a checkout of the
commit. The archive has the directories ``n1`` to ``n3`` of a stopped cluster, each with a snapshot
and later log entries, and ``saved.snap``, which was saved after the last write.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import redis

from tests.support.processes import SLOW, Nodes, eventually

DATA = Path(__file__).with_name("data")
IN_2100_MS = 4_102_444_800_000
BINARY = bytes(range(256))


def record(commit: str, source: Path, directory: Path) -> None:
    """Run a cluster from the source in the directory, and archive its files."""
    nodes = Nodes(directory, 3, **SLOW)
    for node in nodes.values():
        node.root = source
    endpoints = ",".join(f"127.0.0.1:{node.clients}" for node in nodes.values())
    environment = os.environ | {"PYTHONPATH": str(source), "RAFTCTL_ENDPOINTS": endpoints}

    def raftctl(*words: str) -> None:
        command = [sys.executable, "-m", "impl", *words]
        subprocess.run(command, cwd=source, env=environment, check=True)

    def wait_for_followers() -> None:
        last = nodes.leader().status()["last_index"]
        eventually(
            lambda: all(node.status()["applied_index"] >= last for node in nodes.values()),
            "all nodes have applied the log",
        )

    try:
        nodes.start()
        port = nodes.leader().clients
        with redis.Redis("127.0.0.1", port) as client, redis.Redis("127.0.0.1", port, 3) as other:
            client.mset({f"k{i}": i for i in range(20)})
            client.set("binary", BINARY)
            client.set("expires", "in 2100", pxat=IN_2100_MS)
            other.set("early", "database 3")
            assert client.execute_command("SESSION", "OPEN") == 1
            client.execute_command("SESSION", "CALL", 1, 1, 1, "INCR", "counter")
            wait_for_followers()
            raftctl("compact")
            client.delete("k0")
            client.pipeline().set("k1", "changed").set("late1", "x").execute()
            client.set("late2", "y", pxat=IN_2100_MS + 1)
            other.set("late", "database 3")
            client.execute_command("SESSION", "CALL", 1, 2, 1, "INCR", "counter")
        wait_for_followers()
        raftctl("snapshot", "save", str(directory / "saved.snap"))
        for node in nodes.values():
            assert 0 < node.status()["snapshot_index"] < node.status()["last_index"]
        for node in nodes.values():
            node.signal(signal.SIGTERM)
            assert node.wait() == 0
    finally:
        nodes.stop()
    DATA.mkdir(exist_ok=True)
    with tarfile.open(DATA / f"{commit}.tar.gz", "w:gz") as archive:
        for name in ("n1", "n2", "n3", "saved.snap"):
            archive.add(directory / name, name, filter=without_owner)


def without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """Remove the local user and group from an archive member."""
    return member.replace(uid=0, gid=0, uname="", gname="", deep=False)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        record(sys.argv[1], Path(sys.argv[2]).resolve(), Path(folder))
