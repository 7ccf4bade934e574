"""A network on loopback, whose peer traffic goes through proxies in this process."""

import asyncio
import os
from collections.abc import AsyncIterator, Collection
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress

from impl.consensus.transport.wire import HANDSHAKE, LENGTH
from impl.store.cli.local_cluster import choose_ports
from tests.soak.network import Link
from tests.support.processes import Node

FIRST_PORT = 12001
"""Below the ephemeral ports, which could take the port of a node that is down."""
SLOW_S = 0.1
"""The time that a slow link needs for 64 KB."""


class Proxies:
    """A ``Network`` that needs no privileges."""

    quiet_s = 1.0

    def __init__(self) -> None:
        self._port = FIRST_PORT + 100 * (os.getpid() % 100)  # another soak test may be running
        self._servers: dict[int, asyncio.Server] = {}
        self._cut: set[Link] = set()
        self._slow: set[Link] = set()

    def place(self, node: Node) -> None:
        if former := self._servers.pop(node.member, None):
            former.close()
        one, other = choose_ports(2, self._port)
        self._port = other.clients + 1
        node.peers, node.clients, node.http = one.peers, one.clients, other.clients
        node.settings["listen-peers"] = f"127.0.0.1:{other.peers}"

    async def attach(self, node: Node) -> None:
        if node.member not in self._servers:
            port = int(node.settings["listen-peers"].rpartition(":")[2])
            proxy = PeerProxy(self._cut, self._slow, node.member, port)
            server = await asyncio.start_server(proxy.accept, "127.0.0.1", node.peers)
            self._servers[node.member] = server

    def cut(self, links: Collection[Link]) -> AbstractAsyncContextManager[None]:
        return _among(self._cut, links)

    def slow(self, links: Collection[Link]) -> AbstractAsyncContextManager[None]:
        return _among(self._slow, links)

    def close(self) -> None:
        for server in self._servers.values():
            server.close()


@asynccontextmanager
async def _among(disturbed: set[Link], links: Collection[Link]) -> AsyncIterator[None]:
    disturbed.update(links)
    yield
    disturbed.difference_update(links)


class PeerProxy:
    """A proxy for a node's peer port, which delays traffic on partitioned or slow links."""

    def __init__(self, cut: set[Link], slow: set[Link], member: int, port: int) -> None:
        self._cut = cut
        self._slow = slow
        self._member = member
        self._port = port

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward a peer's connection, identified by its handshake, until either side closes."""
        with suppress(OSError, EOFError, asyncio.CancelledError):
            length = await reader.readexactly(LENGTH.size)
            body = await reader.readexactly(LENGTH.unpack(length)[0])
            sender = HANDSHAKE.value(body).sender
            to_node = await asyncio.open_connection("127.0.0.1", self._port)
            to_node[1].write(length + body)
            there = self._forward((sender, self._member), reader, to_node[1])
            back = self._forward((self._member, sender), to_node[0], writer)
            await asyncio.gather(there, back)
        writer.close()

    async def _forward(
        self, link: Link, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        try:
            while data := await reader.read(1 << 16):
                await asyncio.sleep(SLOW_S * (link in self._slow))
                while link in self._cut:
                    await asyncio.sleep(0.01)
                writer.write(data)
                await writer.drain()
        finally:
            writer.close()
