"""A failed read, or a lack of file descriptors, leaves no node stuck and blames no file."""

import asyncio
import errno
import os
import resource
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from unittest.mock import patch

import apsw
import pytest

from checked_raft import Replicated, command
from impl.consensus.storage.files import StorageDamaged, StorageError
from impl.consensus.storage.storage import open_storage
from impl.testing.simulator.background import until
from spec.state import Configuration
from tests.support.processes import free_port


@pytest.mark.parametrize("good_chunks", [0, 1])
def test_a_node_that_cannot_read_a_received_snapshot_stops(run_scenario, good_chunks) -> None:
    def failing(chunks, data):
        yield from [*chunks(data)][:good_chunks]
        raise OSError(errno.EIO, "Input/output error")

    async def scenario(operator, *_):
        leader, follower, _ = operator.by_role()
        follower.process.peers.is_cut_off = True
        await leader.ask("SET", "k", "new")
        await leader.ask("RAFT", "COMPACT")
        files = follower.raft._compaction.files
        with patch.object(files, "chunks", partial(failing, files.chunks)):
            follower.process.peers.is_cut_off = False
            await asyncio.sleep(3)
        assert "the snapshot cannot be loaded" in follower.reason
        await asyncio.sleep(3)
        assert await follower.ask("GET", "k") == b"new"

    run_scenario(scenario)


def test_a_node_stays_stopped_if_the_unreadable_snapshot_also_names_its_leader(run_scenario):
    async def scenario(operator, *_):
        leader, follower, _ = operator.by_role()
        raft = follower.raft

        def fail(_):
            raft._core.leader_id = None  # as after an election timeout during the download
            raise OSError(errno.EIO, "Input/output error")
            yield

        follower.process.peers.is_cut_off = True
        await leader.ask("SET", "k", "new")
        await leader.ask("RAFT", "COMPACT")
        with patch.object(raft._compaction.files, "chunks", fail):
            follower.process.peers.is_cut_off = False
            await until(operator.loop, lambda: raft._core.stopped, 3)
        assert raft.refusal.code == "SHUTDOWN"  # without it, new requests would hang
        await asyncio.sleep(6)

    run_scenario(scenario)


@dataclass
class Counter:
    """A replicated number."""

    value: int = 0

    @command
    def add(self) -> int:
        self.value += 1
        return self.value


@contextmanager
def free_descriptors(count):
    """Let this process open only so many more files."""
    limits, taken = resource.getrlimit(resource.RLIMIT_NOFILE), []
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(limits[0], 1024), limits[1]))
    try:
        with suppress(OSError):
            while True:
                taken.append(os.dup(2))
        for _ in range(count):
            os.close(taken.pop())
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        for descriptor in taken:
            os.close(descriptor)


@pytest.mark.slow
def test_a_lack_of_descriptors_is_no_corruption(tmp_path) -> None:
    place = {"member": 1, "members": {1: f"127.0.0.1:{free_port()}"}, "data_dir": tmp_path}

    async def run():
        async with Replicated(Counter, **place) as counter:
            await counter.call(Counter.add)
            with free_descriptors(0):
                await asyncio.sleep(1)
                assert "modified" not in str(counter.status().problems)
            assert await counter.call(Counter.add) == 2
        errors = []
        for count in range(5):
            try:
                with free_descriptors(count):
                    async with Replicated(Counter, **place):
                        pass
            except (StorageError, OSError) as error:
                errors.append(error)
        assert errors
        assert not any(isinstance(error, StorageDamaged) for error in errors)

    asyncio.run(run())


def open_and_close(directory) -> None:
    members = Configuration(old=frozenset({1}))
    open_storage(directory, cluster_id="raft", server_id=1, configuration=members).close()


def test_a_journal_that_another_program_has_open_is_not_corrupt(tmp_path) -> None:
    open_and_close(tmp_path)
    with closing(apsw.Connection(str(tmp_path / "store" / "journal.db"))) as reader:
        reader.execute("BEGIN; SELECT count(*) FROM journal").fetchall()
        with pytest.raises(StorageError, match="open in another program") as raised:
            open_and_close(tmp_path)
    assert not isinstance(raised.value, StorageDamaged)


@pytest.mark.parametrize("kind", apsw.Error.__subclasses__(), ids=lambda kind: kind.__name__)
def test_only_wrong_contents_of_a_journal_count_as_corruption(tmp_path, kind) -> None:
    open_and_close(tmp_path)
    with patch("apsw.Connection", side_effect=kind("why")), pytest.raises(StorageError) as raised:
        open_and_close(tmp_path)
    is_about_contents = kind in (apsw.CorruptError, apsw.NotADBError, apsw.SQLError)
    assert isinstance(raised.value, StorageDamaged) == is_about_contents
