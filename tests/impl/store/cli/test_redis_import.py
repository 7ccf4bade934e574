"""Importing from a running Redis, in several runs, while it is still in use."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
from click.testing import CliRunner

from impl.store.cli.redis_import import BATCH_BYTES, Copy, import_command
from tests.support.processes import PATIENCE_S, Nodes, free_port
from tests.support.redis_commands import real_redis

pytestmark = [
    pytest.mark.slow,
    pytest.mark.xdist_group("processes"),
    pytest.mark.skipif(shutil.which("redis-server") is None, reason="Redis is not installed"),
]


def test_the_import_of_strings_can_be_repeated(nodes: Nodes, tmp_path: Path) -> None:
    port = free_port()
    source = f"redis://127.0.0.1:{port}"
    with (
        real_redis(tmp_path, port),
        redis.Redis(port=port) as old,
        redis.Redis(port=port, db=3) as other,
        redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S) as new,
    ):

        def run(*words: str, code: int = 0) -> dict[int, tuple[int, ...]]:
            """Import, and return the keys copied, unchanged, deleted and skipped per database."""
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
        copied, unchanged, *rest = run("--delete")[0]
        assert (copied + unchanged, *rest) == (1202, 2, 0)
        assert copied <= 1  # on a busy machine, the key with a time to live may be written again
        assert new.exists("key 1", "mine", "key 2") == 1
        source += "/3"
        assert run() == {3: [0, 1, 0, 0]}


def test_values_around_the_size_of_a_batch_all_arrive(nodes: Nodes, tmp_path: Path) -> None:
    port = free_port()
    sizes = [BATCH_BYTES // parts + more for parts in (1, 2) for more in (-1, 0, 1)]
    with (
        real_redis(tmp_path, port),
        redis.Redis(port=port) as old,
        redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S) as new,
    ):
        old.mset({size: bytes(size) for size in sizes})
        assert nodes.run("import", f"redis://127.0.0.1:{port}").returncode == 0
        assert [new.strlen(size) for size in sizes] == sizes


@pytest.fixture
def pair(nodes: Nodes, tmp_path: Path) -> Iterator[tuple[redis.Redis, redis.Redis, str]]:
    """Yield an empty Redis, a cluster with the key ``mine``, and the address of Redis."""
    port = free_port()
    with (
        real_redis(tmp_path, port),
        redis.Redis(port=port) as old,
        redis.Redis(port=nodes.leader().clients, socket_timeout=PATIENCE_S) as new,
    ):
        new.flushall()
        new.set("mine", 1)
        yield old, new, f"127.0.0.1:{port}"


def test_a_user_without_access_to_all_keys_deletes_nothing(nodes: Nodes, pair) -> None:
    old, new, address = pair
    old.set("public", 1)
    old.acl_setuser("me", enabled=True, passwords="+p@", keys=["public"], commands=["+@read"])
    done = nodes.run("import", f"redis://me:p%40@{address}/0", "--delete")
    assert (done.returncode, "NOPERM" in done.stderr) == (4, True), done.stderr
    assert new.exists("mine", "public") == 2


def test_an_empty_unreadable_or_stale_source_is_rejected(nodes: Nodes, pair) -> None:
    old, new, address = pair

    def refusal(url: str, *flags: str) -> str:
        done = nodes.run("import", url, *flags)
        assert (done.returncode, new.keys()) == (1, [b"mine"]), done.stderr
        return done.stderr

    assert "is empty" in refusal(f"redis://{address}", "--delete")
    old.set("theirs", 1)
    old.acl_setuser("me", enabled=True, passwords="+p", keys="*", commands=["+@read", "+ping"])
    assert "NOPERM" in refusal(f"redis://me:p@{address}")  # it cannot see the other databases
    old.replicaof("127.0.0.1", free_port())
    assert "link is down" in refusal(f"redis://{address}")
    assert "allow the Redis user to run INFO" in refusal(f"redis://me:p@{address}/0", "--delete")


def test_a_copy_does_not_expire_before_its_original(nodes: Nodes, pair) -> None:
    old, new, address = pair
    old.set("lock", "A", px=101_500)
    new.set("lock", "A", px=100_000)
    assert nodes.run("import", f"redis://{address}?db=0").returncode == 0
    assert new.pttl("lock") > old.pttl("lock") - 500


@pytest.mark.parametrize(("deletes", "loses_keys"), [(False, False), (False, True), (True, False)])
def test_import_handles_a_restart_of_the_source_redis(
    nodes: Nodes, pair, tmp_path: Path, monkeypatch, deletes: bool, loses_keys: bool
) -> None:
    old, new, address = pair
    old.mset(dict.fromkeys(map(str, range(2000)), "v"))
    if not loses_keys:
        old.save()
    take = Copy._copy_batch

    async def restart_once(copy: Copy, keys: list[bytes]) -> None:
        await take(copy, keys)
        monkeypatch.undo()
        old.shutdown(nosave=True)
        stack.enter_context(real_redis(tmp_path, int(address.partition(":")[2])))

    monkeypatch.setattr(Copy, "_copy_batch", restart_once)
    target = ["--endpoints", f"127.0.0.1:{nodes.leader().clients}"]
    with ExitStack() as stack:
        done = CliRunner().invoke(import_command, [address, *target, *["--delete"] * deletes])
    assert done.exit_code == (4 if deletes or loses_keys else 0), done.output
    assert new.exists("mine")
    assert loses_keys or new.dbsize() == 2001


@pytest.mark.parametrize(
    ("commands", "is_loss"),
    [
        (["FLUSHALL"], True),
        (["FLUSHDB", "MSET c 1 d 1 e 1"], True),
        (["SWAPDB 0 1", "MSET c 1 d 1 e 1"], True),
        (["DEL a"], True),
        (["PEXPIREAT volatile 1"], False),
    ],
    ids=str,
)
def test_nothing_is_deleted_if_the_source_loses_keys_during_the_import(
    nodes: Nodes, pair, monkeypatch, commands: list[str], is_loss: bool
) -> None:
    old, new, address = pair
    old.mset({"a": 1, "b": 1})
    old.set("volatile", 1, ex=1000)
    run = Copy.run

    async def change_source(copy: Copy, size: int) -> None:
        await run(copy, size)
        for command in commands:
            old.execute_command(*command.split())

    monkeypatch.setattr(Copy, "run", change_source)
    target = ["--endpoints", f"127.0.0.1:{nodes.leader().clients}"]
    done = CliRunner().invoke(import_command, [address, *target, "--delete"])
    assert (done.exit_code, new.dbsize()) == ((4, 4) if is_loss else (0, 2)), done.output


@pytest.mark.parametrize(
    "source",
    [
        *("redis://", "http://host", "redis://host/secret", "redis://host:secret"),
        *("redis://me:ab/secret@host", "redis://me:1?secret@host", "redis://me:1#secret@host"),
        *("redis://me:[secret]@host:x", "redis://host?password=secret", "redis://host/1?db=2"),
    ],
)
def test_malformed_url_is_rejected_without_echoing_its_password(source: str) -> None:
    done = CliRunner().invoke(import_command, [source])
    assert (done.exit_code, "secret" in done.output) == (2, False)


@pytest.mark.skipif(shutil.which("openssl") is None, reason="OpenSSL is not installed")
def test_a_ca_that_the_machine_trusts_need_not_follow_the_strict_rules(tmp_path, monkeypatch):
    """Such a CA lacks the extension for key usage, as does one of plain ``openssl req -x509``."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    issued = "-CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1"
    for name, more in ("ca", ""), ("source", f"{issued} -addext basicConstraints=CA:FALSE"):
        words = f"{new} -subj /CN={name} -keyout {name}.key -out {name}.crt {more}".split()
        subprocess.run(words, cwd=tmp_path, check=True, capture_output=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    with ExitStack() as running:
        clusters = {}
        tls = {"cert": str(tmp_path / "source.crt"), "key": str(tmp_path / "source.key")}
        for name, settings in ("source", tls), ("target", {}):
            (tmp_path / name).mkdir()
            clusters[name] = cluster = Nodes(tmp_path / name, 1, **settings)
            running.callback(cluster.stop)
            cluster.start()
        done = clusters["target"].run("import", f"rediss://{clusters['source'][1].address}/0")
    assert done.returncode == 0, done.stderr
