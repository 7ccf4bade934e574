"""Clients give up a connection that a firewall or a proxy has dropped in silence."""

import asyncio
from contextlib import aclosing, closing, suppress

import pytest

from impl.client import Client, OutcomeUnknown
from impl.client.connection import now
from impl.client.failover import Failover
from impl.client.long_waits import SILENCE_S
from impl.testing.simulator import network

LONG_WAIT = "XREAD", "BLOCK", 100_000, "STREAMS", "watch:none", "$"


def addresses_of(nodes) -> list[str]:
    return [f"127.0.0.1:{node.clients}" for node in nodes]


def hang_connections_of_clients() -> None:
    for end in asyncio.get_running_loop().connections:
        end.hangs |= end.machine is None


@pytest.mark.parametrize("timeout_s", [1, 0.1, 0.01])
def test_a_caller_that_cancels_each_request_gets_a_new_connection(run_scenario, timeout_s) -> None:
    """The shortest timeout is enough for a request, but not for opening a connection."""

    async def scenario(_, *nodes) -> None:
        async with Client(addresses_of(nodes)) as client:
            await client.set("k", "v")
            hang_connections_of_clients()
            began_at, value = now(), None
            while value is None:
                assert now() < began_at + timeout_s + 0.6
                with suppress(TimeoutError):
                    value = await asyncio.wait_for(client.get("k"), timeout_s)

    assert 6 * sum(network.LATENCY_S) > 0.01
    run_scenario(scenario)


def test_a_cancelled_request_does_not_cost_a_slow_one_its_connection(run_scenario) -> None:
    async def scenario(_, *nodes) -> None:
        async with Client(addresses_of(nodes)) as client:
            began_at = now()
            slow = asyncio.create_task(client.read("XREAD", "BLOCK", 1500, *LONG_WAIT[3:]))
            await asyncio.sleep(0.1)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.get("k"), 0.5)
            assert await client.get("k") is None
            assert await slow is None
            assert now() < began_at + 1.7, "it was sent again"
            await asyncio.sleep(0.5)
            assert sum(node.server.status().clients for node in nodes) <= 2  # with the leader check

    run_scenario(scenario)


@pytest.mark.parametrize("ttl_s", [1, 2, 10])
def test_a_dead_connection_costs_no_lock(run_scenario, ttl_s) -> None:
    async def scenario(_, *nodes) -> None:
        async with Client(addresses_of(nodes)) as client, client.lock("a", ttl_s=ttl_s) as lease:
            hang_connections_of_clients()
            await asyncio.sleep(2 * ttl_s)
            assert lease.remaining_s

    run_scenario(scenario)


def test_a_dead_connection_costs_a_watch_no_change(run_scenario) -> None:
    async def scenario(_, *nodes) -> None:
        async with Client(addresses_of(nodes)) as client, aclosing(client.watch("k")) as changes:
            first = asyncio.ensure_future(anext(changes))
            await asyncio.sleep(0.5)
            hang_connections_of_clients()
            await nodes[0].ask("SET", "k", "v")
            assert (await asyncio.wait_for(first, 4)).value == b"v"

    run_scenario(scenario)


@pytest.mark.parametrize("fault", ["power loss", "pause", "connections hang"])
def test_a_long_command_ends_soon_after_its_node_has_fallen_silent(run_scenario, fault) -> None:
    async def scenario(operator, *_) -> None:
        node = operator.by_role()[0]
        with closing(Failover(addresses_of([node]), attempt_s=8)) as failover:
            options = {"is_write": True, "is_repeatable": False, "extra_s": 600}
            command = asyncio.create_task(failover.ask(*LONG_WAIT, **options))
            await asyncio.sleep(SILENCE_S + 2)
            assert not command.done()
            faults = {"power loss": node.lose_power, "pause": node.machine.pause}
            faults.get(fault, hang_connections_of_clients)()
            with pytest.raises(OutcomeUnknown):
                await asyncio.wait_for(command, SILENCE_S + 2)

    run_scenario(scenario)


@pytest.mark.parametrize("fault", ["is reset", "hangs"])
@pytest.mark.slow
def test_a_long_command_outlasts_one_failed_probe(run_scenario, fault) -> None:
    async def scenario(operator, *_) -> None:
        with closing(Failover(addresses_of(operator.by_role()[:1]), attempt_s=8)) as failover:
            options = {"is_write": True, "is_repeatable": False, "extra_s": 600}
            words = "XREAD", "BLOCK", 14_000, *LONG_WAIT[3:]
            command = asyncio.create_task(failover.ask(*words, **options))
            await asyncio.sleep(2)
            probe = [end for end in operator.loop.connections if end.machine is None][-1]
            if fault == "hangs":
                probe.hangs = True
            else:
                probe.reset_connection()
            assert await command is None

    run_scenario(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("also_reads", [False, True])
def test_a_client_of_a_slow_cluster_backs_off(run_scenario, also_reads) -> None:
    async def scenario(_, *nodes) -> None:
        async with Client(addresses_of(nodes)) as client:
            await client.set("k", "v")
            for node in nodes:
                node.disk.takes_s = 0.4, 0.4
            used = set()
            for _ in range(12):
                with suppress(TimeoutError):
                    await asyncio.wait_for(client.increment("n"), 0.3)
                if also_reads:
                    await client.read("PING")
                used.add(client._failover._connection)
            assert len(used) <= 6

    run_scenario(scenario)


def test_a_client_does_not_return_to_the_leader_that_was_silent(run_scenario) -> None:
    async def scenario(operator, *nodes) -> None:
        async with Client(addresses_of(nodes)) as client:
            await client.set("k", "v")
            silent = client._failover._connection.address
            assert [silent] == addresses_of(operator.by_role()[:1])
            hang_connections_of_clients()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.get("k"), 0.5)
            assert await client.get("k") == b"v"
            assert client._failover._connection.address != silent

    run_scenario(scenario)
