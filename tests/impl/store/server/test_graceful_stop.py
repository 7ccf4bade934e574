"""A node that is stopped gracefully answers every request that it has begun."""

import asyncio

import pytest

from impl.client.connection import encode


@pytest.mark.slow
@pytest.mark.parametrize("place", [0, 1], ids=["leader", "follower"])
@pytest.mark.parametrize("words", [("INCR", "n"), ("EVAL", "return redis.call('INCR', 'n')", 0)])
def test_every_write_during_a_rolling_restart_has_a_known_outcome(
    run_scenario, place, words
) -> None:
    replies = []

    async def write(node, stopped: asyncio.Event):
        while not stopped.is_set():
            replies.append(await node.ask(*words))
            await asyncio.sleep(0.002)

    async def scenario(operator, *nodes):
        for _ in range(3):
            node, stopped = operator.by_role()[place], asyncio.Event()
            writers = [asyncio.create_task(write(each, stopped)) for each in nodes]
            await asyncio.sleep(0.05)
            await node.stop()
            stopped.set()
            await asyncio.gather(*writers)
            node.start()
            await asyncio.sleep(1.5)
        assert not [reply for reply in replies if str(reply).startswith(("UNKNOWN", "ERR"))]
        assert int(await node.ask("GET", "n")) == sum(isinstance(each, int) for each in replies)

    run_scenario(scenario)


def test_a_stopping_node_is_unready_and_refuses_new_connections_meanwhile(
    run_scenario,
) -> None:
    async def scenario(operator, node):
        await node.ask("GET", "n")
        server, node.disk.hangs = node.server, True
        pending = asyncio.create_task(node.ask("INCR", "n"))
        await asyncio.sleep(0.1)
        stopping = asyncio.create_task(node.stop())
        await asyncio.sleep(0.1)
        assert [(p.kind, p.is_ready) for p in server.status().problems] == [("stopped", False)]
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", node.clients)
        node.disk.hangs = False
        assert await pending == 1
        await stopping

    run_scenario(scenario, 1)


def test_a_stopping_node_answers_a_pipeline_that_is_still_arriving(run_scenario) -> None:
    data = 20 * encode(("INCR", "n"))

    async def scenario(_, node):
        await node.ask("GET", "n")
        reader, writer = await asyncio.open_connection("127.0.0.1", node.clients)
        writer.write(data[:50])
        await asyncio.sleep(0.1)
        stopping = asyncio.create_task(node.stop())
        for start in range(50, len(data), 50):
            await asyncio.sleep(0.1)
            writer.write(data[start : start + 50])
        await stopping
        replies = (await reader.read()).splitlines()
        assert replies[:2] == [b":1", b":2"]
        assert [reply.startswith(b"-TRYAGAIN SHUTDOWN") for reply in replies[2:]] == 18 * [True]

    run_scenario(scenario, 1)
