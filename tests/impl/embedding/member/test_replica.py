"""Replicating a user-defined object: the same value in every process, and after a restart."""

import asyncio
import errno
import shutil
import subprocess
import sys
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from checked_raft import ConfigError
from examples.replicated_counter import Counter
from impl.errors import CommandRaised, OutcomeUnknown, Unavailable
from impl.machine import Result
from impl.replica import MAX_BYTES, GuardedMachine, Replica
from spec.recovery.replacement import is_voter
from tests.support.processes import PATIENCE_S, free_port

NUMBERS = (1, 2, 3)


async def retried(replica: Replica, command: bytes) -> object:
    """Retry a write until there is a leader."""
    while True:
        try:
            return await replica.write(command)
        except Unavailable:
            await asyncio.sleep(0.05)


def test_counter_has_the_same_value_on_all_replicas_and_after_a_restart(tmp_path: Path) -> None:
    members = {i: f"127.0.0.1:{free_port()}" for i in NUMBERS}

    async def run(expected: list[int]) -> None:
        async with AsyncExitStack() as stack:
            replicas = [
                await stack.enter_async_context(
                    Replica(Counter(), member=i, members=members, data_dir=tmp_path / f"{i}")
                )
                for i in NUMBERS
            ]
            results = [await retried(replica, b"5") for replica in replicas]
            assert results == expected
            assert [await replica.read("value") for replica in replicas] == [expected[-1]] * 3

    asyncio.run(asyncio.wait_for(run([5, 10, 15]), PATIENCE_S))
    asyncio.run(asyncio.wait_for(run([20, 25, 30]), PATIENCE_S))


def test_a_replica_that_has_lost_its_disk_returns_as_a_new_member(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    members = {i: f"127.0.0.1:{free_port()}" for i in NUMBERS}

    def replica(number: int) -> Replica:
        return Replica(Counter(), member=number, members=members, data_dir=tmp_path / f"{number}")

    async def run() -> None:
        async with replica(1), replica(2):
            async with replica(3) as third:
                total = await retried(third, b"5")
            shutil.rmtree(tmp_path / "3")
            async with replica(3) as third:
                while not third.node.applied_index or not is_voter(third.node.server):
                    await asyncio.sleep(0.05)
                assert third.machine.value == total

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))
    assert "n3 has lost its data" in caplog.text


def test_a_cancelled_write_does_not_affect_others(tmp_path: Path) -> None:
    members = {1: f"127.0.0.1:{free_port()}"}

    async def run() -> None:
        async with Replica(Counter(), member=1, members=members, data_dir=tmp_path) as replica:
            assert await retried(replica, b"1") == 1
            first, second = (asyncio.ensure_future(replica.write(n)) for n in (b"2", b"4"))
            await asyncio.sleep(0)
            first.cancel()
            assert await second == 7

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))


def test_importing_replica_does_not_import_the_redis_server() -> None:
    code = "import sys, impl.replica; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "impl.consensus.member" in loaded
    others = ("aiohttp", "prometheus_client", "hiredis", "lupa", "impl.store")
    assert not [name for name in loaded if name.startswith(others)]


def test_a_request_without_a_quorum_is_reported_as_not_applied(tmp_path: Path) -> None:
    members = {i: f"127.0.0.1:{free_port()}" for i in (1, 2)}

    async def run() -> None:
        async with Replica(
            Counter(), member=1, members=members, data_dir=tmp_path / "1", request_timeout="0.5"
        ) as replica:
            with pytest.raises(Unavailable, match="NOLEADER"):
                await replica.write(b"5")
            assert replica.machine.query(0, "value") == 0

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))


class FaultyCounter(Counter):
    """A counter that raises or returns invalid results for certain commands."""

    def apply(self, time_ms: int, commands: Sequence[bytes]) -> list[Result]:
        if b"full" in commands:
            raise OSError(errno.ENOSPC, "no room")
        if commands in ([b"dict"], [b"none"]):
            return [{}] if commands == [b"dict"] else None
        return super().apply(time_ms, commands)


