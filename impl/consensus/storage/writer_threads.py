"""The threads that write a node's log and its snapshot files."""

import asyncio
import logging
import threading
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Executor, Future
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any

from impl.consensus.storage.files import DiskFull, StorageError
from impl.consensus.storage.snapshots import Announcement, SnapshotFileReceiver, SnapshotFileWriter
from impl.consensus.storage.storage import SqliteStorage
from spec.events import Persist

log = logging.getLogger("impl.storage.threads")


SAMPLES, RECENT_S = 5, 10.0
"""How many writes estimate the speed of a disk, and for how long the estimate holds."""


class _Thread(Executor):
    """Runs jobs in order. Each job reports its own completion, since a future would cost one more
    turn of the event loop.
    """

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[tuple[Callable[..., object], tuple[object, ...]] | None]
        self._jobs = SimpleQueue()
        self._name = name
        self._thread: threading.Thread | None = None

    def submit(self, work: Callable[..., object], /, *args: object) -> None:  # type: ignore[override]
        if self._thread is not None or self._start():
            self._jobs.put((work, args))
        else:  # no job is queued, so the order is kept
            work(*args)

    def _start(self) -> bool:
        """Start the thread, and return whether the system has allowed that."""
        thread = threading.Thread(target=self._run, name=self._name, daemon=True)
        with suppress(RuntimeError):
            thread.start()
            self._thread = thread
        return self._thread is not None

    def _run(self) -> None:
        for work, args in iter(self._jobs.get, None):
            work(*args)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        if self._thread is not None:
            self._jobs.put(None)
            self._thread.join()


class _ThreadWithResults(_Thread):
    """An executor that, unlike ``ThreadPoolExecutor``, still works after the main thread ends."""

    def submit(self, work: Callable[..., object], /, *args: object) -> Any:  # type: ignore[override]
        future: Future[object] = Future()

        def run() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(work(*args))
                except BaseException as error:
                    future.set_exception(error)

        super().submit(run)
        return future


