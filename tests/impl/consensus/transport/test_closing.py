"""No connection outlives its member, wherever the member's close interrupts it."""

import asyncio

import pytest

from impl.testing.simulator.network import LATENCY_S


@pytest.mark.parametrize("round_trips", [0.25, 0.75, 1.25, 1.75])
def test_a_member_closes_while_a_peer_is_connecting_with_tls(round_trips, run_scenario):
    async def scenario(operator, *nodes):
        for node in nodes:
            await node.stop()
            node.authority = "authority"
        await operator.start()
        closing, peer = operator.by_role()[1:]
        peers, address = closing.process.peers, closing.process.settings.peer_address

        async def close_soon():
            await asyncio.sleep(round_trips * 2 * LATENCY_S[1])
            await peers.close()

        peer.machine.begin(lambda: peer.process.peers.add(closing.member, address))
        closed = asyncio.create_task(close_soon(), context=closing.machine.context())
        await asyncio.wait_for(closed, 0.1)
        await asyncio.sleep(0.1)
        assert not peers.incoming

    run_scenario(scenario)
