"""After a refusal, no command that a connection has already sent takes effect."""

import asyncio
import socket
import time
from contextlib import closing

import hiredis
import pytest

from impl.client.connection import Connection, encode
from impl.consensus.clock.cluster import ClusterClock
from impl.testing.simulator.scripts import InProcess

INCR, SCRIPT = ("INCR", "n"), ("EVAL", "return redis.call('INCR', 'n')", 0)
REST = [INCR, ("MULTI",), INCR, ("EXEC",), SCRIPT, ("RAFT", "COMPACT"), INCR]


async def check_rest_is_refused(node, first):
    with closing(await Connection.open(f"127.0.0.1:{node.clients}")) as connection:
        replies = await connection.ask_all([first, *REST])
        words = [str(reply).split()[0] for reply in replies if reply not in (b"OK", b"QUEUED")]
        assert words in (6 * ["NOLEADER"], 6 * ["NOTDONE"])
    assert await node.ask(*INCR) == 1


@pytest.mark.parametrize("place", [0, 1], ids=["leader", "follower"])
def test_after_a_read_without_a_majority(run_scenario, place):
    async def scenario(operator, *nodes):
        node = operator.by_role()[place]
        for other in operator.others(node):
            other.machine.pause()
            asyncio.get_running_loop().call_later(2.1, other.machine.resume)
        await check_rest_is_refused(node, ("GET", "k"))

    run_scenario(scenario, request_timeout="2s")


@pytest.mark.parametrize("place", [0, 1], ids=["leader", "follower"])
def test_after_a_script_that_is_too_slow(run_scenario, monkeypatch, place):
    run = InProcess.run

    async def slowly(self, calls):
        await asyncio.sleep(3 if calls.job.arguments else 0)
        return await run(self, calls)

    async def scenario(operator, *_):
        await check_rest_is_refused(operator.by_role()[place], (*SCRIPT, "slow"))

    monkeypatch.setattr(InProcess, "run", slowly)
    run_scenario(scenario, request_timeout="2s")


def test_after_a_unix_time_while_the_cluster_clock_is_ahead(run_scenario, monkeypatch):
    async def scenario(_, node):
        monkeypatch.setattr(
            ClusterClock, "is_ahead", property(lambda _: True, lambda *_: None), False
        )
        await check_rest_is_refused(node, ("SET", "k", 1, "EXAT", 2**32))

    run_scenario(scenario, 1)


def test_a_transaction_and_a_command_that_have_arrived_in_part(run_scenario):
    refused = encode(("EVAL", "return redis.error_reply('TRYAGAIN later')", 0))

    async def scenario(_, node):
        for rest in encode(INCR), b"".join(map(encode, [("MULTI",), INCR, ("EXEC",)])):
            reader, writer = await asyncio.open_connection("127.0.0.1", node.clients)
            writer.write(refused + encode(("SCRIPT", "EXISTS", "x")) + rest[:-3])
            await reader.readline()
            writer.write(rest[-3:])
            await asyncio.sleep(0.1)
            writer.close()
        assert await node.ask("GET", "n") is None

    run_scenario(scenario, 1)


@pytest.mark.slow
@pytest.mark.xdist_group("processes")
def test_commands_that_still_wait_in_the_socket(nodes):
    """The node stops reading when 4,096 commands wait."""
    slow = "for i = 1, 3e7 do end return redis.error_reply('TRYAGAIN later')"
    first = [("EVAL", slow, 0), ("SCRIPT", "EXISTS", "x"), *5000 * [INCR]]
    reader, replies = hiredis.Reader(), []
    with socket.create_connection(("127.0.0.1", nodes.leader().clients)) as line:

        def receive(count):
            while len(replies) < count:
                reader.feed(line.recv(1 << 16))
                replies.extend(iter(reader.gets, False))

        line.sendall(b"".join(map(encode, first)))
        time.sleep(0.05)
        line.sendall(100 * encode(INCR))
        receive(len(first) + 100)
        assert {str(reply) for reply in replies} == {"NOTDONE later"}


@pytest.mark.parametrize(
    ("commands", "word"),
    [
        ([INCR], b"-TRYAGAIN NOLEADER"),
        ([("MULTI",), INCR, INCR, ("EXEC",)], b"-TRYAGAIN NOLEADER"),
        (2 * [("SESSION", "CALL", 1, 1, 1, *INCR)], b"-TRYAGAIN NOLEADER"),
        (2 * [INCR], b"-NOLEADER"),
    ],
)
def test_only_a_single_request_gets_tryagain_and_the_connection_stays(run_scenario, commands, word):
    async def scenario(operator, *_):
        node, *others = operator.by_role()
        for other in others:
            other.kill()
        reader, writer = await asyncio.open_connection("127.0.0.1", node.clients)
        await asyncio.sleep(1)
        writer.write(b"".join(map(encode, commands)))
        replies = [await reader.readline() for _ in commands]
        assert all(reply.startswith((word, b"+")) for reply in replies)
        assert replies[-1].startswith(word)
        await operator.start()
        writer.write(encode(INCR))
        assert await reader.readline() == b":1\r\n"

    run_scenario(scenario)
