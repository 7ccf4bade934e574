"""Three real processes on loopback: third-party clients, crashes, and malformed input."""

import resource
import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import redis

from impl.consensus.transport.wire import LENGTH
from tests.support.processes import PATIENCE_S, Node, Nodes, eventually, limit_files
from tests.support.redis_commands import encoded

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

REDIS_CLI = shutil.which("redis-cli")
REDIS_BENCHMARK = shutil.which("redis-benchmark")


def client(node: Node, patience_s: float = PATIENCE_S) -> redis.Redis:
    """Return a client of one node."""
    return redis.Redis(port=node.clients, socket_timeout=patience_s)


def write(node: Node, key: str, value: str) -> None:
    """Retry a write until it succeeds; the value may be written twice."""
    with client(node) as connection:
        eventually(lambda: connection.set(key, value), f"SET {key} at n{node.member}")


def read(node: Node, key: str) -> bytes | None:
    """Retry a read until it is answered."""
    found: list[bytes | None] = []
    with client(node) as connection:

        def is_answered() -> bool:
            found.append(connection.get(key))
            return True

        eventually(is_answered, f"GET {key} at n{node.member}")
    return found[-1]


def test_every_node_accepts_reads_and_writes(nodes: Nodes) -> None:
    for node in nodes.values():
        write(node, f"k{node.member}", "v")
    for node in nodes.values():
        with client(node) as connection:
            assert connection.mget("k1", "k2", "k3") == [b"v"] * 3
    with client(nodes.follower()) as connection, connection.pipeline(transaction=True) as pipe:
        assert pipe.set("a", 1).incr("a").get("a").execute() == [True, 2, b"2"]
    with client(nodes.leader()) as connection, connection.pipeline(transaction=False) as pipe:
        pipe.set("a", 5).get("a").incr("a").get("a")
        assert pipe.execute() == [True, b"5", 6, b"6"]


@pytest.mark.skipif(REDIS_CLI is None, reason="redis-cli is not installed")
def test_redis_cli_works_with_every_node(nodes: Nodes) -> None:
    assert REDIS_CLI is not None
    for node in nodes.values():
        base = [REDIS_CLI, "-p", str(node.clients)]
        for words, reply in ((["SET", "x", "1"], "OK"), (["GET", "x"], "1")):
            run = subprocess.run(
                [*base, *words], capture_output=True, text=True, timeout=PATIENCE_S
            )
            assert run.stdout.strip() == reply


def test_info_has_the_fields_that_redis_tools_expect(nodes: Nodes) -> None:
    write(node := nodes.follower(), "a", "1")
    with client(node) as connection:
        assert connection.get("a") == b"1"  # this node has applied it, too
        info = connection.info()
    assert (info["role"], info["redis_mode"], info["cluster_enabled"]) == (
        "slave",
        "standalone",
        0,
    )
    assert info["master_port"] == nodes.leader().clients
    assert info["db0"]["keys"] > 0
    for number in ("used_memory", "total_commands_processed", "total_connections_received"):
        assert info[number] > 0
    assert info["blocked_clients"] == 0


def test_time_has_microsecond_resolution(nodes: Nodes) -> None:
    with client(nodes.follower()) as connection:
        for ask in (connection.time, lambda: connection.eval("return redis.call('time')", 0)):
            assert any(int(ask()[1]) % 1000 for _ in range(5))


@pytest.mark.skipif(REDIS_BENCHMARK is None, reason="redis-benchmark is not installed")
def test_redis_benchmark_completes(nodes: Nodes) -> None:
    assert REDIS_BENCHMARK is not None
    command = [REDIS_BENCHMARK, "-p", str(nodes.leader().clients), "-t", "set,get"]
    command += ["-n", "2000", "-c", "64", "-q"]
    run = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert run.returncode == 0
    assert "SET" in run.stdout
    assert "GET" in run.stdout


def test_clients_over_the_memory_limit_are_closed_while_others_are_served(nodes: Nodes) -> None:
    node = nodes.follower()
    write(node, "large", "x" * 1_000_000)
    unfinished = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$16000000\r\n" + bytes(6 << 20)
    greedy = [
        socket.create_connection(("127.0.0.1", node.clients), timeout=PATIENCE_S) for _ in range(8)
    ]
    with ExitStack() as stack:
        for connection in map(stack.enter_context, greedy):
            with suppress(ConnectionError):
                connection.sendall(unfinished)
        unread = stack.enter_context(socket.create_connection(("127.0.0.1", node.clients)))
        unread.sendall(encoded(b"GET", b"large") * 100)
        assert read(node, "large") == b"x" * 1_000_000
    eventually(lambda: "warning" in node.log and "clients held 33554432 bytes" in node.log, "why")


