"""Leases in the key-value store, for the locks of ``impl.client``.

Each slot of a lock is the key ``lock:NAME:SLOT``, which expires with its lease. The fencing token
is the revision at which the key was set.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Any, Protocol, cast

from impl.client_connection import Word
from impl.errors import ClientError, Stopped
from impl.locks import LockRequest


class Store(Protocol):
    """The part of ``impl.client.Client`` that leases use."""

    @property
    def is_closed(self) -> bool: ...
    async def read(self, *words: Word) -> Any: ...
    async def write(self, *words: Word) -> object: ...
    async def transact(self, change: Callable[[Any], Awaitable[Any]]) -> Any: ...
    def watch(self, prefix: Word, position: str) -> Any: ...


class ClientLeases:
    """Acquires, renews and releases one lock at a time, as keys of the key-value store."""

    def __init__(self, client: Store) -> None:
        self._client = client
        self._key = ""
        """The key of the slot that was requested last, and so may be held."""
        self._position = "$"

    async def acquire(self, request: LockRequest) -> int | None:
        if self._client.is_closed:
            raise Stopped("this client is closed")
        keys = [f"lock:{request.name}:{slot}" for slot in range(request.limit)]
        self._position = str(await self._client.read("REVISION"))
        values = await self._client.read("MGET", *keys)
        for limit in (value.partition(b" ")[0] for value in values if value):
            if limit != b"%d" % request.limit:
                held = limit.decode(errors="replace")
                raise ValueError(
                    f"the semaphore {request.name!r} is held with the limit {held}, "
                    f"not {request.limit}"
                )
        slots = dict(zip(keys, values, strict=True))
        if slots.get(self._key) == _value(request):
            return await self._set(request, "IFEQ", _value(request))
        for self._key in (key for key in keys if slots[key] is None):
            if (token := await self._set(request, "NX")) is not None:
                return token
        return None

    async def _set(self, request: LockRequest, *condition: str | bytes) -> int | None:
        async def set_key(transaction: Any) -> Any:
            transaction.write("SET", self._key, _value(request), *condition, "PX", _ms(request))
            transaction.write("REVISIONS", self._key)
            return transaction

        is_set, revisions = (await self._client.transact(set_key)).results
        return cast(list[int], revisions)[0] if is_set else None

    async def renew(self, request: LockRequest) -> bool:
        if self._client.is_closed:
            return False
        value = _value(request)
        words = "SET", self._key, value, "IFEQ", value, "PX", _ms(request)
        return bool(await self._client.write(*words))

    async def release(self, request: LockRequest) -> None:
        if self._key:
            await self._client.write("DELEX", self._key, "IFEQ", _value(request))

    async def wait(self, request: LockRequest) -> None:
        changes = self._client.watch(f"lock:{request.name}:", self._position)
        with suppress(TimeoutError, ClientError):  # the caller then checks the lock again
            async with asyncio.timeout(request.ttl_s), aclosing(changes):
                async for change in changes:
                    if change.value is None:
                        return

    async def label(self, name: str) -> str | None:
        value: bytes | None = await self._client.read("GET", f"lock:{name}:0")
        return None if value is None else value.decode(errors="replace").split(" ", 2)[-1]


def _value(request: LockRequest) -> bytes:
    return f"{request.limit} {request.holder} {request.label}".encode()


def _ms(request: LockRequest) -> int:
    return round(1000 * request.ttl_s)
