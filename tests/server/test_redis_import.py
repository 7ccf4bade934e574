"""Moving in from a running Redis, in several runs, while it is still used."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
import redis

from impl.cli.redis_import import BYTES_AT_ONCE
from tests.support.processes import PATIENCE_S, Nodes, free_port
from tests.support.redis_commands import real_redis

pytestmark = [
    pytest.mark.slow,
    pytest.mark.xdist_group("processes"),
    pytest.mark.skipif(shutil.which("redis-server") is None, reason="Redis is not installed"),
]


def test_strings_move_in_as_often_as_it_takes(nodes: Nodes, tmp_path: Path) -> None:
    port = free_port()
    source = f"redis://127.0.0.1:{port}"
    with (
        real_redis(tmp_path, port),
        redis.Redis(port=port) as old,
        redis.Redis(port=port, db=3) as other,
        redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S) as new,
    ):

        def run(*words: str, code: int = 0) -> dict[int, tuple[int, ...]]:
            """What was done, by databases: copied, unchanged, deleted, left out."""
            done = nodes.run("import", source, *words, "-w", "json")
            assert done.returncode == code, done.stderr
            assert "such as 'queue'" in done.stderr or not code
            rows = [tuple(row.values()) for row in json.loads(done.stdout)]
            return {number: counts for number, *counts in rows}

        old.mset({f"key {number}": number for number in range(1200)} | {b"\r\n\xff": b"\0", "": ""})
        old.set("short", "lived", px=100_000)
        other.set("a", 1)
        assert run() == {0: [1203, 0, 0, 0], 3: [1, 0, 0, 0]}
        assert new.mget("key 7", b"\r\n\xff", "") == [b"7", b"\0", b""]
        assert 50_000 < new.pttl("short") <= 100_000
        assert new.pttl("key 7") == -1
        new.set("mine", 1)
        old.delete("key 1")
        old.set("key 2", "new")
        old.persist("short")
        old.expire("key 3", 1000)
        old.lpush("queue", "job")
        assert run(code=5) == {0: [3, 1199, 0, 1], 3: [0, 1, 0, 0]}
        assert (new.exists("key 1", "mine"), new.get("key 2"), new.pttl("short")) == (2, b"new", -1)
        assert new.ttl("key 3") > 900
        old.delete("queue")
        assert run("--delete") == {0: [0, 1202, 2, 0], 3: [0, 1, 0, 0]}
        assert new.exists("key 1", "mine", "key 2") == 1
        source += "/3"
        assert run() == {3: [0, 1, 0, 0]}


def test_values_around_the_size_of_a_batch_all_arrive(nodes: Nodes, tmp_path: Path) -> None:
    port = free_port()
    sizes = [BYTES_AT_ONCE // parts + more for parts in (1, 2) for more in (-1, 0, 1)]
    with (
        real_redis(tmp_path, port),
        redis.Redis(port=port) as old,
        redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S) as new,
    ):
        old.mset({size: bytes(size) for size in sizes})
        assert nodes.run("import", f"redis://127.0.0.1:{port}").returncode == 0
        assert [new.strlen(size) for size in sizes] == sizes


def test_a_user_who_may_not_look_deletes_nothing(nodes: Nodes, tmp_path: Path) -> None:
    port = free_port()
    with (
        real_redis(tmp_path, port),
        redis.Redis(port=port) as old,
        redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S) as new,
    ):
        old.acl_setuser(
            "me", enabled=True, passwords="+p@", keys="*", commands=["+scan", "+dbsize"]
        )
        new.set("mine", 1)
        done = nodes.run("import", f"redis://me:p%40@127.0.0.1:{port}/0", "--delete")
        assert (done.returncode, "NOPERM" in done.stderr) == (1, True), done.stderr
        assert new.exists("mine")


@pytest.mark.parametrize("source", ["redis://", "http://host", "redis://host/x", "redis://host:x"])
def test_what_is_no_redis_is_refused(nodes: Nodes, source: str) -> None:
    assert nodes.run("import", source).returncode == 2
