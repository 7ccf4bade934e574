"""Operating a cluster of real processes: membership changes, health reports, and TLS."""

import json
import os
import shutil
import signal
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from impl.consensus.backup.saved_snapshots import verify
from impl.store.server.offline_backup import read_state
from tests.impl import DATA
from tests.support.processes import PATIENCE_S, SLOW, Node, Nodes, eventually, free_port

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]


@pytest.fixture
def own_nodes(tmp_path: Path) -> Iterator[Nodes]:
    """Start a private cluster, for a test that changes the membership."""
    cluster = Nodes(tmp_path, 3, **SLOW)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


class Load:
    """A client that increments one key until it is stopped, and counts the outcomes."""

    def __init__(self, port: int) -> None:
        self.acknowledged = 0
        self.unknown = 0
        self._port = port
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        client = redis.Redis(port=self._port, socket_timeout=PATIENCE_S)
        while not self._stop.is_set():
            try:
                client.incr("load")
                self.acknowledged += 1
            except redis.RedisError, OSError:
                self.unknown += 1
                self._stop.wait(0.05)

    def end(self) -> None:
        """Stop the client."""
        self._stop.set()
        self._thread.join()


def rows(nodes: Nodes, *words: str) -> list[dict[str, Any]]:
    done = nodes.run(*words, "-w", "json")
    assert done.returncode == 0, done.stderr
    found: list[dict[str, Any]] = json.loads(done.stdout)
    return found


def refusal(port: int, *words: str) -> str:
    """Return the error that a node gives to a RAFT command, or "" if it succeeds."""
    try:
        redis.Redis(port=port).execute_command("RAFT", *words)
    except redis.ResponseError as error:
        return str(error)
    return ""


def test_membership_changes_under_load_lose_no_acknowledged_write(own_nodes: Nodes) -> None:
    nodes = own_nodes
    follower = nodes.follower()
    load = Load(follower.clients)
    try:
        four = nodes.new(4)
        four.start(nodes.members, "--join", "true")
        eventually(lambda: four.get("/livez")[0] == 200, "the new node listens")
        assert "waits to be added" in refusal(four.clients, "MEMBER", "LIST")
        where = f"4=127.0.0.1:{four.peers}"
        dry = rows(nodes, "member", "add", where, "--dry-run")[0]
        assert (dry["after"], dry["quorum_after"], dry["done"]) == ([1, 2, 3, 4], 3, False)

        assert rows(nodes, "member", "add", where, "--learner")[0]["done"]
        eventually(lambda: four.status()["commit_index"] > 0, "the learner is brought up to date")
        roles = {row["member"]: row["role"] for row in rows(nodes, "member", "list")}
        assert roles[4] == "learner"
        assert rows(nodes, "member", "promote", "4")[0]["after"] == [1, 2, 3, 4]
        for node in nodes.values():
            reported = redis.Redis(port=node.clients).execute_command("RAFT", "MEMBER", "LIST")
            assert {row["member"] for row in json.loads(reported)} == {1, 2, 3, 4}, node.member

        least = load.acknowledged
        saved = nodes.directory / "saved"
        assert nodes.run("snapshot", "save", str(saved)).returncode == 0
        most = load.acknowledged + load.unknown + 1  # one write may be in flight
        found = read_state(verify(saved)).query(0, ("get", b"load"))
        assert isinstance(found, bytes)
        assert 0 < least <= int(found) <= most

        leader = nodes.leader()
        assert leader is not four
        rest = [m for m in (1, 2, 3, 4) if m != leader.member]
        assert rows(nodes, "member", "remove", str(leader.member))[0]["after"] == rest
        eventually(lambda: nodes[rest[0]].status()["members"] == rest, "the leader is removed")
        for words in (["MEMBER", "LIST"], ["SNAPSHOT", "TAKE", "SERIAL"]):
            eventually(
                lambda words=words: "removed" in refusal(leader.clients, *words),  # type: ignore[misc]
                "the removed node refers the operator to the other members",
            )
        leader.signal(signal.SIGTERM)
        assert leader.wait() == 0
        endpoint = f"127.0.0.1:{nodes[rest[0]].clients}"
        shown = {row["node"] for row in rows(nodes, "status", "--endpoints", endpoint)}
        assert shown == set(rest), "a removed node that was stopped is not listed"

        dead = next(m for m in rest if m not in (follower.member, nodes.leader().member))
        nodes[dead].kill()
        five = nodes.new(5)
        five.start(nodes.members, "--join", "true")
        eventually(lambda: five.get("/livez")[0] == 200, "the new node listens")
        replaced = rows(nodes, "member", "replace", str(dead), f"5=127.0.0.1:{five.peers}")[0]
        assert replaced["after"] == sorted({*rest, 5} - {dead})
    finally:
        load.end()
    value = int(redis.Redis(port=five.clients, decode_responses=True).get("load") or 0)
    assert load.acknowledged > 0
    assert load.acknowledged <= value <= load.acknowledged + load.unknown