class DiskThread:
    """The node's disk: a thread writes one batch at a time, each with one sync.

    A write may hang. The event loop never waits for it, since other members and clients need the
    node even then (``spec.driver.disk.relies_on``).
    """

    RETRY_S = 0.5

    def __init__(
        self,
        storage: SqliteStorage,
        now: Callable[[], float],
        call_on: Callable[..., object],
        failed: Callable[[str], None],
        took: Callable[[float], None] = lambda seconds: None,
    ) -> None:
        self._storage = storage
        self._now = now
        self._call_on = call_on
        self._failed = failed
        self._took = took
        self._loop = asyncio.get_running_loop()
        self._thread = _Thread("disk")
        self._is_closed = False
        self._is_checking = False
        self._last: deque[tuple[float, float]] = deque(maxlen=SAMPLES)
        """The duration and end time of each recent write."""
        self.is_refusing = False
        """Whether writes wait because the disk is full or the files are gone."""
        self.access_error = ""
        """Why the files could not be opened again."""

    @property
    def usual_s(self) -> float:
        """The median duration of recent writes, or 0 if there were too few."""
        if len(self._last) < SAMPLES or self._now() - self._last[-1][1] > RECENT_S:
            return 0.0
        return sorted(self._last)[SAMPLES // 2][0]

    def check_files(self) -> None:
        """Have the thread check that the files are intact, unless a check is already queued."""
        if not (self._is_checking or self._is_closed):
            self._is_checking = True
            self._call_on(self._thread, self._check_files)

    def _check_files(self) -> None:
        try:
            self._storage.check_files()
            self.access_error = ""
        except Exception as error:  # the thread must keep running
            self.access_error = str(error)
        self._is_checking = False

    def write(self, batch: Sequence[Persist], durable: Callable[[], None]) -> None:
        """Write all of the batch or nothing, and call ``durable`` when it would survive a crash."""
        if not self._is_closed:
            self._call_on(self._thread, self._write, batch, durable, self._now())

    def _write(self, batch: Sequence[Persist], durable: Callable[[], None], began: float) -> None:
        try:
            self._storage.write(batch)
        except Exception as error:
            self._loop.call_soon_threadsafe(self._on_error, error, batch, durable)
        else:
            self._loop.call_soon_threadsafe(self._on_written, durable, began, self._now())

    def _on_written(self, durable: Callable[[], None], began: float, ended: float) -> None:
        if self._is_closed:
            return
        if self.is_refusing:
            log.info("the disk has free space again")
        self.is_refusing = False
        durable()
        self._took(ended - began)
        self._last.append((ended - began, ended))

    def _on_error(
        self, error: Exception, batch: Sequence[Persist], durable: Callable[[], None]
    ) -> None:
        """Try again while the disk is full: nothing was written, and no message relies on it."""
        if self._is_closed:
            return
        if not isinstance(error, StorageError):
            log.error("a write has raised an unexpected exception", exc_info=error)
        if not isinstance(error, DiskFull):
            self._failed(f"cannot write: {error}")
            return
        if not (self.is_refusing or self._storage.gone):
            log.error("the disk is full, writes are blocked until space is freed: %s", error)
        self.is_refusing = True
        self._loop.call_later(self.RETRY_S, self.write, batch, durable)

    def close(self) -> None:
        """Wait for the current write, and accept no more."""
        self._is_closed = True
        self._thread.shutdown()


class SnapshotThread:
    """The node's snapshot files, with slow operations done piece by piece on a thread."""

    def __init__(self, storage: SqliteStorage, sync_bytes: int) -> None:
        self._storage, self._begin = storage, partial(storage.begin_snapshot, sync_bytes)
        self._loop = asyncio.get_running_loop()
        self._thread = _ThreadWithResults("snapshots")
        self._tasks: set[asyncio.Task[None]] = set()
        self.chunks = storage.snapshot_chunks
        self.read = storage.read_snapshot
        self.receive = storage.receive_snapshot

    def save(self, chunks: Iterator[bytes], done: Callable[[bytes | StorageError], None]) -> None:
        """Write a file from chunks produced on the event loop; pass its reference to ``done``."""
        begun: list[SnapshotFileWriter] = []
        announced: list[Announcement] = []

        def abort() -> None:
            for announcement in announced:
                announcement.withdraw()
            for writer in begun:
                writer.abort()

        async def saving() -> None:
            data: bytes | StorageError
            try:
                await self._in_thread(lambda: begun.append(self._begin()))
                for chunk in chunks:
                    await self._in_thread(partial(begun[0].write, chunk))
                announced.append(self._storage.announce_snapshot(bytes(begun[0].reference)))
                data = await self._in_thread(begun[0].finish)
            except BaseException as error:  # also if this node stops meanwhile
                self._in_thread(abort)
                if not isinstance(error, StorageError):
                    raise
                data = error
            done(data)

        self._spawn(saving())

    def finish(self, receiver: SnapshotFileReceiver, done: Callable[[bool], None]) -> None:
        """Verify a received file and make it durable; pass to ``done`` whether it is intact."""
        announcement = self._storage.announce_snapshot(bytes(receiver.reference))

        def end(is_intact: bool) -> None:
            if not is_intact:
                announcement.withdraw()
            done(is_intact)

        self.write_in_background(receiver.finish, end)

    def write_in_background(
        self, write: Callable[[], None], done: Callable[[bool], None] = lambda is_written: None
    ) -> None:
        """Run a non-essential write on the thread; pass to ``done`` whether it succeeded."""

        async def writing() -> None:
            try:
                await self._in_thread(write)
            except DiskFull:  # the journal reports that
                done(False)
            except StorageError as error:
                log.warning("could not write a file: %s", error)
                done(False)
            else:
                done(True)

        self._spawn(writing())

    def _in_thread[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        return self._loop.run_in_executor(self._thread, work)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        """Cancel unfinished work; nothing refers to its files yet."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._thread.shutdown()
