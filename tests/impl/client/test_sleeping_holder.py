"""A lease ends while its holder's machine sleeps, although the event loop's clock stands still."""

import asyncio
from unittest.mock import patch

import pytest

from checked_raft import Client, LockLost
from impl import locks


@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_holder_that_has_slept_knows_it_and_is_cancelled(run_scenario, is_reachable) -> None:
    async def scenario(operator, node):
        now = operator.loop.time

        async def hold(client):
            nonlocal slept_s
            async with client.lock("job", ttl_s=9) as lease:
                slept_s = 60
                with pytest.raises(LockLost):
                    lease.check()
                if not is_reachable:
                    node.kill()
                await asyncio.sleep(7)
                pytest.fail("the block goes on")

        slept_s = 0
        with patch.object(locks, "monotonic", lambda: now() + slept_s), pytest.raises(LockLost):
            async with Client([f"127.0.0.1:{node.clients}"]) as client:
                await hold(client)

    run_scenario(scenario, 1)
