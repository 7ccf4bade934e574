"""``cluster up`` for a new user: it starts, stops, restarts, and reports errors clearly."""

import re
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
import redis
from click.testing import CliRunner

from impl.__main__ import main
from impl.store.cli.local_cluster import LocalCluster
from tests.support.processes import PATIENCE_S, ROOT, eventually, free_port

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]


def up(directory: Path, *options: str) -> subprocess.Popen[str]:
    """Start ``cluster up`` as a subprocess, which the caller must stop."""
    return subprocess.Popen(
        [sys.executable, "-m", "impl", "cluster", "up", "--data-dir", str(directory), *options],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def error_of(directory: Path, *options: str) -> str:
    """Run ``cluster up``, expect exit code 1, and return its last error line."""
    done = CliRunner().invoke(main, ["cluster", "up", "--data-dir", str(directory), *options])
    assert done.exit_code == 1
    return done.stderr.splitlines()[-1]


def client_of(line: str) -> redis.Redis:
    """Return a client of the node that an output line describes."""
    return redis.Redis(port=int(line.rsplit(":", 1)[1]), socket_timeout=10)


def test_a_cluster_restarts_with_its_data(tmp_path: Path) -> None:
    """A node that was removed is not started again."""
    for names in (["n1", "n2", "n3"], ["n1", "n3"]):
        process = up(tmp_path, "--port", str(free_port()))
        try:
            assert process.stdout is not None
            assert process.stderr is not None
            begins = process.stderr.readline()
            assert begins.startswith(f"starting {', '.join(names)} of cluster ")
            assert str(tmp_path) in begins
            lines = [process.stdout.readline() for _ in names]
            assert [line[:2] for line in lines] == names, lines
            assert process.stderr.readline().startswith("all of them: http://127.0.0.1:")
            before = eventually(lambda: [client_of(lines[0]).get("a")], "a read")  # noqa: B023
            assert before == [None if "n2" in names else b"1"]
            http = re.findall(r"http://127.0.0.1:(\d+)", "".join(lines))
            assert len(set(http)) == len(names)
            for port in http:
                with urllib.request.urlopen(f"http://127.0.0.1:{port}/livez") as reply:
                    assert reply.read() == b"ok\n"
            if "n2" in names:
                assert client_of(lines[1]).set("a", 1)
                assert error_of(tmp_path) == f"Error: {tmp_path} is used by process {process.pid}"
                endpoint = lines[0].rsplit("/", 1)[1].strip()
                remove = ["member", "remove", "2", "--endpoints", endpoint]
                eventually(lambda: not CliRunner().invoke(main, remove).exit_code, "done")  # noqa: B023
                notice = process.stdout.readline()
                assert notice.startswith("n2 was removed from the cluster: it is stopped")
        finally:
            process.send_signal(signal.SIGINT)
            rest = process.communicate(timeout=PATIENCE_S)
        assert (process.returncode, rest) == (0, ("", ""))
        logs = "".join(log.read_text(encoding="utf-8") for log in tmp_path.glob("*.log"))
        assert "did not take over in time" not in logs, "a leader waited for a stopped successor"


def test_startup_failure_message_names_the_nodes_log_file(tmp_path: Path) -> None:
    cluster = LocalCluster.open(tmp_path, size=1, port=free_port())
    cluster.stop()
    (tmp_path / "n1").write_text("no directory")
    assert error_of(tmp_path).endswith(f"see {tmp_path / 'n1.log'}")


def test_startup_errors_are_reported_in_one_line(tmp_path: Path) -> None:
    two, damaged, file = (tmp_path / name for name in ("two", "damaged", "file"))
    cluster = LocalCluster.open(two, size=2, port=free_port())
    cluster.stop()
    port = cluster.ports[2].peers
    with socket.create_server(("127.0.0.1", port)):
        text = f"Error: another program listens on port {port}, which n2 needs"
        assert error_of(two) == text
    assert "has a cluster of 2 nodes: omit -n" in error_of(two, "-n", "3")
    damaged.mkdir()
    (damaged / "cluster.json").write_text("{", encoding="utf-8")
    assert "has a damaged cluster.json" in error_of(damaged)
    file.touch()
    assert error_of(file) == f"Error: {file}: File exists"


def test_a_missing_dependency_prints_how_to_install_it() -> None:
    command = [sys.executable, "-S", "-m", "impl", "cluster", "up"]  # without site-packages
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert found.returncode == 1
    assert found.stderr.startswith("No module named 'click': in the clone, run")
    assert found.stderr.count("\n") == 1
