"""The disk thread reports a batch as durable only after it has been written."""

import asyncio
from types import SimpleNamespace

import pytest

from impl.consensus.clock.local import LoopClock
from impl.consensus.storage.files import DiskFull, StorageError
from impl.consensus.storage.writer_threads import DiskThread


@pytest.mark.parametrize(
    ("errors", "outcome"),
    [
        ([], "durable"),
        ([DiskFull("no room"), DiskFull("no room")], "durable"),
        ([StorageError("broken")], "cannot write: broken"),
        ([DiskFull("no room"), StorageError("broken")], "cannot write: broken"),
    ],
    ids=str,
)
def test_disk_thread_retries_a_full_disk_and_reports_other_errors(
    errors: list[StorageError], outcome: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(DiskThread, "RETRY_S", 0.0)
    written, reports = [], []

    def write(batch: list[str]) -> None:
        if errors:
            raise errors.pop(0)
        written.append(batch)

    async def run() -> None:
        ended = asyncio.Event()

        def report(text: str = "durable") -> None:
            reports.append((text, len(written)))
            ended.set()

        clock = LoopClock(asyncio.get_running_loop())
        disk = DiskThread(SimpleNamespace(write=write, gone=None), clock.now, clock.call_on, report)
        disk.write(["entry"], report)
        await ended.wait()
        assert not disk.is_refusing or outcome != "durable"
        disk.close()

    asyncio.run(run())
    assert reports == [(outcome, outcome == "durable")]