def test_a_down_member_is_shown_and_an_unsafe_removal_is_rejected(nodes: Nodes) -> None:
    leader = nodes.leader()
    down = next(m for m in nodes if nodes[m] is not leader)
    nodes[down].kill()
    other = next(m for m in nodes if m not in (down, leader.member))
    eventually(lambda: any(p["problem"] for p in leader.status()["peers"]), "the leader notices it")
    unsafe = nodes.run("member", "remove", str(other))
    assert unsafe.returncode == 1
    assert "only 1 of the resulting 2 members are reachable, and 2 are needed" in unsafe.stderr
    for member in {*nodes} - {down}:
        eventually(lambda: nodes[member].get("/readyz")[0] == 200, "it is ready")  # noqa: B023
    reported = {row["endpoint"]: row["problem"] for row in rows(nodes, "status")}
    assert reported.pop(f"127.0.0.1:{nodes[down].clients}") == "connection refused"
    assert [*reported.values()] == ["", ""]
    assert nodes.run("health").returncode == 1
    alone = "--endpoints", f"127.0.0.1:{leader.clients}"
    assert nodes.run("health", *alone).returncode == 1
    eventually(lambda: not nodes.run("health", *alone, "--endpoints-only").returncode, "healthy")
    nobody = f"127.0.0.1:{free_port()}"
    assert nodes.run("health", "--endpoints", nobody).returncode == 3
    assert nodes.run("status", "--endpoints", nobody).returncode == 3
    assert nodes.run("get", "a", "--endpoints", nobody).returncode == 3


def test_a_node_that_is_cut_off_is_not_ready(nodes: Nodes) -> None:
    survivor = nodes.follower()
    eventually(lambda: survivor.get("/readyz") == (200, "ok\n"), "it is ready")
    for member in nodes:
        if nodes[member] is not survivor:
            nodes[member].signal(signal.SIGSTOP)
    eventually(lambda: survivor.get("/readyz")[0] == 503, "it is not ready")
    assert survivor.get("/livez") == (200, "ok\n")
    assert survivor.get("/readyz?serial")[0] == 200
    for member in nodes:
        nodes[member].signal(signal.SIGCONT)
    eventually(lambda: survivor.get("/readyz")[0] == 200, "it is ready again")
    assert "raft_has_leader 1.0" in survivor.get("/metrics")[1]


