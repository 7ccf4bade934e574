"""Programs that connect to a simulated node's peer port by mistake. The node must drop them."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from random import Random

from msgspec import msgpack

from impl.testing.nodes import Node
from impl.transport.wire import HANDSHAKE, LENGTH, PEER, ForwardFailed, Hello
from spec.state import ServerId

PATIENCE_S = 0.1


async def connect(node: Node, peer: Node, random: Random) -> None:
    """Send a node the first bytes of several wrong programs; some pose as ``peer``."""
    if node.task is None:
        return
    address = node.process.settings.peer_address
    hello = replace(node.process.peers.hello, sender=ServerId(peer.member), address="")

    async def send(data: bytes) -> None:
        with suppress(OSError):
            async with asyncio.timeout(PATIENCE_S):
                reader, writer = await asyncio.open_connection(address.host, address.port)
                try:
                    writer.write(data)
                    await reader.read()
                finally:
                    writer.transport.abort()

    await asyncio.gather(*map(send, random.sample(_openings(hello, random), 5)))


def _openings(hello: Hello, random: Random) -> list[bytes]:
    def framed(body: bytes) -> bytes:
        return LENGTH.pack(len(body)) + body

    greeting, unknown = HANDSHAKE.frame(hello), ServerId(99)
    bad_offer = ForwardFailed(request_id=0, unknown=False, reason="speaks 6 {")
    return [
        b"GET / HTTP/1.1\r\n\r\n",
        b"\x16\x03\x01\x02\x00",  # TLS
        framed(random.randbytes(20)),
        HANDSHAKE.frame(replace(hello, version=99)),
        HANDSHAKE.frame(replace(hello, cluster_id="another")),
        HANDSHAKE.frame(replace(hello, receiver=unknown)),
        HANDSHAKE.frame(replace(hello, sender=unknown)),
        HANDSHAKE.frame(replace(hello, sender=unknown, address="no address")),
        greeting + framed(b"") + framed(random.randbytes(20)),
        greeting + framed(msgpack.encode(["OfALaterVersion", []])),
        greeting + framed(msgpack.encode(["RequestVote", []])),
        greeting + PEER.frame(bad_offer),
    ]
