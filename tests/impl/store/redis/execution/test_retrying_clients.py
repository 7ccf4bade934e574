"""A client that retries as go-redis does never repeats a write, and does not notice a restart.

``test_repeated_writes.py`` has the clients that can be installed.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from itertools import count

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from impl.client.connection import encode
from impl.testing import Operator, simulate

pytestmark = pytest.mark.slow

BACKOFF_S = 0, 0.008, 0.008, 0.008
"""The shortest pauses before the four attempts of go-redis."""


class RetryingClient:
    """Sends a whole pipeline before it reads, and sends it again after a close or a TRYAGAIN.

    It writes pieces of ``piece`` bytes, ``gap_s`` apart; or, like redis-py, of whole commands.
    """

    def __init__(self, nodes, piece=4096, gap_s=0.0, cuts_commands=True):
        self._nodes, self._piece, self._gap_s = nodes, piece, gap_s
        self._cuts_commands = cuts_commands
        self._reader = self._writer = None

    async def increment(self, keys):
        """Return the replies of the last attempt; none if its connection broke."""
        for pause_s in BACKOFF_S:
            await asyncio.sleep(pause_s)
            replies = []
            with suppress(OSError, asyncio.IncompleteReadError):
                replies = await self._attempt([encode(("INCR", key)) for key in keys])
            if not replies:
                self._reader = None
            elif not replies[0].startswith(b"-TRYAGAIN"):
                break
        return replies

    async def _attempt(self, commands):
        if self._reader is None or self._reader.at_eof():
            await self._connect()
        for number, piece in enumerate(self._pieces(commands)):
            await asyncio.sleep(self._gap_s if number else 0)
            self._writer.write(piece)
            await self._writer.drain()
        return [await self._reader.readuntil(b"\n") for _ in commands]

    async def _connect(self):
        """Take the first node that accepts, as a load balancer does."""
        for node in self._nodes:
            with suppress(OSError):
                self._reader, self._writer = await asyncio.open_connection(
                    "127.0.0.1", node.clients
                )
                return
        raise ConnectionRefusedError

    def _pieces(self, commands):
        pending = b""
        for command in commands:
            pending += command
            if len(pending) >= self._piece:
                end = self._piece if self._cuts_commands else len(pending)
                yield pending[:end]
                pending = pending[end:]
        yield pending


async def keep_sending(client, size, until, replies):
    """Send pipelines that each increment new keys, and note the reply for each key."""
    keys = count(len(replies))
    while not until.is_set():
        batch = [f"key-{next(keys):06}" for _ in range(size)]
        found = await client.increment(batch)
        replies |= dict(zip(batch, found or size * [b"lost"], strict=True))
        await asyncio.sleep(0.002)


async def assert_no_write_is_repeated(node, replies):
    values = dict(zip(replies, await node.ask("MGET", *replies), strict=True))
    assert set(values.values()) <= {b"1", None}
    for key, reply in replies.items():
        if not reply.startswith(b"-UNKNOWN"):
            assert values[key] == (b"1" if reply == b":1\r\n" else None), (key, reply)


def run(scenario):
    with simulate(1) as simulation:
        operator = Operator(*simulation, 3, request_timeout="5s")
        simulation.run(operator.start())
        simulation.run(scenario(operator, *operator.by_role()), timeout_s=120)


@settings(max_examples=25, deadline=None)
@given(
    size=st.sampled_from([1, 20, 100, 300]),
    piece=st.sampled_from([1100, 4096]),
    gap_s=st.sampled_from([0, 0.02, 0.3]),
    cuts_commands=st.booleans(),
    stops_leader=st.booleans(),
    stop_after_s=st.floats(0.02, 0.4),
)
@example(size=300, piece=1100, gap_s=0.3, cuts_commands=False, stops_leader=True, stop_after_s=0.1)
def test_a_graceful_stop_repeats_no_write(
    size, piece, gap_s, cuts_commands, stops_leader, stop_after_s
):
    async def scenario(_, leader, follower, other):
        nodes = [leader, follower, other] if stops_leader else [follower, leader, other]
        client = RetryingClient(nodes, piece, gap_s, cuts_commands)
        await other.ask("SET", "ready", 1)
        replies, until = {}, asyncio.Event()
        sending = asyncio.create_task(keep_sending(client, size, until, replies))
        await asyncio.sleep(stop_after_s)
        await nodes[0].stop()
        until.set()
        await sending
        await assert_no_write_is_repeated(other, replies)
        # Only the pipeline that was being executed may end with refusals.
        failed = Counter(reply[:18] for reply in replies.values() if reply != b":1\r\n")
        assert set(failed) <= {b"-TRYAGAIN SHUTDOWN"}
        assert failed.total() < size

    run(scenario)


@pytest.mark.parametrize("size", [1, 20, 100])
@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_a_client_goes_elsewhere_while_a_node_waits_for_another_one(size, is_busy):
    async def scenario(_, leader, stopping, other):
        client, replies, until = RetryingClient([stopping, other]), {}, asyncio.Event()
        assert await client.increment(["first"]) == [b":1\r\n"]
        _, slow = await asyncio.open_connection("127.0.0.1", stopping.clients)
        slow.write(encode(("INCR", "slow"))[:-3])
        sending = keep_sending(client, size, until, replies)
        if is_busy:
            sending = asyncio.create_task(sending)
        await asyncio.sleep(0.05)
        stop = asyncio.create_task(stopping.stop())
        await asyncio.sleep(0.05)
        asyncio.get_running_loop().call_later(0.7, until.set)
        await sending
        assert not stop.done()
        assert set(replies.values()) == {b":1\r\n"}
        await stop

    run(scenario)


@pytest.mark.parametrize("cuts_commands", [False, True])
def test_an_outage_during_a_pipeline_repeats_no_write(cuts_commands):
    async def scenario(operator, leader, *others):
        client = RetryingClient([leader], 1100, 0.6, cuts_commands)
        keys = [f"key-{n:06}" for n in range(1000)]
        sending = asyncio.create_task(client.increment(keys))
        await asyncio.sleep(1)
        for other in others:
            other.kill()
        await asyncio.sleep(12)
        await operator.start()
        replies = dict(zip(keys, await sending, strict=True))
        assert any(reply.startswith(b"-NOLEADER") for reply in replies.values())
        await assert_no_write_is_repeated(leader, replies)

    run(scenario)


def test_a_change_of_leader_does_not_cut_a_pipeline_of_a_client_that_follows_it():
    """The node closes a connection to which it has said that it is the master."""

    async def scenario(operator, leader, follower, _):
        _, as_sentinel = await asyncio.open_connection("127.0.0.1", leader.clients)
        as_sentinel.write(encode(["SENTINEL", "MASTERS"]) + encode(["SUBSCRIBE", "+switch-master"]))
        reader, writer = await asyncio.open_connection("127.0.0.1", leader.clients)
        writer.write(b"".join(map(encode, [["SENTINEL", "MASTERS"], ["SELECT", 0], ["INFO"]])))
        await asyncio.sleep(0.2)
        assert b"role:master" in await reader.read(10_000)
        transfer = asyncio.create_task(operator.transfer(follower))
        for _ in range(10):
            writer.write(100 * encode(("INCR", "n")))
            await asyncio.sleep(0.2)
        await transfer
        assert len((await reader.read()).splitlines()) == 1000

    run(scenario)
