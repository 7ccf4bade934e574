"""The status that each node reports about itself and its peers."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator

import hiredis
import pytest

from impl.client import Client
from impl.server.server import Server
from impl.testing import Operator, simulate
from spec.log import last_index


@pytest.fixture(scope="module")
def servers() -> Iterator[list[Server]]:
    """Yield a leader, a follower, and a partitioned node that missed the last writes."""

    async def live(operator: Operator) -> list[Server]:
        loop, nodes = operator.loop, operator.nodes
        await operator.start()
        await asyncio.sleep(2)
        leader, follower, away = sorted(nodes, key=lambda node: not node.server.node.leads)
        async with Client([f"127.0.0.1:{leader.clients}"]) as client:
            await client.set("a", "1")
            await asyncio.sleep(1)
            loop.cut = {(str(leader), str(away)), (str(away), str(leader))}
            for _ in range(5):
                await client.set("a", "2")
            await asyncio.sleep(0.2)
        return [node.server for node in (leader, follower, away)]

    with simulate(1) as simulation:
        yield simulation.run(live(Operator(*simulation, 3)))


def test_status_describes_the_node_and_each_peer(servers: list[Server]) -> None:
    numbers = [server.node.server.server_id for server in servers]
    for server, number in zip(servers, numbers, strict=True):
        told, raft = server.status(), server.node.server
        assert (told.member, told.leader) == (number, numbers[0])
        assert (told.role == "leader") == (server is servers[0])
        assert (told.term, told.commit_index) == (raft.current_term, raft.commit_index)
        assert (told.applied_index, told.last_index) == (raft.commit_index, last_index(raft.log))
        assert {peer.member for peer in told.peers} == {*numbers} - {number}
        assert all(peer.address.endswith(f":{8000 + peer.member}") for peer in told.peers)
    leader, follower, away = servers
    there, gone = sorted(leader.status().peers, key=lambda peer: numbers.index(peer.member))
    assert (there.lag, there.match_index) == (0, leader.status().last_index)
    assert gone.match_index == away.status().last_index
    assert gone.lag == there.match_index - gone.match_index >= 5
    assert there.heard_s < 0.2 < gone.heard_s
    assert [peer.lag for peer in follower.status().peers] == [None, None], "only a leader knows"


def test_every_node_reports_the_same_member_addresses_and_roles(servers: list[Server]) -> None:
    leader = servers[0].node.server.server_id
    for server in servers:
        parser = hiredis.Reader()
        parser.feed(asyncio.run(server.administration.answer([b"STATUS"])))
        for row in json.loads(parser.gets())["addresses"]:
            member = row["member"]
            assert row["peer"] == f"127.0.0.1:{8000 + member}"
            assert row["client"] == f"127.0.0.1:{7000 + member}"
            assert row["role"] == ("leader" if member == leader else "member")
