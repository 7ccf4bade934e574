"""The recorder outlives failed calls of six kinds. Its thread does not run in the simulator."""

import asyncio
import errno
import io
import os
import threading
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest

from checked_raft import Replicated, command
from impl.consensus import trace_recording
from impl.consensus.storage.files import StorageError
from impl.consensus.trace_recording import Happened, Recorder, files_in, records_in
from spec.events import Restart
from spec.raft import SERVER, step
from tests.support.processes import free_port
from tests.support.spec.cluster import S1, Cluster

EVENTS = 6


@dataclass
class Tally:
    """A replicated counter."""

    count: int = 0

    @command
    def add(self) -> int:
        self.count += 1
        return self.count


def record(directory: Path) -> None:
    """Record a few restarts, in two files."""
    recorder = Recorder(directory, cluster="c", max_bytes=1 << 20)
    recorder.open()
    for _ in range(2):  # the states do not continue, so a second file begins
        server = Cluster(1, options=SERVER).servers[S1]
        for _ in range(EVENTS // 2):
            after, effects = step(SERVER, server, Restart())
            recorder(server, Restart(), after, effects)
            server = after
    recorder.close()


def recorded(directory: Path) -> int:
    records = [each for _, file in files_in(directory) for each in records_in(file)]
    return sum(isinstance(each, Happened) for each in records)


@pytest.mark.parametrize("name", ["open", "write", "stat", "mkdir", "pwrite", "ftruncate"])
def test_one_failed_call_loses_no_event_and_no_lock(tmp_path, monkeypatch, caplog, name) -> None:
    class File(io.FileIO):
        """Its methods can be replaced."""

    monkeypatch.setattr(Path, "open", lambda path, mode, **_: File(path, mode))
    monkeypatch.setattr(trace_recording, "RETRY_S", 0)
    owner = {"open": Path, "write": File}.get(name, os)
    original = getattr(owner, name)
    for failing in count():
        directory, calls = tmp_path / str(failing), count()

        def once(*arguments, calls=calls, failing=failing, **keywords):
            if next(calls) == failing:
                raise OSError(errno.ENOMEM, os.strerror(errno.ENOMEM))
            return original(*arguments, **keywords)

        caplog.clear()
        with monkeypatch.context() as patched:
            patched.setattr(owner, name, once)
            try:
                record(directory)
            except OSError:  # at the start
                record(directory)
        assert recorded(directory) == EVENTS
        assert all(os.strerror(errno.ENOMEM) in line for line in caplog.messages)
        if next(calls) <= failing:
            break
    assert failing > 0


def test_a_refused_thread_is_an_error_of_the_system(tmp_path, monkeypatch) -> None:
    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "start", Mock(side_effect=RuntimeError))
        with pytest.raises(OSError, match="thread"):
            record(tmp_path)
    record(tmp_path)
    assert recorded(tmp_path) == EVENTS


def test_a_member_that_fails_to_start_leaves_its_recording_free(tmp_path, monkeypatch) -> None:
    async def start() -> int:
        members = {1: f"127.0.0.1:{free_port()}"}
        places = {"data_dir": tmp_path / "data", "record": tmp_path / "record"}
        async with Replicated(Tally, member=1, members=members, **places) as tally:
            return await tally.call(Tally.add)

    with monkeypatch.context() as patched:
        patched.setattr("impl.consensus.member.Node", Mock(side_effect=StorageError("unreadable")))
        with pytest.raises(StorageError, match="unreadable"):
            asyncio.run(start())
    assert asyncio.run(start()) == 1
    assert recorded(tmp_path / "record") > 0
