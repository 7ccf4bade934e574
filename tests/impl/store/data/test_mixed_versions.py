"""Members of two versions in one cluster, while a command is added that the older one lacks."""

import asyncio
from collections.abc import Sequence

import pytest
from msgspec import DecodeError

from impl.client.connection import Connection, encode
from impl.consensus.transport.wire import NEWEST
from impl.machine import restore_at_once
from impl.store.data import database
from impl.store.data.operations import OPERATIONS, newest_version, write
from impl.store.data.store import KeyValueStore
from impl.store.redis import session
from impl.store.redis.command_actions import pack
from impl.store.redis.commands.data import table
from impl.testing import ServerNode, agree, simulate
from impl.testing.simulator.network import NetworkLoop

MEMBERS = "1=127.0.0.1:8001,2=127.0.0.1:8002,3=127.0.0.1:8003"
RELEASED = max(NEWEST, newest_version())


class Versioned(ServerNode):
    """A node that knows the new command TURN, or a node of the previous version."""

    knows_turn = True

    def _run(self) -> None:
        super()._run()
        if not self.knows_turn:
            self.server.peers.newest = RELEASED
            store = self.server.machine.machine
            del store._all["turn"], store.database(0).operations["turn"]


@pytest.fixture
def turn(monkeypatch: pytest.MonkeyPatch) -> None:
    """Add a command that reverses a value, following ``CONTRIBUTING.md``."""

    def _turn(self: database.Database, key: bytes) -> object:
        return self._put(key, (self._get(key) or b"")[::-1])

    monkeypatch.setitem(OPERATIONS, "turn", None)  # so that it is removed afterwards
    write(RELEASED + 1)(_turn)
    rows = table("write,fast string RW", ("turn key", lambda w: ("turn", w[1]), ""))
    monkeypatch.setitem(session._DATA, b"TURN", rows["turn"])


def test_older_versions_reject_a_snapshot_that_depends_on_a_newer_command(
    turn: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = KeyValueStore()
    store.apply(1, [pack(("set", b"k", b"ab")), pack(("turn", b"k"))])
    image = list(store.snapshot())
    restore_at_once(other := KeyValueStore(), image)
    assert list(other.snapshot()) == image
    monkeypatch.delitem(OPERATIONS, "turn")
    with pytest.raises(DecodeError, match="upgrade this node"):
        restore_at_once(KeyValueStore(), image)


def test_a_new_version_adds_either_messages_or_operations() -> None:
    """A node that announces a version for its operations must not be sent later messages."""
    taken = {declaration.since for declaration in OPERATIONS.values()}
    assert NEWEST == 8 or NEWEST not in taken, "8 was the last version that could add both"
    later = sorted(version for version in taken if version > NEWEST)
    assert later == [*range(NEWEST + 1, NEWEST + 1 + len(later))], "take the next free number"


async def ask(node: ServerNode, *commands: list[str]) -> object:
    """Return a node's reply to the last command, with an error as its text."""
    connection = await Connection.open(f"127.0.0.1:{node.clients}")
    for words in commands:
        reply = await connection.request(encode(words))[0]
    connection.close()
    return reply if isinstance(reply, bytes | int | None) else str(reply)


async def upgrade(loop: NetworkLoop, nodes: Sequence[Versioned]) -> None:
    """Start n3 on the older version, upgrade it, and then roll it back too late."""
    one, _, three = nodes
    three.knows_turn = False
    for node in nodes:
        node.start()
    await agree(loop, nodes)
    assert await ask(one, ["SET", "k", "abc"]) == b"OK"
    for node in nodes[:2]:  # one of them may lead, or n3
        for before, last in ([], ["TURN", "k"]), ([["MULTI"], ["TURN", "k"]], ["EXEC"]):
            refusal = "ERR n3 is not known to understand this command: upgrade it first"
            assert await ask(node, *before, last) == refusal
    await three.stop()
    three.knows_turn = True
    three.start()
    await agree(loop, nodes)
    for node in nodes:
        assert await ask(node, ["TURN", "k"]) == b"OK"
    assert await ask(one, ["GET", "k"]) == b"cba"
    three.kill()
    assert await ask(one, ["TURN", "k"]) == b"OK", "all members have supported it before"
    three.knows_turn = False
    three.start()
    await asyncio.sleep(5)
    assert "'turn' is from a later version: upgrade this node" in (three.reason or "")


def test_new_command_is_rejected_until_all_members_are_upgraded(turn: None) -> None:
    with simulate(1) as simulation:
        nodes = [Versioned(*simulation, member) for member in (1, 2, 3)]
        for node in nodes:
            node.flags["members"] = MEMBERS
        simulation.run(upgrade(simulation.loop, nodes))
