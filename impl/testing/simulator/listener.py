"""A listening socket, which acts as the stricter of the servers of asyncio and uvloop."""

import asyncio
from collections.abc import Callable
from ssl import SSLContext

from impl.testing.simulator.virtual_time_loop import Machine

Factory = Callable[[], asyncio.Protocol]


class Listener:
    """The part of ``asyncio.Server`` that the product uses."""

    sockets = ()

    def __init__(self, machine: Machine, accept: Factory, tls: SSLContext | None) -> None:
        self.machine, self.accept, self.tls = machine, accept, tls
        self.is_serving = self.is_closed = False
        self._connections = 0
        """Those that it has accepted and that have not ended, also during their handshake."""
        self._is_over = asyncio.Event()

    @property
    def has_port(self) -> bool:
        return not (self.is_closed or self.machine.is_dead)

    async def start_serving(self) -> None:
        self.is_serving = True
        await asyncio.sleep(0)

    def close(self) -> None:
        """Stop listening. Connections stay open, and a handshake that has begun goes on."""
        self.is_closed = True
        self.count_connections(0)

    async def wait_closed(self) -> None:
        """Wait until every connection has ended too, as asyncio does."""
        await self._is_over.wait()

    def count_connections(self, change: int) -> None:
        self._connections += change
        if self.is_closed and not self._connections:
            self._is_over.set()
