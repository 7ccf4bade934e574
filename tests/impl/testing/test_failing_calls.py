"""Every call of the operating system can fail in the simulator, and a node outlives each."""

from __future__ import annotations

import ast
import asyncio
import errno
import fcntl
import os
import threading
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest

from impl.consensus.background_free import free
from impl.consensus.storage.files import DirectoryInUse, StorageError, exists, lock
from impl.testing.faults import failing_calls
from impl.testing.simulator.clusters import agree
from tests.support.processes import ROOT

OF_A_NODE = "consensus", "embedding", "store/server", "store/redis", "store/monitoring"
MODULES = {"os", "fcntl", "shutil", "socket", "mmap", "select", "subprocess", "tempfile"}
UNLISTED_OF_PATHS = {"symlink_to", "hardlink_to", "readlink", "lchmod", "samefile", "owner"}
"""All other methods of ``Path`` end in a call that can fail."""
HIDING_ERRORS = {"exists", "is_file", "is_dir"}
"""These methods of ``Path`` take any error for a missing file, from Python 3.14 on."""
MADE_OF_OTHERS = """
    shutil.rmtree shutil.copytree shutil.copyfileobj
    tempfile.TemporaryFile tempfile.NamedTemporaryFile tempfile.TemporaryDirectory tempfile.mkdtemp
"""
ELSEWHERE = "os.fsync fcntl.fcntl socket.getaddrinfo"
"""``filesystem`` and ``names`` have their failures."""
NO_FAILURE = "os.close os.access os.getpid os.geteuid os.strerror os.register_at_fork"
"""Linux releases a descriptor even if ``close`` fails, and ``access`` raises nothing."""
NOT_SIMULATED = "fcntl.ioctl socket.socket socket.socketpair select.poll subprocess.Popen os.dup2"
"""They need real sockets or processes: those of scripts, of systemd, and of a fork."""


def calls_in_the_source() -> set[str]:
    files = [file for part in OF_A_NODE for file in (ROOT / "impl" / part).rglob("*.py")]
    found = set()
    for node in (node for file in files for node in ast.walk(ast.parse(file.read_text("utf-8")))):
        match node:
            case ast.Call(ast.Attribute(ast.Name(module), name)) if module in MODULES:
                found.add(f"{module}.{name}")
            case ast.ImportFrom(module, names) if module in MODULES:
                found.update(f"{module}.{each.name}" for each in names)
            case ast.Call(ast.Attribute(attr=name), []) if name in HIDING_ERRORS:
                found.add(f"Path.{name}")
            case ast.Call(ast.Attribute(attr=name)) if name in UNLISTED_OF_PATHS:
                found.add(f"Path.{name}")
    return found


def test_every_call_in_the_source_can_fail_or_has_a_reason() -> None:
    failing = {f"{call.owner.__name__}.{call.name}" for call in failing_calls.CALLS}
    excused = " ".join([MADE_OF_OTHERS, ELSEWHERE, NO_FAILURE, NOT_SIMULATED]).split()
    assert calls_in_the_source() - failing == set(excused)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_a_cluster_recovers_once_calls_stop_failing(run_scenario, monkeypatch, seed) -> None:
    monkeypatch.setattr(failing_calls, "FIRST_CHANCE", 0.1)
    failures = []

    async def scenario(operator, *nodes):
        until = operator.loop.now + 20
        operator.loop.random.seed(seed)
        failing_calls.FailingCalls(operator, lambda: operator.loop.now < until, failures.append)
        while operator.loop.now < until:
            node = operator.loop.random.choice(nodes)
            await node.ask("INCR", "count")
            await node.ask("RAFT", "COMPACT")
            await asyncio.sleep(0.2)
        await asyncio.sleep(15)
        for node in nodes:
            assert await node.ask("SET", "key", "value") == b"OK"
        await agree(operator.loop, nodes)
        assert [problem for node in nodes for problem in node.problems()] == []

    run_scenario(scenario)
    assert len(failures) > 5


def failing_stat(monkeypatch, suffix: str, number: int = 0) -> None:
    """Let one ``stat`` of a file fail, after this number of others."""
    stat, numbers = os.stat, count()

    def once(path, **more):
        if str(path).endswith(suffix) and next(numbers) == number:
            raise OSError(errno.ENOMEM, os.strerror(errno.ENOMEM))
        return stat(path, **more)

    monkeypatch.setattr(os, "stat", once)


@pytest.mark.parametrize("number", [0, 1])
def test_one_failed_stat_does_not_count_as_a_lost_file(run_scenario, monkeypatch, number) -> None:
    async def scenario(_, node, *others):
        failing_stat(monkeypatch, "journal.db-wal", number)
        with pytest.raises(StorageError, match="Cannot allocate memory"):
            node.process.storage.check_files()
        assert node.process.storage.gone is None
        assert await node.ask("SET", "key", "value") == b"OK"

    run_scenario(scenario)


def test_a_file_that_cannot_be_examined_is_not_missing(tmp_path, monkeypatch) -> None:
    failing_stat(monkeypatch, "file")
    with pytest.raises(StorageError, match="Cannot allocate memory"):
        exists(tmp_path / "file")
    assert not exists(tmp_path / "file")


def test_a_failure_of_locking_is_not_blamed_on_another_process(tmp_path: Path, monkeypatch) -> None:
    held = lock(tmp_path / "lock")
    with pytest.raises(DirectoryInUse):
        lock(tmp_path / "lock")
    os.close(held)
    monkeypatch.setattr(fcntl, "flock", Mock(side_effect=OSError(errno.ENOLCK, "No locks")))
    with pytest.raises(OSError, match="No locks"):
        lock(tmp_path / "lock")


def test_memory_is_freed_without_a_thread(monkeypatch) -> None:
    monkeypatch.setattr(threading.Thread, "start", Mock(side_effect=RuntimeError))
    free(objects := [object()])
    assert objects == []
