"""The base of ``Blocking`` and ``BlockingClient``: an event loop in a thread, and its locks."""

from __future__ import annotations

import asyncio
import atexit
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import AbstractContextManager, ContextDecorator, contextmanager, suppress
from typing import Any, Self, TypeVar

from impl.errors import Stopped
from impl.locks import TTL_S, USED_TWICE, Lease, LockRequest, Locks, make_lock_request

R = TypeVar("R")


class BlockingLease(Lease):
    """A lock lease held by a thread, which must call ``check`` or ``sleep`` to notice its loss."""

    def __init__(self, lease: Lease) -> None:
        self.name, self.token, self._lease = lease.name, lease.token, lease
        self._ended = threading.Event()

    @property
    def remaining_s(self) -> float:
        return self._lease.remaining_s

    def sleep(self, seconds: float) -> None:
        """Sleep, and raise ``LockLost`` as soon as the lease is lost."""
        self._ended.wait(seconds)
        self.check()


class _Block(ContextDecorator):
    """One use of a lock. As a decorator, it makes a new request for each call."""

    def __init__(self, locks: Threaded, request: LockRequest, timeout_s: float | None) -> None:
        self._arguments = locks, request, timeout_s
        self._holding = locks._hold(request, timeout_s)
        self._is_used = False

    def _recreate_cm(self) -> _Block:
        return _Block(*self._arguments)

    def __enter__(self) -> BlockingLease:
        if self._is_used:
            raise RuntimeError(USED_TWICE)
        self._is_used = True
        return self._holding.__enter__()

    def __exit__(self, *raised: Any) -> bool | None:
        return self._holding.__exit__(*raised)


class Threaded:
    """Runs an asynchronous context manager until ``close`` or the end of the process."""

    def __init__(self, start: Callable[[], Awaitable[Any]]) -> None:
        self._pid, self._is_closed = os.getpid(), False
        self._submitting = threading.Lock()
        started: Future[None] = Future()
        self._thread = threading.Thread(
            target=lambda: asyncio.run(self._serve(start, started)), name="raft", daemon=True
        )
        self._thread.start()
        try:
            started.result()
        except BaseException:  # after Ctrl-C, nobody could close what is still starting
            if started.cancel():
                self._thread.join()
            elif started.exception() is None:
                self.close()
            raise
        atexit.register(self.close)

    async def _serve(self, start: Callable[[], Awaitable[Any]], started: Future[None]) -> None:
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        task = asyncio.current_task()

        def cancel_start(_: object) -> None:
            if task and started.cancelled():
                with suppress(RuntimeError):  # the loop is closed
                    self._loop.call_soon_threadsafe(task.cancel)

        started.add_done_callback(cancel_start)
        try:
            inner = await start()
        except BaseException as error:
            if started.set_running_or_notify_cancel():
                started.set_exception(error)
            return
        self._locks: Locks = inner
        if started.set_running_or_notify_cancel():
            started.set_result(None)
        with suppress(asyncio.CancelledError):  # the start was cancelled too late
            await self._stop.wait()
        await inner.__aexit__(None, None, None)

    def close(self) -> None:
        """Stop gracefully. This also happens when the process exits."""
        if self._pid != os.getpid():
            return
        with self._submitting:
            if not self._is_closed:
                self._is_closed = True
                self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join()
        atexit.unregister(self.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _submit(self, work: Callable[[], Awaitable[R]]) -> Future[R]:
        name = type(self).__name__
        if self._pid != os.getpid():
            raise RuntimeError(
                f"this {name} was created in process {self._pid}, before a fork: create it in "
                "each worker (for gunicorn, without --preload)"
            )
        if threading.current_thread() is self._thread:
            raise RuntimeError(f"a command or a read cannot use this {name}: it would deadlock")

        async def run() -> R:
            return await work()

        with self._submitting:
            if self._is_closed:
                raise Stopped(f"this {name} is closed")
            return asyncio.run_coroutine_threadsafe(run(), self._loop)

    def _run(self, work: Callable[[], Awaitable[R]], if_closed: type[Exception] = Stopped) -> R:
        future = self._submit(work)
        try:
            return future.result()
        except CancelledError:
            raise if_closed(f"this {type(self).__name__} was closed during the call") from None
        finally:
            future.cancel()  # after Ctrl-C

    def lock(
        self, name: str, *, ttl_s: float = TTL_S, timeout_s: float | None = None
    ) -> AbstractContextManager[BlockingLease]:
        """Wait for a lock, and hold it for the block: ``with shop.lock(name) as lease``.

        The arguments are those of ``Replicated.lock``. A thread cannot be cancelled: if the lease
        is lost, ``lease.check()``, ``lease.sleep()`` and the end of the block raise ``LockLost``.
        """
        return _Block(self, make_lock_request(name, 1, ttl_s), timeout_s)

    def semaphore(
        self, name: str, limit: int, *, ttl_s: float = TTL_S, timeout_s: float | None = None
    ) -> AbstractContextManager[BlockingLease]:
        """Hold a ``lock`` that up to ``limit`` holders share."""
        return _Block(self, make_lock_request(name, limit, ttl_s), timeout_s)

    def election(
        self, name: str, candidate: str, *, ttl_s: float = TTL_S, timeout_s: float | None = None
    ) -> AbstractContextManager[BlockingLease]:
        """Hold the lock ``name`` as an election: ``leader(name)`` then returns ``candidate``."""
        return _Block(self, make_lock_request(name, 1, ttl_s, candidate), timeout_s)

    def leader(self, name: str) -> str | None:
        """Return the candidate that holds an election now, if any does."""
        return self._run(lambda: self._locks.leader(name))

    @contextmanager
    def _hold(self, request: LockRequest, timeout_s: float | None) -> Iterator[BlockingLease]:
        entered: Future[BlockingLease | None] = Future()
        left, owner = asyncio.Event(), threading.current_thread()

        async def hold() -> None:
            async with self._locks._hold(request, timeout_s, owner) as inner:
                entered.set_result(lease := BlockingLease(inner))
                try:
                    await left.wait()
                except asyncio.CancelledError:
                    if not inner.remaining_s:  # the lock must not be released around the thread
                        lease._ended.set()
                        await left.wait()
                    raise
                finally:
                    self._loop.call_soon(lease._ended.set)

        def give_up(_: object) -> None:
            if not entered.done():
                entered.set_result(None)

        holding = self._submit(hold)
        holding.add_done_callback(give_up)
        try:
            lease = entered.result()
        except BaseException:
            holding.cancel()
            raise
        if lease is None:
            raise Stopped("closed") if holding.cancelled() else holding.exception() or Stopped()
        try:
            yield lease
            lease.check()
        finally:
            with suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(left.set)
            with suppress(CancelledError):
                holding.exception()
