"""The status that each node reports about itself and its peers."""

import asyncio
import json
from collections.abc import Iterator

import hiredis
import pytest

from impl.client import Client
from impl.store.server.server import StoreServer
from impl.testing import Operator, simulate
from spec.log import last_index


@pytest.fixture(scope="module")
def servers() -> Iterator[list[StoreServer]]:
    """Yield a leader, a follower, and a partitioned node that missed the last writes."""

    async def scenario(operator: Operator) -> list[StoreServer]:
        loop, nodes = operator.loop, operator.nodes
        await operator.start()
        await asyncio.sleep(2)
        leader, follower, lagging = sorted(nodes, key=lambda node: not node.server.node.leads)
        async with Client([f"127.0.0.1:{leader.clients}"]) as client:
            await client.set("a", "1")
            await asyncio.sleep(1)
            loop.cut = {(str(leader), str(lagging)), (str(lagging), str(leader))}
            for _ in range(5):
                await client.set("a", "2")
            await asyncio.sleep(0.2)
        return [node.server for node in (leader, follower, lagging)]

    with simulate(1) as simulation:
        yield simulation.run(scenario(Operator(*simulation, 3)))


def test_status_describes_the_node_and_each_peer(servers: list[StoreServer]) -> None:
    numbers = [server.node.server.server_id for server in servers]
    for server, number in zip(servers, numbers, strict=True):
        status, raft = server.status(), server.node.server
        assert (status.member, status.leader) == (number, numbers[0])
        assert (status.role == "leader") == (server is servers[0])
        assert (status.term, status.commit_index) == (raft.current_term, raft.commit_index)
        assert (status.applied_index, status.last_index) == (
            raft.commit_index,
            last_index(raft.log),
        )
        assert {peer.member for peer in status.peers} == {*numbers} - {number}
        assert all(peer.address.endswith(f":{8000 + peer.member}") for peer in status.peers)
    leader, follower, lagging = servers
    there, gone = sorted(leader.status().peers, key=lambda peer: numbers.index(peer.member))
    assert (there.lag, there.match_index) == (0, leader.status().last_index)
    assert gone.match_index == lagging.status().last_index
    assert gone.lag == there.match_index - gone.match_index >= 5
    assert there.heard_s < 0.2 < gone.heard_s
    assert [peer.lag for peer in follower.status().peers] == [None, None], "only a leader knows"


def test_every_node_reports_the_same_member_addresses_and_roles(servers: list[StoreServer]) -> None:
    leader = servers[0].node.server.server_id
    for server in servers:
        parser = hiredis.Reader()
        parser.feed(asyncio.run(server.administration.answer([b"STATUS"])))
        for row in json.loads(parser.gets())["addresses"]:
            member = row["member"]
            assert row["peer"] == f"127.0.0.1:{8000 + member}"
            assert row["client"] == f"127.0.0.1:{7000 + member}"
            assert row["role"] == ("leader" if member == leader else "member")