def test_an_exception_fails_only_the_command_that_raised_it(tmp_path: Path) -> None:
    members = {1: f"127.0.0.1:{free_port()}"}

    async def run(first: int) -> None:
        async with Replica(
            FaultyCounter(), member=1, members=members, data_dir=tmp_path
        ) as replica:
            assert await retried(replica, b"1") == first
            words = (b"2", b"two", b"4")
            found = await asyncio.gather(*map(replica.write, words), return_exceptions=True)
            assert found == [first + 2, found[1], first + 6]
            assert isinstance(found[1], CommandRaised)
            assert str(found[1]).startswith("ValueError: invalid literal for int()")
            with pytest.raises(CommandRaised, match="not None"):
                await replica.write(b"none")
            assert await replica.write(b"dict") == {}

    for first in (1, 8):  # after a restart too
        asyncio.run(asyncio.wait_for(run(first), PATIENCE_S))


def test_an_os_error_in_apply_stops_the_node(tmp_path: Path) -> None:
    members = {1: f"127.0.0.1:{free_port()}"}

    async def run() -> None:
        async with Replica(
            FaultyCounter(), member=1, members=members, data_dir=tmp_path
        ) as replica:
            await retried(replica, b"1")
            with pytest.raises(OutcomeUnknown, match=r"applied \(OSError: .* no room\)"):
                await replica.write(b"full")
            with pytest.raises(Unavailable, match="cannot be applied"):
                await replica.write(b"1")
            assert replica.machine.query(0, None) == 1

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))


@pytest.mark.parametrize("image", [b"5", ["5"], None])
def test_an_invalid_snapshot_value_is_reported(
    image: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Counter, "snapshot", lambda self: image)
    members = {1: f"127.0.0.1:{free_port()}"}

    async def run() -> None:
        settings = {"data_dir": tmp_path, "snapshot_entries": "3"}
        async with Replica(Counter(), member=1, members=members, **settings) as replica:
            await retried(replica, b"1")
            while not replica.node.snapshot_failure:
                await replica.write(b"1")
            assert "snapshot() raised TypeError" in replica.node.snapshot_failure

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))


def test_a_command_that_cannot_be_replicated_is_rejected_at_once(tmp_path: Path) -> None:
    members = {1: f"127.0.0.1:{free_port()}"}
    with pytest.raises(ConfigError, match="did you mean request_timeout"):
        Replica(Counter(), member=1, members=members, data_dir=tmp_path, request_timout="2s")

    async def run() -> None:
        async with Replica(
            Counter(), member=1, members=members, data_dir=tmp_path, request_timeout=60
        ) as replica:
            assert await retried(replica, b"1") == 1
            with pytest.raises(TypeError, match="bytes, not str"):
                await replica.write("1")
            with pytest.raises(ValueError, match="at most 25,165,824 bytes"):
                await replica.write(b"1" * (MAX_BYTES + 1))
            assert await replica.write(bytearray(b"1")) == 2

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))


def test_an_exception_in_timer_driven_work_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    class Late(Counter):
        def apply(self, time_ms: int, commands: Sequence[bytes]) -> list[Result]:
            return super().apply(time_ms, commands) if commands else [1 // 0]

        def next_due(self) -> int | None:
            return 5

    class Never(Counter):
        def next_due(self) -> int | None:
            raise KeyError("soon")

    late, never = GuardedMachine(Late()), GuardedMachine(Never())
    assert late.next_due() == 5
    assert late.apply(6, ()) == []
    assert [late.next_due(), never.next_due(), never.next_due()] == [None] * 3
    assert [record.message.partition(" raised")[0] for record in caplog.records] == [
        "timer-driven apply()",
        "next_due()",
    ]


def test_replica_can_start_after_a_failed_start(tmp_path: Path) -> None:
    members = {1: f"127.0.0.1:{free_port()}"}

    class FailsToRestore(Counter):
        def restore(self, chunks: Iterable[bytes]) -> None:
            raise ValueError("what is this?")

    def replica(machine: Counter) -> Replica:
        return Replica(machine, member=1, members=members, data_dir=tmp_path, snapshot_entries=1)

    async def run() -> None:
        async with replica(Counter()) as first:
            for expected in range(1, 9):
                assert await retried(first, b"1") == expected
            while first.node.server.log.snapshot is None:
                await asyncio.sleep(0.01)
            assert await retried(first, b"1") == 9  # the snapshot is on the disk before it
        with pytest.raises(ValueError, match="what is this"):
            await replica(FailsToRestore()).__aenter__()
        async with replica(Counter()) as again:
            assert await retried(again, b"1") == 10

    asyncio.run(asyncio.wait_for(run(), PATIENCE_S))
