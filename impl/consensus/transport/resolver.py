"""Resolves host names, so that a slow name server blocks neither a connection nor an exit."""

import asyncio
import ipaddress
import socket
import threading
from contextlib import suppress

FRESH_S = 0.1
"""How long a connection waits for a new answer if an earlier one is known."""
FIRST_S = 2.0
"""How long it waits otherwise, before the link reports the cause and goes on waiting."""


class Resolver:
    """Looks up one host, with one query at a time, and keeps the last answer."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._known: list[str] = []
        self._query: asyncio.Future[None] | None = None
        self.error = "the name server is slow"
        """Why ``addresses`` returns none."""

    async def addresses(self) -> list[str]:
        """Return the addresses to try, in order."""
        with suppress(ValueError):
            ipaddress.ip_address(self._host)
            return [self._host]
        if self._query is None:
            loop = asyncio.get_running_loop()
            self._query = loop.create_future()
            self._start_look_up(loop)
        await asyncio.wait([self._query], timeout=FRESH_S if self._known else FIRST_S)
        return list(self._known)

    def prefer(self, address: str) -> None:
        """Try this address first from now on, because it has worked."""
        self._known.sort(key=lambda each: each != address)

    def _start_look_up(self, loop: asyncio.AbstractEventLoop) -> None:
        # The loop's own look-up cannot be cancelled, and the process would wait for it.
        threading.Thread(target=self._look_up, args=(loop,), daemon=True).start()

    def _ask_name_server(self) -> list[str]:
        answers = socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)
        return [str(answer[4][0]) for answer in answers]

    def _look_up(self, loop: asyncio.AbstractEventLoop) -> None:
        addresses, cause = [], ""
        try:
            addresses = self._ask_name_server()
        except (OSError, UnicodeError) as error:
            cause = getattr(error, "strerror", None) or str(error)
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(self._on_answer, addresses, cause)

    def _on_answer(self, found: list[str], cause: str) -> None:
        if found:
            kept = [address for address in self._known if address in found]
            self._known = [*dict.fromkeys((*kept, *found))]
        self.error = cause or self.error
        assert self._query is not None, "a query is pending"
        self._query.set_result(None)
        self._query = None