def test_cli_data_snapshot_bench_and_log_commands_work_end_to_end(nodes: Nodes) -> None:
    assert nodes.run("set", "k", "v").stdout == "OK\n"
    assert nodes.run("get", "k").stdout == "v\n"
    binary = os.fsdecode(b"k\xff")
    assert nodes.run("set", binary, "v").returncode == 0
    assert redis.Redis(port=nodes[1].clients).get(b"k\xff") == b"v"
    assert nodes.run("del", "k", binary).stdout == "2\n"
    missing = nodes.run("get", "k")
    assert (missing.returncode, missing.stdout) == (1, "")
    nodes.run("set", "k", "v")
    saved = str(nodes.directory / "saved")
    assert rows(nodes, "snapshot", "save", saved)[0]["keys"] == 1
    assert nodes.run("snapshot", "verify", saved).returncode == 0
    measured = {
        row["kind"]: row for row in rows(nodes, "bench", "--seconds", "0.3", "--reads", "0.5")
    }
    assert all(measured[kind]["requests"] for kind in ("read", "write")), measured
    assert all(row["p50_ms"] <= row["p99_ms"] <= row["max_ms"] for row in measured.values())
    with redis.Redis(port=nodes[1].clients) as client:
        assert client.dbsize() == 1  # bench removed its keys
        client.set("bench:7", "precious")
        refused = nodes.run("bench", "--seconds", "0.1")
        assert (refused.returncode, "use another --prefix" in refused.stderr) == (1, True)
        assert client.get("bench:7") == b"precious"
        client.delete("bench:7")
        load = nodes.begin("bench", "--seconds", "60")
        eventually(lambda: client.dbsize() > 1, "it has begun")
        load.terminate()
        assert (load.wait(20), client.dbsize()) == (128 + signal.SIGTERM, 1), "nothing is left"
    dump = rows(nodes, "log", "dump")
    assert any("commands" in str(row["holds"]) for row in dump)
    for name in ("raft_commit_seconds_count", "raft_sync_seconds_count"):
        assert sum(node.metric(name) for node in nodes.values()) >= 3, name
    for kind, least in (("write", 3), ("read", 2), ("admin", 2)):
        reported = sum(n.metric("raft_commands_total", kind=kind) for n in nodes.values())
        assert reported >= least, kind


def test_cluster_works_with_mutual_tls_and_a_client_password(tmp_path: Path) -> None:
    certificates = tmp_path / "certs"
    secret = tmp_path / "password"
    secret.write_text("hush\n")
    cluster = Nodes(tmp_path, 2, **SLOW, password_file=str(secret))
    made = cluster.run("dev-certs", str(certificates), "-n", "2")
    assert made.returncode == 0, made.stderr
    ca = str(certificates / "ca.crt")
    for member in cluster:
        own = str(certificates / f"member-{member}")
        cluster[member].settings |= {
            "cert": f"{own}.crt",
            "key": f"{own}.key",
            "peer-cert": f"{own}.crt",
            "peer-key": f"{own}.key",
            "peer-cacert": ca,
        }
    try:
        cluster.start()
        access = ["--cacert", ca, "--password-file", str(secret)]
        endpoint = f"localhost:{cluster[1].clients}"
        assert cluster.run("set", "k", "v", "--endpoints", endpoint, *access).stdout == "OK\n"
        unknown = cluster.run("get", "k", "--endpoints", endpoint, "--cacert", ca)
        assert unknown.returncode == 1
        assert "NOAUTH" in unknown.stderr
        for program in cluster.values():
            assert "hush" not in program.log
        _a_client_cannot_speak_to_a_peer_port(cluster, certificates)
        assert cluster.run("dev-certs", str(tmp_path / "new"), "-n", "2").returncode == 0
        shutil.copytree(tmp_path / "new", certificates, dirs_exist_ok=True)
        get = "get", "k", "--endpoints", endpoint, *access
        eventually(lambda: cluster.run(*get).stdout == "v\n", "it shows the new certificate")
    finally:
        cluster.stop()


