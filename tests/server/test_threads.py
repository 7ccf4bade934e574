"""The disk thread reports a batch as durable only after it has been written."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from impl.storage.files import DiskFull, StorageError
from impl.storage.threads import DiskThread


@pytest.mark.parametrize(
    ("errors", "ends"),
    [
        ([], "durable"),
        ([DiskFull("no room"), DiskFull("no room")], "durable"),
        ([StorageError("broken")], "cannot write: broken"),
        ([DiskFull("no room"), StorageError("broken")], "cannot write: broken"),
    ],
    ids=str,
)
def test_a_batch_is_durable_once_it_is_written(
    errors: list[StorageError], ends: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(DiskThread, "RETRY_S", 0.0)
    written, told = [], []

    def write(batch: list[str]) -> None:
        if errors:
            raise errors.pop(0)
        written.append(batch)

    async def run() -> None:
        ended = asyncio.Event()

        def tell(text: str = "durable") -> None:
            told.append((text, len(written)))
            ended.set()

        disk = DiskThread(SimpleNamespace(write=write, gone=None), lambda: 0.0, failed=tell)
        disk.write(["entry"], tell)
        await ended.wait()
        assert not disk.is_refusing or ends != "durable"
        disk.close()

    asyncio.run(run())
    assert told == [(ends, ends == "durable")]
