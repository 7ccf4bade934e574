"""Every call of the operating system can fail in the simulator, and a node outlives each."""

import ast
import asyncio
import errno
import fcntl
import os
import threading
from contextlib import closing, nullcontext, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from unittest.mock import Mock, patch

import apsw
import pytest

from checked_raft import Replicated, command
from impl.consensus.background_free import free
from impl.consensus.member import open_directory
from impl.consensus.storage.files import DirectoryInUse, StorageDamaged, StorageError, exists, lock
from impl.consensus.storage.snapshots import SnapshotFileWriter
from impl.consensus.storage.writer_threads import SnapshotThread
from impl.store.config.sources import configure
from impl.store.redis.scripts.eval_commands import LONG_REPLY
from impl.testing.faults import failing_calls
from impl.testing.simulator.clusters import agree
from impl.testing.simulator.filesystem import SqliteFile
from tests.support.processes import ROOT, free_port

OF_A_NODE = "consensus", "embedding", "store/server", "store/redis", "store/monitoring"
MODULES = {"os", "fcntl", "shutil", "socket", "mmap", "select", "subprocess", "tempfile"}
UNLISTED_OF_PATHS = {"symlink_to", "hardlink_to", "readlink", "lchmod", "samefile", "owner"}
"""All other methods of ``Path`` end in a call that can fail."""
HIDING_ERRORS = {"exists", "is_file", "is_dir"}
"""These methods of ``Path`` take any error for a missing file."""
MADE_OF_OTHERS = """
    shutil.rmtree shutil.copytree shutil.copyfileobj
    tempfile.TemporaryFile tempfile.NamedTemporaryFile tempfile.TemporaryDirectory tempfile.mkdtemp
"""
ELSEWHERE = "os.fsync fcntl.fcntl socket.getaddrinfo"
"""``filesystem`` and ``names`` have their failures."""
NO_FAILURE = "os.close os.access os.getpid os.geteuid os.strerror os.register_at_fork os.urandom"
"""Linux releases a descriptor even if ``close`` fails, ``access`` raises nothing, and ``urandom``
needs no descriptor."""
NOT_SIMULATED = "fcntl.ioctl socket.socket socket.socketpair select.poll subprocess.Popen os.dup2"
"""They need real sockets or processes. For those of scripts, the whole exchange fails instead."""


@dataclass
class Tally:
    """A replicated counter."""

    count: int = 0

    @command
    def add(self) -> int:
        self.count += 1
        return self.count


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
    monkeypatch.setattr(failing_calls, "SHARE_OF_CALLS", 1)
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


def test_a_node_starts_however_likely_its_calls_are_to_fail(run_scenario, monkeypatch) -> None:
    monkeypatch.setattr(failing_calls, "CHANCE_AT_START", 1)

    async def scenario(operator, node, *_):
        failing_calls.FailingCalls(operator, lambda: False, print)
        node.kill()
        node.start()
        await asyncio.sleep(5)
        assert await node.ask("SET", "key", "value") == b"OK"

    run_scenario(scenario)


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


@pytest.mark.parametrize("name", ["xRead", "xFileSize", "xWrite", "xSync"])
def test_a_journal_outlives_each_failure_while_it_is_reopened(run_scenario, name) -> None:
    original = getattr(SqliteFile, name)

    def reopen(storage, failing: int) -> bool:
        """Let one call fail, after this number of others. Return whether there were so many."""
        calls = count()

        def once(*arguments):
            if next(calls) == failing:
                raise apsw.IOError("disk I/O error")
            return original(*arguments)

        storage._journal.last_stamps = {}  # as after a failed stat
        with patch.object(SqliteFile, name, once), suppress(StorageError):
            storage.check_files()
        return next(calls) > failing

    async def scenario(_, node, *others):
        storage, failing = node.process.storage, 0
        while reopen(storage, failing):
            storage.check_files()
            assert storage.gone is None, f"call {failing} has failed"
            failing += 1
        assert failing > 0
        await asyncio.sleep(3)
        assert node.problems() == {}
        assert await node.ask("SET", "key", "value") == b"OK"

    run_scenario(scenario)


