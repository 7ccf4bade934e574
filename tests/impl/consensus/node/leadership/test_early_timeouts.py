"""An election timeout that comes early, since the leader's process has ended."""

import asyncio

import pytest

from impl.testing import Operator, simulate
from impl.testing.simulator.background import until
from spec.events import ElectionTimeout
from spec.recovery.identity import numbers_in


@pytest.mark.parametrize("seed", range(4))
def test_it_restarts_the_timer_of_a_removed_node_too(seed):
    timeouts_at = []

    async def scenario(cluster):
        await cluster.start()
        leader, removed, _ = cluster.by_role()
        shortest_s, longest_s = removed.raft.timing.election_timeout_s

        def on_step(node, step):
            if node is removed and isinstance(step.event, ElectionTimeout):
                timeouts_at.append(cluster.loop.now)

        await leader.ask("RAFT", "MEMBER", "REMOVE", removed.member)
        assert removed.member not in numbers_in(removed.raft.server.configuration)
        cluster.loop.on_step.append(on_step)
        await asyncio.sleep(shortest_s / 2)
        leader.kill()
        await asyncio.sleep(shortest_s / 8)
        assert len(timeouts_at) == 1
        await until(cluster.loop, lambda: len(timeouts_at) > 1, 2 * longest_s)
        assert timeouts_at[1] - timeouts_at[0] >= shortest_s

    with simulate(seed) as simulation:
        simulation.run(scenario(Operator(*simulation, 3)))
