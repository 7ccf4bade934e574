"""Wrong programs at either end of a simulated connection between peers. Nodes must drop them."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Any

from msgspec import msgpack

from impl.consensus.transport.wire import (
    HANDSHAKE,
    LENGTH,
    PEER,
    ForwardFailed,
    Hello,
    Offer,
)
from impl.testing.simulator.disk import Disk
from impl.testing.simulator.nodes import Node
from impl.testing.simulator.virtual_time_loop import Machine
from spec.messages import StaleTerm
from spec.state import ServerId, Term

PATIENCE_S = 0.1
CONNECTIONS = 16
"""Together with those of the members, they exceed the limit of some examples."""


async def connect(node: Node, peer: Node, random: Random) -> None:
    """Send a node the first bytes of several wrong programs; some pose as ``peer``."""
    if node.task is None:
        return
    address = node.process.settings.peer_address
    hello = replace(node.process.peers.hello, sender=ServerId(peer.member), address="")

    context = node.process.peers.security.connecting()  # its certificate does not name the peer
    must_be_ignored = context is not None and peer is not node

    async def send(data: bytes) -> None:
        with suppress(OSError):
            async with asyncio.timeout(PATIENCE_S):
                reader, writer = await asyncio.open_connection(
                    address.host, address.port, ssl=context
                )
                try:
                    writer.write(data)
                    if await reader.read(1) and data.startswith(HANDSHAKE.frame(hello)):
                        assert not must_be_ignored, f"a wrong certificate is accepted: by {node}"
                    await reader.read()
                finally:
                    writer.transport.abort()

    await asyncio.gather(*map(send, random.choices(_openings(hello, random), k=CONNECTIONS)))


async def listen_in_place_of(node: Node, random: Random) -> None:
    """Answer the connections to a stopped node as wrong programs would, until it starts."""
    loop, address = node.machine.loop, node.process.settings.peer_address
    machine = Machine("another program", loop, Disk(random))

    class Listener(asyncio.Protocol):
        def connection_made(self, transport: Any) -> None:
            hello = replace(node.process.peers.hello, receiver=ServerId(random.randint(1, 3)))
            message = HANDSHAKE.frame(hello) + PEER.frame(StaleTerm(term=Term(1)))
            transport.write(random.choice([message, *_openings(hello, random)]))
            transport.close()

    listening = loop.create_server(Listener, address.host, address.port)
    server = await loop.create_task(listening, context=machine.context())
    node.stand_ins.callback(server.close)


def _openings(hello: Hello, random: Random) -> list[bytes]:
    def framed(body: bytes) -> bytes:
        return LENGTH.pack(len(body)) + body

    greeting, unknown = HANDSHAKE.frame(hello), ServerId(99)
    bad_offer = ForwardFailed(request_id=0, unknown=False, reason="speaks 8 {")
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
        greeting + PEER.frame(Offer.blank(unknown)),
    ]
