"""The same objects for code without asyncio: each runs its event loop in a thread of its own."""

from __future__ import annotations

import asyncio
import atexit
import os
import ssl
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError, Future
from contextlib import AbstractContextManager, ContextDecorator, contextmanager, suppress
from pathlib import Path
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar, Unpack

from impl.client import Change, Client
from impl.embedding.lifecycle import Status
from impl.embedding.options import Options
from impl.embedding.replicated import Replicated
from impl.errors import OutcomeUnknown, Stopped
from impl.locks import TTL_S, USED_TWICE, Lease, LockRequest, Locks, make_lock_request

S = TypeVar("S")
R = TypeVar("R")
P = ParamSpec("P")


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

    def __init__(self, locks: _Threaded, request: LockRequest, timeout_s: float | None) -> None:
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


class _Threaded:
    """Runs an asynchronous context manager until ``close`` or the end of the process."""

    def __init__(self, start: Callable[[], Awaitable[Any]]) -> None:
        self._pid, self._is_closed = os.getpid(), False
        self._submitting = threading.Lock()
        started: Future[None] = Future()
        self._thread = threading.Thread(
            target=lambda: asyncio.run(self._serve(start, started)), name="raft", daemon=True
        )
        self._thread.start()
        started.result()
        atexit.register(self.close)

    async def _serve(self, start: Callable[[], Awaitable[Any]], started: Future[None]) -> None:
        self._loop, self._stop = asyncio.get_running_loop(), asyncio.Event()
        try:
            inner = await start()
        except BaseException as error:
            started.set_exception(error)
            return
        self._locks: Locks = inner
        started.set_result(None)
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
        """Acquire a lock for the block. Raises ``LockLost`` at the end if it was lost."""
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


class Blocking(_Threaded, Generic[S]):
    """A ``Replicated`` whose methods block. It starts at once, and any thread may use it."""

    def __init__(
        self,
        kind: type[S],
        *,
        member: int | Sequence[int],
        members: Mapping[int, str],
        data_dir: Path | str,
        **options: Unpack[Options],
    ) -> None:
        self._inner = Replicated(kind, member=member, members=members, data_dir=data_dir, **options)
        super().__init__(self._inner.__aenter__)

    def call(
        self, method: Callable[Concatenate[S, P], R], /, *args: P.args, **named: P.kwargs
    ) -> R:
        """Run a command on every member exactly once; see ``Replicated.call``."""
        return self._run(lambda: self._inner.call(method, *args, **named), OutcomeUnknown)

    def read(self, query: Callable[[S], R], *, stale: bool = False) -> R:
        """Evaluate ``query`` on the object, and return a copy; see ``Replicated.read``."""
        return self._run(lambda: self._inner.read(query, stale=stale))

    def until(self, condition: Callable[[S], R | None], timeout_s: float | None = None) -> R:
        """Wait until ``condition`` returns a true value, and return it. Raises ``TimeoutError``."""
        return self._run(lambda: self._inner.until(condition, timeout_s))

    def add_member(self, member: int, address: str) -> None:
        """Add a member that runs with ``join=True``. Raises ``ChangeRefused``."""
        self._run(lambda: self._inner.add_member(member, address))

    def remove_member(self, member: int) -> None:
        """Remove a member, which may be down, or this one. Raises ``ChangeRefused``."""
        self._run(lambda: self._inner.remove_member(member))

    def take_over(self) -> None:
        """Continue without the other member of a pair; see ``Replicated.take_over``."""
        self._run(self._inner.take_over)

    def accept_rollback(self) -> None:
        """Continue from restored directories; see ``Replicated.accept_rollback``."""
        self._run(self._inner.accept_rollback)

    def backup(self, file: Path | str) -> None:
        """Save the state, with every acknowledged write, to a new file for ``restore``."""
        self._run(lambda: self._inner.backup(file))

    def compact(self) -> None:
        """Replace this member's log by a snapshot, so that no restart replays its commands."""
        self._run(self._inner.compact)

    def serve_forever(self) -> None:
        """Wait until the member is closed. Raises ``Stopped`` if it fails."""
        self._run(self._inner.serve_forever)

    def status(self) -> Status:
        """Return the state of this member, without asking any other."""

        async def status() -> Status:
            return self._inner.status()

        return self._run(status)


class BlockingClient(_Threaded):
    """A ``Client`` of the key-value store whose methods block. Any thread may use it."""

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        timeout_s: float = 5.0,
        password: str | None = None,
        database: int = 0,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self._client = Client(
            addresses, timeout_s=timeout_s, password=password, database=database, tls=tls
        )
        super().__init__(self._client.__aenter__)

    def call(
        self,
        method: Callable[Concatenate[Client, P], Awaitable[R]],
        /,
        *args: P.args,
        **named: P.kwargs,
    ) -> R:
        """Run a method of ``Client``, as in ``call(Client.increment, "visits")``."""
        return self._run(lambda: method(self._client, *args, **named), OutcomeUnknown)

    def watch(self, prefix: bytes | str = "", position: str = "$") -> Iterator[Change]:
        """Yield the changes to keys that begin with ``prefix``; see ``Client.watch``."""
        changes = self._client.watch(prefix, position)  # the event loop closes it when it is freed
        while (change := self._run(lambda: anext(changes, None))) is not None:
            yield change
