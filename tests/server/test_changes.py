"""What an administrator is told of a change of the membership, without processes."""

from __future__ import annotations

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from impl.admin import changes
from impl.admin.changes import MembershipChanges, Refusal
from impl.node.node import Node
from impl.node.requests import Done
from impl.peers.address import Address
from impl.peers.book import Place
from tests.support.story import Story


class Reachable:
    """A network in which all can be reached until they are named in ``gone``."""

    def __init__(self):
        self.gone = {}
        self.addresses = {}
        self.links = {4: None, 5: None}

    def add(self, peer, address, *, is_trial=False):
        self.addresses[peer] = address

    def troubles(self):
        return self.gone


async def ask(story, network, *words):
    """Ask the leader, while the cluster's time runs with that of the test."""
    leader = story.nodes[story.leader]
    leader.reach = partial(Node.reach, SimpleNamespace(_network=network))
    book = SimpleNamespace(book={})
    asked = MembershipChanges(leader, network, book, Place(Address("h", 1)), None)
    asked.do = lambda *commands: asyncio.sleep(0, Done((), 0))
    task = asyncio.create_task(asked.ask(*words))
    while not task.done():
        story.run(10)
        await asyncio.sleep(0.001)
    return task.result()


def test_a_new_member_that_dies_is_given_up_with_its_cause(monkeypatch):
    monkeypatch.setattr(changes, "CONNECT_S", 0.1)
    story, network = Story(outside=2), Reachable()
    story.until(lambda: story.leader)
    story.run(100)
    story.crash(4)

    async def add_both():
        asked = asyncio.create_task(ask(story, network, "ADD", ["4=h:4"]))
        await asyncio.sleep(0.05)
        network.gone = {4: "refused"}
        with pytest.raises(Refusal, match="REFUSED n4 refused; nothing was changed"):
            await asked
        network.gone = {}
        return await ask(story, network, "ADD", ["5=h:5"])

    assert asyncio.run(add_both())["after"] == [1, 2, 3, 5]
