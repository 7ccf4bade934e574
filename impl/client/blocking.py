"""The client for code without asyncio."""

import ssl
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Concatenate

from impl.client.client import Change, Client
from impl.errors import OutcomeUnknown
from impl.threaded import Threaded


class BlockingClient(Threaded):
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

    def call[**P, R](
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
