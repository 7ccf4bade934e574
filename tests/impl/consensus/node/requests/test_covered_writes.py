"""A forwarded write whose result its node must compute ends once a snapshot covers its entry."""

import asyncio

import pytest

from impl.consensus.transport.wire import ForwardApplied
from impl.testing.observation.taps import tap
from spec.messages import AppendEntries


@pytest.mark.parametrize("comes_first", ["location", "snapshot"])
def test_it_does_not_wait_for_its_deadline(run_scenario, comes_first):
    async def scenario(operator, *_):
        leader, follower, _ = operator.by_role()
        await follower.ask("SET", "k", 1)
        leader.raft._forwarding.answer_bytes, locations = 0, []

        def lose_entries(receive, source, message):
            if isinstance(message, ForwardApplied) and comes_first == "snapshot":
                locations.append((receive, source, message))
            elif not (isinstance(message, AppendEntries) and message.entries):
                receive(source, message)

        tap(follower.raft, "receive", lose_entries)
        asking = asyncio.create_task(follower.ask("INCR", "k"))
        await asyncio.sleep(0.1)
        await leader.ask("RAFT", "COMPACT")
        await asyncio.sleep(1)
        for receive, *arguments in locations:
            receive(*arguments)
        assert "installed a snapshot" in await asyncio.wait_for(asking, 0.1)

    run_scenario(scenario, request_timeout="10s")
