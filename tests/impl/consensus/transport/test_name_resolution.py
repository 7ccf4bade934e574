"""Members connect although a name server is slow or down, or one address of a name is dead."""

import asyncio
import socket
import threading

import pytest
import uvloop

from impl.consensus.config.address import Address
from impl.consensus.transport import resolver
from impl.consensus.transport.endpoint import PeerLimits, Security
from impl.consensus.transport.peers import Peers
from tests.support.processes import PATIENCE_S, free_port


def peers_of(member: int, listen: Address, others: dict[int, Address]) -> Peers:
    limits = PeerLimits(handshake_s=0.5, reconnect_s=(0.01, 0.05))
    return Peers(
        cluster="c",
        member=member,
        listen=listen,
        addresses=others,
        limits=limits,
        security=Security(),
    )


async def until(holds) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while not holds():
            await asyncio.sleep(0.01)


def test_peer_connects_despite_slow_dns_and_a_dead_first_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    real, answers, queries = socket.getaddrinfo, threading.Event(), []

    def getaddrinfo(host, *arguments, **more):
        if host != "two.test":
            return real(host, *arguments, **more)
        queries.append(host)
        if len(queries) > 1:
            raise socket.gaierror(socket.EAI_AGAIN, "the name server is down")
        answers.wait()
        return [(socket.AF_INET, 0, 0, "", (ip, 0)) for ip in ("127.0.0.9", "127.0.0.1")]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr(resolver, "FIRST_S", 0.05)

    async def scenario() -> None:
        loop, first, second = asyncio.get_running_loop(), free_port(), free_port()
        connect = loop.create_connection

        async def drops_packets(factory, host, *arguments, **more):
            if host == "127.0.0.9":
                await asyncio.Event().wait()
            return await connect(factory, host, *arguments, **more)

        loop.create_connection = drops_packets
        one = peers_of(1, Address("127.0.0.1", first), {2: Address("two.test", second)})
        await one.start()
        await until(lambda: "cannot be looked up" in one.failures()[2])
        await asyncio.sleep(0.6)
        assert len(queries) == 1
        answers.set()
        for _ in range(2):  # the second round relies on the cached DNS answer
            two = peers_of(2, Address("127.0.0.1", second), {1: Address("127.0.0.1", first)})
            await two.start()
            await until(lambda: one.links[2].is_open)
            await two.close()
            await until(lambda: not one.links[2].is_open)
        await one.close()

    asyncio.run(scenario())


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_ipv6_wildcard_also_accepts_ipv4(run) -> None:
    async def scenario() -> None:
        port = free_port()
        peers = peers_of(1, Address.parse(f"[::]:{port}"), {})
        await peers.start()
        try:
            socket.create_connection(("127.0.0.1", port)).close()
            await asyncio.sleep(0.05)
        finally:
            await peers.close()

    run(scenario())
