"""Locks, semaphores and elections, on a replicated object and on the store's client."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from checked_raft import Client, LockLost
from checked_raft.testing import Simulation
from impl.testing import Operator, simulate
from tests.embedding.sample_objects import Shop


class Holders:
    """Records who is inside a lock."""

    def __init__(self):
        self.inside, self.most, self.tokens = 0, 0, []

    async def hold(self, lock, seconds):
        async with lock as lease:
            self.inside += 1
            self.most = max(self.most, self.inside)
            self.tokens.append(lease.token)
            try:
                await asyncio.sleep(seconds)
            finally:
                self.inside -= 1


async def exercise(locks):
    for limit in 1, 2:
        holders = Holders()
        waiting = (locks.semaphore("s", limit, ttl_s=1) for _ in range(3))
        await asyncio.gather(*(holders.hold(lock, 1.5) for lock in waiting))
        assert (holders.most, len(set(holders.tokens))) == (limit, 3)
        assert holders.tokens[-1] == max(holders.tokens)
    async with locks.election("e", "node a") as lease:
        assert await locks.leader("e") == "node a"
        with pytest.raises(TimeoutError, match="it is taken"):
            await asyncio.create_task(Holders().hold(locks.lock("e", timeout_s=0), 0))
        with pytest.raises(ValueError, match="limit 1, not 2"):
            await Holders().hold(locks.semaphore("e", 2), 0)
        with pytest.raises(RuntimeError, match="would wait forever"):
            await Holders().hold(locks.lock("e"), 0)
    assert await locks.leader("e") is None
    with pytest.raises(LockLost):
        lease.check()
    with pytest.raises(TimeoutError, match="its own"):
        async with locks.lock("e", timeout_s=0):
            raise TimeoutError("its own")


def test_locks_semaphores_and_elections_work_on_a_replicated_object():
    with Simulation(Shop) as simulation:
        simulation.run(2, exercise)


def test_locks_semaphores_and_elections_work_on_a_store_client():
    async def run(operator):
        await operator.start()
        async with Client([f"127.0.0.1:{port}" for port in operator.ports]) as client:
            await exercise(client)
            holding = asyncio.create_task(Holders().hold(client.lock("x", ttl_s=2), 60))
            await asyncio.sleep(0.2)
            await client.delete("lock:x:0")
            with pytest.raises(LockLost):
                await asyncio.wait_for(holding, 1)

    with simulate() as simulation:
        simulation.run(run(Operator(*simulation, 3)))


@pytest.mark.parametrize("is_leader", [False, True])
def test_a_partitioned_holder_is_cancelled_before_the_next_one_enters(is_leader):
    with Simulation(Shop) as simulation:
        holders, first = Holders(), simulation.leader if is_leader else simulation.leader % 3 + 1
        old = simulation.spawn(first, lambda s: holders.hold(s.lock("x", ttl_s=3), 60))
        simulation.wait(1)
        new = simulation.spawn(first % 3 + 1, lambda s: holders.hold(s.lock("x", ttl_s=3), 0))
        simulation.wait(1)
        simulation.partition(first)
        simulation.result(new)
        assert isinstance(old.exception(), LockLost)
        assert holders.most == 1
        assert holders.tokens[0] < holders.tokens[1]


def test_a_lease_survives_the_crash_of_the_raft_leader():
    with Simulation(Shop) as simulation:
        leader = simulation.leader
        holding = simulation.spawn(leader % 3 + 1, lambda s: Holders().hold(s.lock("x"), 12))
        simulation.wait(2)
        simulation.crash(leader)
        simulation.result(holding)


def test_lock_raises_lock_lost_even_if_its_block_swallows_the_cancellation():
    async def stubborn(shop):
        async with shop.lock("x", ttl_s=1):
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(60)

    with Simulation(Shop) as simulation:
        holding = simulation.spawn(1, stubborn)
        simulation.wait(0.5)
        simulation.partition(1)
        with pytest.raises(LockLost):
            simulation.result(holding)
