"""Client libraries against real nodes: redis-py in RESP2 and RESP3, and ours during crashes."""

import asyncio
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, cast

import hiredis
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError, Sentinel

from impl.client import Client
from tests.support.processes import PATIENCE_S, Nodes, eventually
from tests.support.redis_commands import ask, encoded

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]


def connected(port: int, protocol: int) -> Any:
    return redis.Redis(port=port, protocol=protocol, socket_timeout=PATIENCE_S)


def test_redis_py_works_on_any_node_with_resp2_and_resp3(nodes: Nodes) -> None:
    for node, protocol in ((nodes.leader(), 2), (nodes.follower(), 3)):
        client = connected(node.clients, protocol)
        assert client.set("a", 1)
        assert client.set("a", 5, nx=True) is None
        with client.pipeline(transaction=False) as pipeline:  # commands keep their order
            replies = pipeline.set("k", 1).get("k").set("k", 2).get("k").execute()
        assert replies == [True, b"1", True, b"2"]
        with client.pipeline(transaction=True) as pipeline:
            assert pipeline.incr("a").incrby("a", 3).get("a").execute() == [2, 5, b"5"]
        counted = [client.transaction(lambda p: add_one(p, "a"), "a") for _ in range(2)]
        assert counted == [[True], [True]]
        assert client.get("a") == b"7"
        assert client.set("short", "x", px=100_000)
        assert 0 < client.pttl("short") <= 100_000
        assert client.pexpire("short", 10)
        eventually(lambda client=client: client.get("short") is None, "the key has expired")
        assert set(client.scan_iter()) == {b"a", b"k"}
        assert client.client_info()["addr"].startswith("127.0.0.1:")


def add_one(pipeline: Any, key: str) -> None:
    """Increment a key in a redis-py transaction, whose WATCH has already been sent."""
    value = int(pipeline.get(key))
    pipeline.multi()
    pipeline.set(key, value + 1)


def test_a_url_selects_the_database(nodes: Nodes) -> None:
    def client(number: int) -> Any:
        return redis.Redis.from_url(f"redis://127.0.0.1:{nodes.follower().clients}/{number}")

    for number in (0, 1, 15):
        client(number).set("name", number)
    client(1).set("short", "x", px=200)
    with client(15).pipeline(transaction=True) as pipeline:
        assert pipeline.incr("name").get("name").execute() == [16, b"16"]
    eventually(lambda: client(1).dbsize() == 1, "the key has expired")
    assert [client(number).get("name") for number in (0, 1, 2, 15)] == [b"0", b"1", None, b"16"]
    assert client(1).flushdb()
    left = {"db0", "db15"}
    eventually(lambda: client(15).info("keyspace").keys() == left, "the node has applied it too")
    with pytest.raises(redis.ResponseError, match="DB index is out of range"):
        client(16).ping()


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_blocked_reader_sees_a_write_to_another_node(nodes: Nodes, protocol: int) -> None:
    port = nodes.follower().clients
    reader = connected(port, protocol)
    writer = connected(nodes.leader().clients, 2)
    began = time.monotonic()
    assert not reader.xread({"watch:w": "$"}, block=100)
    assert time.monotonic() - began >= 0.1
    found: list[Any] = []
    waiting = threading.Thread(target=lambda: found.append(reader.xread({"watch:w": "$"}, block=0)))
    waiting.start()
    eventually(lambda: connected(port, 2).info()["blocked_clients"] == 1, "it waits")
    writer.set("other", "x")
    writer.set("w1", "y")
    waiting.join(20)
    assert not waiting.is_alive()
    (entries,) = found[0].values() if protocol == 3 else [found[0][0][1]]
    ((_, fields),) = entries if protocol == 2 else entries[0]
    assert fields == {b"op": b"set", b"key": b"w1", b"value": b"y"}


def test_redis_py_locks_are_mutually_exclusive(nodes: Nodes) -> None:
    for node in nodes.values():
        lock = connected(node.clients, 2).lock("lock", timeout=100)
        assert lock.acquire()
        assert lock.owned()
        assert not connected(nodes.leader().clients, 3).lock("lock").acquire(blocking=False)
        assert lock.extend(50)
        assert 100_000 < connected(node.clients, 2).pttl("lock") <= 150_000
        assert lock.reacquire()
        lock.release()
        assert lock.acquire()
        connected(node.clients, 2).set("lock", "somebody else's")
        with pytest.raises(redis.exceptions.LockNotOwnedError):
            lock.release()
        connected(node.clients, 2).delete("lock")

    def visit(port: int) -> None:
        client = connected(port, 2)
        for _ in range(5):
            with client.lock("lock", timeout=100, sleep=0.002):
                client.set("visits", int(client.get("visits") or 0) + 1)

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(visit, [node.clients for node in nodes.values()] * 2))
    assert connected(nodes.leader().clients, 2).get("visits") == b"30"