def test_a_failed_write_of_a_file_object_is_simulated(run_scenario, monkeypatch) -> None:
    monkeypatch.setattr(failing_calls, "FIRST_CHANCE", 0.3)
    monkeypatch.setattr(failing_calls, "RARE_CHANCE", 0)
    monkeypatch.setattr(failing_calls, "SHARE_OF_CALLS", 1)
    monkeypatch.setattr(failing_calls, "SPELLS_S", [0])
    failures = []

    async def scenario(operator, node, *_):
        calls = failing_calls.FailingCalls(operator, lambda: True, failures.append)
        calls._chosen = failing_calls.OF_OPEN_FILES
        for _ in range(10):
            await node.ask("INCR", "count")
            await node.ask("RAFT", "COMPACT")
        calls._chosen = ()

    run_scenario(scenario)
    assert any(failure.startswith("write() in ChunkWriter") for failure in failures)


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


def test_a_long_reply_of_a_script_needs_no_thread(run_scenario) -> None:
    async def scenario(operator, node, *_):
        operator.loop.start_default_thread = Mock(side_effect=RuntimeError)
        script = f"redis.call('INCR', KEYS[1]); return string.rep('x', {LONG_REPLY + 1})"
        assert await node.ask("EVAL", script, 1, "count") == (LONG_REPLY + 1) * b"x"
        assert operator.loop.start_default_thread.called

    run_scenario(scenario)


def test_a_failed_download_does_not_fail_a_compaction(run_scenario) -> None:
    async def scenario(_, node, *others):
        assert await node.ask("SET", "key", "value") == b"OK"
        error = StorageError("the snapshot of n2 arrived damaged")
        node.raft._fetching._fail(error, node.raft.server.commit_index + 100)
        assert node.raft.snapshot_failure
        assert b"snapshot_index" in await node.ask("RAFT", "COMPACT")

    run_scenario(scenario)


def test_a_member_writes_and_compacts_without_any_thread(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(threading.Thread, "start", Mock(side_effect=RuntimeError))

    async def use() -> int:
        members = {1: f"127.0.0.1:{free_port()}"}
        async with Replicated(Tally, member=1, members=members, data_dir=tmp_path / "n1") as own:
            await own.call(Tally.add)
            await own.compact()
            return await own.call(Tally.add)

    assert asyncio.run(asyncio.wait_for(use(), 20)) == 2


def test_a_journal_that_cannot_be_created_is_not_corrupt(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(apsw, "Connection", Mock(side_effect=apsw.CantOpenError("no descriptor")))
    flags = {"member": "1", "members": "1=127.0.0.1:1", "data_dir": str(tmp_path / "n1")}
    with pytest.raises(StorageError, match="no descriptor") as failure:
        open_directory(configure(flags, {}, None).settings)
    assert not isinstance(failure.value, StorageDamaged)


def test_a_failed_attempt_at_a_snapshot_keeps_no_later_file(tmp_path: Path) -> None:
    flags = {"member": "1", "members": "1=127.0.0.1:1", "data_dir": str(tmp_path / "n1")}

    async def attempts(storage) -> None:
        thread, results = SnapshotThread(storage, 1 << 20), asyncio.Queue()
        for content, is_finished in (b"new", False), (b"old", True), (b"new", True):
            failing = patch.object(SnapshotFileWriter, "finish", side_effect=StorageError)
            with nullcontext() if is_finished else failing:
                thread.save(iter([content]), results.put_nowait)
                data = await results.get()
        storage._snapshots.remove_before(data)
        await thread.close()

    with closing(open_directory(configure(flags, {}, None).settings)) as storage:
        storage.load()
        asyncio.run(attempts(storage))
    assert len([*(tmp_path / "n1" / "snapshots").iterdir()]) == 1
