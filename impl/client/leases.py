"""Leases in the key-value store, for the locks of ``impl.client``.

``lock:NAME:SLOT``      a holder; it expires with the lease, and its revision is the fencing token
``lock-queue:NAME``     ``HOLDER:LIMIT`` for each holder and waiter, in the order of their arrival
``lock-waiter:HOLDER``  exists while a waiter keeps its place

A waiter watches the one before it, so a release wakes only the first.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any, Protocol

from impl.client.connection import Word
from impl.errors import ClientError, Stopped
from impl.locks import LockRequest, may_enter

Words = tuple[Word, ...]


class Store(Protocol):
    """The part of ``impl.client.Client`` that leases use."""

    @property
    def is_closed(self) -> bool: ...
    async def read(self, *words: Word) -> Any: ...
    async def _read_all(self, *commands: Words) -> list[Any]: ...
    async def _write_all(self, *commands: Words, revisions: Mapping[str, int] = ...) -> Any: ...
    def watch(self, prefix: Word, position: str) -> Any: ...


@dataclass
class _View:
    """A lock as one request sees it."""

    queue: bytes
    slots: dict[str, bytes | None]
    revisions: dict[str, int]
    """Those of the slots and the places, from before their values were read."""
    ahead: dict[str, int]
    """The limit of each earlier waiter."""
    is_waiting: bool
    pruned: str
    """The queue without the earlier requests that have ended."""


class Lines:
    """The waiters of one client. Only the first ``limit`` of a lock are *called*, and look at it.

    The others have their places in the store's queue, but cost no read and no connection.
    """

    def __init__(self) -> None:
        self._lines: dict[tuple[str, int], dict[str, asyncio.Event]] = {}

    def join(self, request: LockRequest) -> asyncio.Event:
        """Put a request at the end of its line, and return the event of its being called."""
        self.leave(request)
        line = self._lines.setdefault((request.name, request.limit), {})
        called = line[request.holder] = asyncio.Event()
        self.call(request, islice(line, request.limit))
        return called

    def leave(self, request: LockRequest) -> None:
        line = self._lines.get((request.name, request.limit), {})
        if line.pop(request.holder, None) and not line:
            del self._lines[request.name, request.limit]
        self.call(request, islice(line, request.limit))

    def call(self, request: LockRequest, holders: Iterable[str]) -> None:
        """Call those of some holders that are in the line of a request."""
        line = self._lines.get((request.name, request.limit), {})
        for holder in filter(line.__contains__, holders):
            line[holder].set()


class ClientLeases:
    """Acquires, renews and releases one lock at a time, as keys of the key-value store."""

    def __init__(self, client: Store, place_s: float, lines: Lines) -> None:
        self._client, self._place_s, self._lines = client, place_s, lines
        self._called = asyncio.Event()
        self._slot = ""
        """The key of the slot that was requested last, and so may be held."""
        self._awaited = ""
        """The prefix of the keys that keep this request waiting."""
        self._position = "$"
        self._is_queued = False

    async def acquire(self, request: LockRequest) -> int | None:
        if self._client.is_closed:
            raise Stopped("this client is closed")
        while True:
            if not self._is_queued:
                await self._enqueue(request)
            if not self._called.is_set():
                return None
            view = await self._look(request)
            self._lines.call(request, view.ahead)  # a retry may have changed their order
            if view.slots.get(self._slot) == _value(request):
                self._lines.leave(request)
                return await self._extend(request)
            if not view.is_waiting:  # it has lost its place
                self._is_queued = False
                continue
            held = Counter(_limit_in(value) for value in view.slots.values() if value is not None)
            if not may_enter(request.name, request.limit, held, view.ahead.values()):
                before = next(reversed(view.ahead), None)
                self._awaited = _place(before) if before else f"lock:{request.name}:"
                return None
            free = [key for key, value in view.slots.items() if value is None]
            self._slot = free[len(view.ahead)]
            if (token := await self._enter(request, view)) is not None:
                self._lines.leave(request)
                return token

    async def _enqueue(self, request: LockRequest) -> None:
        await self._client._write_all(
            ("SET", _place(request.holder), request.name, "PX", _ms(self._place_s)),
            ("APPEND", _queue(request.name), _entry(request.holder, request.limit)),
            *_keep_queue(request.name, self._place_s),
        )
        self._is_queued, self._called, self._awaited = True, self._lines.join(request), ""

    async def _look(self, request: LockRequest) -> _View:
        """Read a lock in two round trips: a hand-over waits for each."""
        revision, queue = await self._client._read_all(("REVISION",), ("GET", _queue(request.name)))
        self._position, queue = str(revision), queue or b""
        limits: dict[str, int] = {}
        for entry in queue.decode().split():
            holder, _, limit = entry.partition(":")
            limits.pop(holder, None)  # after losing its place, it has joined again
            limits[holder] = int(limit)
        order = [*limits, request.holder]
        earlier = order[: order.index(request.holder)]
        slots = [f"lock:{request.name}:{n}" for n in range(max([request.limit, *limits.values()]))]
        keys = [*slots, *map(_place, [*earlier, request.holder])]
        numbers, values = await self._client._read_all(("REVISIONS", *keys), ("MGET", *keys))
        revisions = dict(zip(keys, numbers, strict=True))
        found = dict(zip(keys, values, strict=True))
        ahead = {holder: limits[holder] for holder in earlier if found[_place(holder)] is not None}
        inside = b" ".join(found[slot] or b"" for slot in slots)
        ended = {h for h in earlier if h not in ahead and h.encode() not in inside}
        return _View(
            queue=queue,
            slots={slot: found[slot] for slot in slots},
            revisions=revisions,
            ahead=ahead,
            is_waiting=request.holder in limits and found[_place(request.holder)] is not None,
            pruned="".join(_entry(h, limit) for h, limit in limits.items() if h not in ended),
        )

    async def _enter(self, request: LockRequest, view: _View) -> int | None:
        """Exchange the place in the queue for the slot, unless either has changed meanwhile."""
        place = _place(request.holder)
        results = await self._client._write_all(
            ("SET", self._slot, _value(request), "PX", _ms(request.ttl_s)),
            ("DEL", place),
            ("SET", _queue(request.name), view.pruned, "IFEQ", view.queue, "KEEPTTL"),
            *_keep_queue(request.name, request.ttl_s),
            ("REVISIONS", self._slot),
            revisions={key: view.revisions[key] for key in (self._slot, place)},
        )
        return int(results[-1][0]) if results else None

    async def _extend(self, request: LockRequest) -> int | None:
        value = _value(request)
        is_set, revisions, *_ = await self._client._write_all(
            ("SET", self._slot, value, "IFEQ", value, "PX", _ms(request.ttl_s)),
            ("REVISIONS", self._slot),
            *_keep_queue(request.name, request.ttl_s),
        )
        self._awaited = self._slot
        return int(revisions[0]) if is_set else None

    async def renew(self, request: LockRequest) -> bool:
        return not self._client.is_closed and await self._extend(request) is not None

    async def release(self, request: LockRequest) -> None:
        self._lines.leave(request)
        await self._client._write_all(
            ("DELEX", self._slot or f"lock:{request.name}:0", "IFEQ", _value(request)),
            ("DEL", _place(request.holder)),
            ("DELEX", _queue(request.name), "IFEQ", _entry(request.holder, request.limit)),
        )

    async def keep_places(self, requests: Sequence[LockRequest]) -> None:
        place_ms = _ms(self._place_s)
        commands: list[Words] = [("PEXPIRE", _place(r.holder), place_ms) for r in requests]
        for name in sorted({request.name for request in requests}):
            commands += _keep_queue(name, self._place_s)
        await self._client._write_all(*commands)

    async def wait(self, request: LockRequest) -> None:
        if not self._awaited or not self._called.is_set():
            await self._called.wait()
            return
        changes = self._client.watch(self._awaited, self._position)
        with suppress(TimeoutError, ClientError):  # the caller then checks the lock again
            async with asyncio.timeout(2 * self._place_s), aclosing(changes):
                async for change in changes:
                    if change.value is None:
                        return

    async def label(self, name: str) -> str | None:
        value: bytes | None = await self._client.read("GET", f"lock:{name}:0")
        return None if value is None else value.decode(errors="replace").split(" ", 2)[-1]


def _queue(name: str) -> str:
    return f"lock-queue:{name}"


def _place(holder: str) -> str:
    return f"lock-waiter:{holder}"


def _entry(holder: str, limit: int) -> str:
    return f"{holder}:{limit} "


def _keep_queue(name: str, seconds: float) -> list[Words]:
    """Return the commands that make a queue last at least so long."""
    return [("PEXPIRE", _queue(name), _ms(seconds), condition) for condition in ("NX", "GT")]


def _value(request: LockRequest) -> bytes:
    return f"{request.limit} {request.holder} {request.label}".encode()


def _limit_in(value: bytes) -> int:
    return int(value.partition(b" ")[0])


def _ms(seconds: float) -> int:
    return round(1000 * seconds)