def test_a_command_beyond_the_limits_gets_an_error(nodes: Nodes) -> None:
    with client(nodes.leader()) as connection:
        for size in (9 << 20, 20 << 20):
            with pytest.raises(redis.ResponseError, match=r"too long: (at most|max-value is) \d+"):
                connection.set("a", bytes(size))
        assert connection.mset({f"m{number}": 1 for number in range(70_000)})
        assert connection.mget("m0", "m69999") == [b"1", b"1"]


def test_killing_all_nodes_loses_no_acknowledged_write(nodes: Nodes) -> None:
    for number in range(20):
        write(nodes[1 + number % 3], f"k{number}", str(number))
    for node in nodes.values():
        node.kill()
    for node in nodes.values():
        node.start(nodes.members)
    assert [read(nodes[1], f"k{n}") for n in range(20)] == [b"%d" % n for n in range(20)]


def test_malformed_input_closes_only_its_own_connection(nodes: Nodes) -> None:
    node = nodes[1]
    hostile = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\x80\x04\x95" + b"\xff" * 200,
        LENGTH.pack(2**32 - 1),
        LENGTH.pack(40) + b"\xc1" * 40,
        b"*2000000000\r\n$-5\r\n",
    ]
    for port in (node.peers, node.clients):
        for data in hostile:
            with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE_S) as connection:
                connection.sendall(data)
                connection.shutdown(socket.SHUT_WR)
                while connection.recv(4096):
                    pass
    assert node.process is not None
    assert node.process.poll() is None
    write(node, "a", "1")
    assert "closed the connection with unknown peer" in node.log


def test_clients_that_never_read_use_bounded_memory_and_block_no_others(nodes: Nodes) -> None:
    node = nodes.leader()
    with client(node) as connection:
        connection.set("large", bytes(1_000_000))
    before = resident_bytes(node)
    never_read = [socket.create_connection(("127.0.0.1", node.clients)) for _ in range(10)]
    try:
        for one in never_read:
            one.sendall(encoded(b"GET", b"large") * 300)
        write(node, "a", "1")
        assert resident_bytes(node) - before < 200 << 20, "3 GB were asked for"
        one = never_read[0]
        one.sendall(encoded(b"SET", b"a", b"2") + encoded(b"GET", b"a") + encoded(b"QUIT"))
        with one.makefile("rb") as replies:
            reply = b"$1000000\r\n%b\r\n" % bytes(1_000_000)
            assert all(replies.read(len(reply)) == reply for _ in range(300))
            assert replies.read() == b"+OK\r\n$1\r\n2\r\n+OK\r\n"
    finally:
        for one in never_read:
            one.close()


@pytest.mark.parametrize(("word", "times"), [(b"COMMAND", 300), (b"INFO", 2000)])
def test_long_pipeline_does_not_starve_other_clients(nodes: Nodes, word: bytes, times: int) -> None:
    node = nodes.leader()
    with client(node) as polite, socket.create_connection(("127.0.0.1", node.clients)) as greedy:
        greedy.sendall(encoded(word) * times + encoded(b"ECHO", b"that is all"))
        greedy.setblocking(False)
        end, served = b"", 0
        while not end.endswith(b"that is all\r\n"):
            polite.get("a")
            served += 1
            with suppress(BlockingIOError):
                end = (end + greedy.recv(1 << 24))[-100:]
        assert served > 5, "the other client is served before the pipeline finishes"


def resident_bytes(node: Node) -> int:
    assert node.process is not None
    pages = Path(f"/proc/{node.process.pid}/statm").read_text(encoding="utf-8").split()[1]
    return int(pages) * resource.getpagesize()


def test_a_second_process_cannot_use_the_same_directory(nodes: Nodes) -> None:
    second = Node(member=1, directory=nodes[1].directory)
    second.start(f"1=127.0.0.1:{second.peers}")
    assert second.wait() != 0
    assert "is used by process" in nodes[1].log
    write(nodes[1], "a", "1")


def test_sigterm_stops_a_node_with_exit_code_0(nodes: Nodes) -> None:
    write(nodes[1], "a", "1")
    for node in nodes.values():
        node.signal(signal.SIGTERM)
    assert [node.wait() for node in nodes.values()] == [0, 0, 0]


def test_a_full_disk_on_the_leader_does_not_stop_the_cluster(nodes: Nodes) -> None:
    former = nodes.leader()
    with client(former) as connection:
        connection.set("a", "0")
        limit_files(former, 1)
        assert connection.set("a", "1"), "the others have stored it"
        eventually(lambda: nodes.leader() is not former, "another node leads")
        for number in range(5):
            assert connection.set("a", number)
            assert connection.get("a") == b"%d" % number
        assert former.get("/readyz")[0] == 503
        limit_files(former, resource.RLIM_INFINITY)
        eventually(lambda: former.get("/readyz")[0] == 200, "the disk has space again")
        assert connection.get("a") == b"4"