def test_a_running_script_does_not_block_the_node(nodes: Nodes) -> None:
    node = nodes.leader()
    client = connected(node.clients, 2)
    count = client.register_script("return redis.call('incrby', KEYS[1], ARGV[1])")
    assert [count(["a"], [2], connected(n.clients, 3)) for n in nodes.values()] == [2, 4, 6]
    with client.pipeline(transaction=False) as pipeline:
        count(["a"], [1], pipeline)
        assert pipeline.get("a").execute() == [7, b"7"]
    with ThreadPoolExecutor() as pool:
        endless, answered = pool.submit(client.eval, "while true do end", 0), 0
        while not endless.done():
            client.get("a")
            answered += 1
    assert str(endless.exception()).startswith("the script was stopped after 2 s")
    assert answered > 5, "the node kept serving"
    assert count(["a"], [1]) == 8, "scripts work again"


def test_the_script_process_exits_with_its_node(nodes: Nodes) -> None:
    node = nodes.follower()
    assert connected(node.clients, 2).eval("return 1", 0) == 1
    assert node.process is not None
    number = node.process.pid
    (child,) = Path(f"/proc/{number}/task/{number}/children").read_text("ascii").split()
    node.kill()
    eventually(lambda: not Path(f"/proc/{child}").exists(), "the process has ended")


def test_redis_py_sentinel_client_follows_a_failover(nodes: Nodes) -> None:
    ports = [node.clients for node in nodes.values()]
    sentinel = Sentinel([("127.0.0.1", port) for port in ports], socket_timeout=PATIENCE_S)
    master = sentinel.master_for("mymaster", socket_timeout=PATIENCE_S)
    leader = nodes.leader()

    def all_know_the_topology() -> bool:
        return all(
            node.sentinel_masters()["mymaster"]["port"] == leader.clients
            and len(node.sentinel_slaves("mymaster")) == 2
            and (node.execute_command("ROLE")[0] == b"master") == (port == leader.clients)
            for node, port in zip(sentinel.sentinels, ports, strict=True)
        )

    eventually(all_know_the_topology, "every node knows all client addresses")
    assert sentinel.discover_master("raft") == ("127.0.0.1", leader.clients)
    with pytest.raises(MasterNotFoundError):
        sentinel.discover_master("another")
    assert master.set("a", 1)
    subscriber = connected(nodes.follower().clients, 2).pubsub()
    subscriber.subscribe("+switch-master")
    assert subscriber.get_message(timeout=60)["type"] == "subscribe"
    leader.kill()
    eventually(lambda: master.set("a", 2), "the client has found the next leader")
    port = nodes.leader().clients
    assert sentinel.discover_master("mymaster") == ("127.0.0.1", port)
    assert sentinel.slave_for("mymaster", socket_timeout=PATIENCE_S).get("a") == b"2"
    before = [b"127.0.0.1", b"%d" % leader.clients]
    while before[1] != b"%d" % port:  # there may have been another leader meanwhile
        name, *places = subscriber.get_message(timeout=60)["data"].split()
        if name == b"mymaster":
            assert places[:2] == before
            before = places[2:]


class Multiplexer:
    """A client that follows the leader as StackExchange.Redis does.

    It trusts a sentinel only if INFO identifies it as one. It has a connection to every node,
    records the role of each when it connects, and checks again only when a connection is closed.
    """

    def __init__(self, sentinels: list[int]) -> None:
        self.sentinels = [socket.create_connection(("127.0.0.1", port)) for port in sentinels]
        for one in self.sentinels:
            self.ask(one, "SENTINEL MASTERS")
            assert b"role:" in self.ask(one, "INFO replication")
            assert b"redis_mode:sentinel" in self.ask(one, "INFO server")
        leader = self.ask(self.sentinels[0], "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")
        others = self.ask(self.sentinels[0], "SENTINEL REPLICAS mymaster")
        ports = [int(leader[1]), *(int(other[other.index(b"port") + 1]) for other in others)]
        self.nodes = {port: self.probe(port) for port in ports}
        assert self.ask(self.nodes[ports[0]][0], "ROLE")[0] == b"master"

    @staticmethod
    def ask(one: socket.socket, command: str) -> Any:
        """Send a command and return its reply."""
        return ask(one, hiredis.Reader(), tuple(command.encode().split()))

    @classmethod
    def probe(cls, port: int) -> tuple[socket.socket, bool]:
        """Connect to a node; return the socket and whether the node reports the master role."""
        one = socket.create_connection(("127.0.0.1", port))
        for command in ("CLIENT SETNAME me", "CONFIG GET timeout", "SENTINEL MASTERS"):
            assert not isinstance(cls.ask(one, command), hiredis.ReplyError)
        leads = b"role:master" in cls.ask(one, "INFO replication")
        assert b"redis_mode:standalone" in cls.ask(one, "INFO server")
        assert "cluster support disabled" in str(cls.ask(one, "CLUSTER NODES"))
        return one, leads

    def set(self, value: int) -> int:
        """Write to the presumed leader, and return its port."""
        for port, (one, _) in list(self.nodes.items()):
            with suppress(BlockingIOError):
                if not one.recv(1, socket.MSG_DONTWAIT):
                    one.close()
                    self.nodes[port] = self.probe(port)
        (leader,) = (port for port, (_, leads) in self.nodes.items() if leads)
        assert self.ask(self.nodes[leader][0], f"SET a {value}") == b"OK"
        return leader

    def close(self) -> None:
        """Close the connections."""
        for one in (*self.sentinels, *(one for one, _ in self.nodes.values())):
            one.close()