def _a_client_cannot_speak_to_a_peer_port(cluster: Nodes, certificates: Path) -> None:
    """Assert that a certificate from the same CA is rejected if it names no member."""
    from impl.consensus.transport.wire import HANDSHAKE, VERSION, Hello
    from spec.state import ServerId

    hello = Hello(version=VERSION, cluster_id="raft", sender=ServerId(2), receiver=ServerId(1))
    context = ssl.create_default_context(cafile=certificates / "ca.crt")
    context.load_cert_chain(certificates / "client.crt", certificates / "client.key")
    import socket

    with (
        socket.create_connection(("127.0.0.1", cluster[1].peers), timeout=10) as plain,
        context.wrap_socket(plain, server_hostname="localhost") as connection,
    ):
        connection.sendall(HANDSHAKE.frame(hello))
        assert connection.recv(1) == b""
    eventually(lambda: "certificate does not name n2" in cluster[1].log, "the refusal is logged")
    assert cluster[1].metric("raft_rejected_frames_total", reason="certificate") >= 1


def test_leadership_is_transferred_on_demand_and_at_shutdown(nodes: Nodes) -> None:
    leader, successor = nodes.leader(), nodes.follower()
    before = leader.metric("raft_leader_changes_total")
    assert before >= 1
    done = nodes.run("transfer", str(successor.member))
    assert (done.returncode, done.stdout) == (0, f"member {successor.member} is the leader\n"), (
        done.stderr
    )
    assert nodes.leader() is successor
    term, before_the_end = successor.status()["term"], len(successor.log)
    successor.signal(signal.SIGTERM)
    assert successor.wait() == 0
    assert "leadership transfer failed" not in successor.log[before_the_end:]
    assert nodes.leader() is not successor
    assert leader.status()["term"] > term
    assert leader.metric("raft_leader_changes_total") >= before + 2


def test_sighup_reloads_the_log_level_and_reports_settings_that_need_a_restart(
    tmp_path: Path,
) -> None:
    cluster = Nodes(tmp_path, 1, heartbeat="30ms")
    settings = tmp_path / "settings.toml"
    password = tmp_path / "password"
    password.write_text("old")
    settings.write_text(f'log-level = "warning"\npassword-file = "{password}"\n')
    node = cluster[1]

    def accepts_password(word: str) -> bool:
        try:
            return bool(
                redis.Redis(port=node.clients, password=word, retry=Retry(NoBackoff(), 0)).ping()
            )
        except redis.AuthenticationError:
            return False

    try:
        node.start(cluster.first, "--config", str(settings))
        eventually(cluster.leader, "it leads itself")
        assert "became leader" not in node.log
        password.write_text("new")
        assert [accepts_password(word) for word in ("old", "new")] == [True, False]
        settings.write_text(
            f'log-level = "info"\nheartbeat = "20ms"\nmax-clients = 7\npassword-file = "{password}"'
        )
        node.signal(signal.SIGHUP)
        eventually(lambda: "log-level is info, it was warning" in node.log, "the change is logged")
        needs_restart = "needed to apply the changes to max-clients"  # a flag still wins
        eventually(lambda: needs_restart in node.log, "the needed restart is logged")
        assert [accepts_password(word) for word in ("old", "new")] == [False, True]
        settings.write_text('log-level = "loud"\n')
        node.signal(signal.SIGHUP)
        eventually(
            lambda: "'loud' is unknown" in node.log, "the invalid setting is logged and ignored"
        )
        assert node.metric("raft_problem", kind="settings") == 1
        assert _is_ready(node)
    finally:
        cluster.stop()


def test_a_directory_of_an_older_format_is_refused_in_one_line(tmp_path: Path) -> None:
    cluster = Nodes(tmp_path, 1)
    shutil.copytree(DATA / "format-1", cluster[1].directory)
    cluster[1].start(cluster.first)
    assert cluster[1].wait() == 1
    (line,) = [line for line in cluster[1].log.splitlines() if "settings:" not in line]
    assert "written in format 1, and this version reads formats 2" in line


def _is_ready(node: Node) -> bool:
    return node.get("/readyz")[0] == 200
