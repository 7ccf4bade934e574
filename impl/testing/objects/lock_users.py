"""Contenders for a lock and a semaphore, which check that no more of them hold it than may."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from random import Random

from impl.locks import Lease, Locks
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE, Machine

LIMITS = {"lock of the tests": 1, "semaphore of the tests": 2}
TTL_S, POLL_S = 1.0, 0.05
HOLDS_S = 0.05, 0.05, 0.4, 3
"""The longest needs renewals, and outlasts a lease that is not renewed."""


@dataclass(eq=False)
class _Holder:
    lease: Lease
    machine: Machine
    has_left: bool = False

    @property
    def relies_on_lease(self) -> bool:
        """Whether its lease has not ended, or its block runs on in a process that never paused."""
        is_running = not (self.has_left or self.machine.is_dead or self.machine.pauses)
        return is_running or self.lease.remaining_s > 0


class LockUsers:
    """All holders of one example."""

    names = tuple(LIMITS)

    def __init__(self, random: Random) -> None:
        self._random = random
        self._holders: list[_Holder] = []
        self.is_over = False
        """Whether the present and all later holders leave at once."""

    async def use(self, name: str, locks: Locks) -> None:
        """Wait for a lock, perhaps not for long, and hold it for a while."""
        timeout_s, machine = self._random.choice([None, None, 0.3]), CURRENT_MACHINE.get()
        assert machine is not None, "it runs in a member's process"
        block = locks.semaphore(name, LIMITS[name], ttl_s=TTL_S, timeout_s=timeout_s)
        with suppress(TimeoutError):
            async with block as lease:
                self._check_entry(lease)
                self._holders.append(holder := _Holder(lease, machine))
                await self._hold(holder, locks)

    async def _hold(self, holder: _Holder, locks: Locks) -> None:
        """Stay in the block, which may be cancelled only once the lease has run out."""
        loop, lease = holder.machine.loop, holder.lease
        leaves_at, relies_until = loop.now + self._random.choice(HOLDS_S), 0.0
        try:
            while loop.now < leaves_at and not self.is_over:
                relies_until = loop.now + lease.remaining_s
                await asyncio.sleep(POLL_S)
        except asyncio.CancelledError:
            is_early = relies_until - loop.now > POLL_S and not locks._is_giving_up
            assert not is_early, f"the {lease.name} is taken from {holder.machine.name} early"
            raise
        finally:
            holder.has_left = True

    def _check_entry(self, lease: Lease) -> None:
        earlier = [holder for holder in self._holders if holder.lease.name == lease.name]
        inside = [holder.machine.name for holder in earlier if holder.relies_on_lease]
        limit = LIMITS[lease.name]
        assert len(inside) < limit, f"the {lease.name} admits another holder beside {inside}"
        tokens = [holder.lease.token for holder in earlier]
        is_new = lease.token not in tokens and (limit > 1 or lease.token > max(tokens, default=0))
        assert is_new, f"a fencing token does not grow: {lease.token} follows {tokens}"
