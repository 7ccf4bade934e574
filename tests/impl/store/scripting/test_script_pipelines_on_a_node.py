"""Pipelines of scripts on a real node, whose worker runs ahead: beside Redis, and at limits."""

import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest
import redis

from tests.support.processes import PATIENCE_S, SLOW, Nodes
from tests.support.redis_commands import real_redis

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("processes")]

COMMON = [
    "return redis.call('INCR', KEYS[1])",
    "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'EX', 9000)",
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0",
    "redis.call('APPEND', KEYS[1], 1) return redis.call('MGET', KEYS[1], KEYS[2])",
    "redis.pcall('RENAME', KEYS[1], KEYS[2]) return redis.call('EXISTS', KEYS[1], KEYS[2])",
    "redis.call('SET', KEYS[1], 7) return {err = 'MINE and the change stays'}",
]
RARE = [
    "return redis.call('INCRBY', 'key' .. ARGV[1], 2)",
    "redis.call('SELECT', 1) return redis.call('INCR', KEYS[1])",
    "redis.call('SET', KEYS[2], #cmsgpack.pack(KEYS)) return cjson.encode({ARGV, bit.bxor(5, 3)})",
    "redis.setresp(3) redis.call('DEL', KEYS[1]) return type(redis.call('GET', KEYS[1]))",
    "redis.call('DEL', KEYS[2]) return {redis.call('GET', KEYS[2]) == false, redis.call('DBSIZE')}",
    "return redis.call('STRLEN', KEYS[1])",
]
COUNT = "EVAL", COMMON[0], 1, "n"
EXCESSES = [
    "while true do end",
    "string.find(('a'):rep(3e5), ('a?'):rep(3e5))",  # overflows the stack of C
    "string.rep('x', 2^30)",
    "local function f() return f() end f()",
    "redis.call('APPEND', KEYS[1], ('x'):rep(2000))",
    "for i = 1, 1e4 do redis.call('INCR', KEYS[1]) end",
]


@pytest.fixture
def client(tmp_path):
    nodes = Nodes(tmp_path, 1, **SLOW, max_value="1000", request_timeout="30s")
    try:
        nodes.start()
        yield redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S, protocol=2)
    finally:
        nodes.stop()


def replies_to(client, commands) -> list:
    """Send a pipeline. Errors are alike, since their texts differ between versions of Redis."""
    pipeline = client.pipeline(transaction=False)
    for words in commands:
        pipeline.execute_command(*words)
    replies = pipeline.execute(raise_on_error=False)
    return ["error" if isinstance(reply, Exception) else reply for reply in replies]


def random_command(random: Random) -> tuple:
    first, second = (f"key{random.randrange(4)}" for _ in range(2))
    if random.random() < 0.07:
        return random.choice([("SET", first, 1), ("DEL", first), ("SELECT", random.randrange(2))])
    return "EVAL", random.choice(5 * COMMON + RARE), 2, first, second, random.randrange(4)


@pytest.mark.skipif(not shutil.which("redis-server"), reason="redis-server is not installed")
def test_long_pipelines_get_the_replies_of_redis(client, tmp_path):
    with real_redis(tmp_path):
        theirs = redis.Redis(unix_socket_path=str(tmp_path / "redis.sock"), protocol=2)
        for random in map(Random, range(10)):
            commands = [random_command(random) for _ in range(300)]
            assert replies_to(client, commands) == replies_to(theirs, commands)


def test_a_script_at_a_limit_leaves_no_trace_and_harms_no_other(client):
    stop, counted = threading.Event(), []

    def count() -> None:
        while not stop.wait(0.01):
            counted.extend(replies_to(client, 8 * [COUNT]))

    def slowest_read() -> float:
        slowest = 0.0
        while not stop.wait(0.01):
            began = time.monotonic()
            client.get("n")
            slowest = max(slowest, time.monotonic() - began)
        return slowest

    with ThreadPoolExecutor(4) as threads:
        reader, *counters = map(threads.submit, [slowest_read, count, count, count])
        try:
            for excess in EXCESSES:
                source = f"redis.call('INCRBY', KEYS[1], 1e6) pcall(function() {excess} end)"
                commands = [*20 * [COUNT], ("EVAL", source, 1, "n"), *20 * [COUNT]]
                replies = replies_to(client, commands)
                assert replies.pop(20) == "error", excess
                counted += replies
        finally:
            stop.set()
    for counter in counters:
        counter.result()
    assert {*counted} == {*range(1, int(client.get("n")) + 1)}
    assert len(counted) == int(client.get("n"))
    assert reader.result() < 1.5, "the endless script takes at least 2 s"