def test_stackexchange_style_client_notices_a_leader_change(nodes: Nodes) -> None:
    leader, next_one = nodes.leader(), nodes.follower()
    ports = [node.clients for node in nodes.values()]
    with redis.Redis(port=leader.clients, single_connection_client=True) as another:
        number = another.client_id()
        alone, is_master = Multiplexer.probe(next_one.clients)
        assert is_master, "otherwise a client that knows only this address could not write"
        alone.close()
        client = eventually(lambda: Multiplexer(ports), "the nodes know all addresses")
        with closing(client):
            assert client.set(1) == leader.clients
            assert nodes.run("transfer", str(next_one.member)).returncode == 0
            eventually(
                lambda: client.set(2) == next_one.clients, "the client has found the new leader"
            )
        assert another.client_id() == number, (
            "clients that do not ask for the leader stay connected"
        )


def test_client_reply_pause_and_tracking_commands_work_on_a_follower(nodes: Nodes) -> None:
    node, other = nodes.follower(), connected(nodes.leader().clients, 2)
    reader = hiredis.Reader()
    with socket.create_connection(("127.0.0.1", node.clients), PATIENCE_S) as one:

        def replies(*commands: str, count: int = 1) -> list[object]:
            for command in commands:
                one.sendall(encoded(*command.encode().split()))
            return [ask(one, reader, ()) for _ in range(count)]

        one.sendall(encoded(b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", b"nobody"))
        assert one.recv(99) == b"*-1\r\n", "a null array, not a null string"
        assert replies("CLIENT REPLY SKIP", "SET a 1", "GET a") == [b"1"]
        assert replies("WAIT 1 0", "OBJECT ENCODING a", "MEMORY USAGE no", count=3) == [
            1,
            b"int",
            None,
        ]
        assert replies("CLIENT REPLY OFF", "SET a 2", "PING", "CLIENT REPLY ON") == [b"OK"]
        assert replies("CLIENT PAUSE 100000 WRITE", "GET a", count=2) == [b"OK", b"2"]
        one.sendall(encoded(b"SET", b"a", b"3"))
        with redis.Redis(port=node.clients) as operator:
            assert operator.get("a") == b"2"
            assert operator.client_pause(1, all=False)
            eventually(lambda: operator.info()["blocked_clients"] == 1, "the write is still paused")
            assert operator.client_unpause()
        assert replies() == [b"OK"]
        assert replies("HELLO 3", "GET a", count=2)[1] == b"3", "the node has applied it"
        assert replies("CLIENT TRACKING ON BCAST PREFIX a") == [b"OK"]
        other.mset({"b": 1, "a": 4})
        assert replies() == [[b"invalidate", [b"a"]]]
        assert replies("GET a") == [b"4"]


COUNT = """
local number = (redis.call('GET', KEYS[1]) or 0) + 1
redis.call('SET', KEYS[1], number)
return number
"""


def test_script_increments_are_applied_once_across_a_leader_crash(nodes: Nodes) -> None:
    """Uses redis-py, which sees failures, and our client, which retries and sees none."""
    ended = threading.Event()
    ports = [node.clients for node in nodes.values() for _ in range(2)]
    counted: list[list[int]] = [[] for _ in (*ports, "ours")]

    def count(port: int, numbers: list[int]) -> int:
        """Collect the numbers that this client gets; return how many calls failed."""
        client = redis.Redis(port=port, retry=Retry(NoBackoff(), 0), socket_timeout=PATIENCE_S)
        script = client.register_script(COUNT)
        failed = 0
        while not ended.is_set():
            try:
                numbers.append(cast(int, script(["n"])))
            except redis.RedisError:
                failed += 1
                time.sleep(0.02)
        return failed

    async def count_by_our_client(numbers: list[int]) -> int:
        addresses = [f"127.0.0.1:{port}" for port in ports]
        async with Client(addresses, timeout_s=PATIENCE_S) as client:
            while not ended.is_set():
                numbers.append(cast(int, await client.write("EVAL", COUNT, 1, "n")))
        return 0

    def wait_for_progress() -> None:
        before = [len(numbers) for numbers in counted]
        eventually(
            lambda: all(len(n) > b + 5 for n, b in zip(counted, before, strict=True)),
            "every client has made progress",
        )

    with ThreadPoolExecutor(len(counted)) as pool:
        counting = [pool.submit(count, *client) for client in zip(ports, counted[:-1], strict=True)]
        counting.append(pool.submit(asyncio.run, count_by_our_client(counted[-1])))
        try:
            wait_for_progress()
            leader = nodes.leader()
            leader.kill()
            nodes.leader()
            leader.start(nodes.members)
            wait_for_progress()
        finally:
            ended.set()
        failed = sum(one.result() for one in counting)
    acknowledged = [number for numbers in counted for number in numbers]
    total = int(connected(leader.clients, 2).get("n"))
    assert len(set(acknowledged)) == len(acknowledged) <= total <= len(acknowledged) + failed
