"""Interrupt ``impl.client`` just after it has sent requests, and check what they leave behind."""

import asyncio
from contextlib import closing
from random import Random
from typing import cast

from impl.client import Client, Transaction
from impl.testing.checks import promptness
from impl.testing.example.system_under_test import System
from impl.testing.observation.outcomes import CALL, LOCK
from impl.testing.simulator.clusters import RECOVERY_S
from impl.testing.simulator.network import Endpoint
from impl.testing.workloads.library_client import LimitedClient, use_again
from impl.testing.workloads.lock_users import LONG_TTL_S, check_released

FAULTS = "reset", "eviction", "hang", "cancel", "close"
"""An eviction is a reset, before which other clients open sessions."""
OTHER_SESSIONS = 3
"""They fill a small session table."""
TIMEOUT_S = 1.5
"""Shorter than an attempt, so that one connection that hangs outlasts a request."""
KEYS = "by transaction", *(f"by command {number}" for number in range(6))
"""Each is incremented once. The writes overlap, so that a fault meets each at another stage."""
NAME = "interrupted"


async def run(system: System, random: Random) -> None:
    """Try each fault on a client of its own, in a healed cluster."""
    if system.limits.store.quota:  # it may refuse any write
        return
    await promptness.check_prompt(system.loop, system.voters())
    ports = [node.clients for node in system.voters()]
    with closing(LimitedClient(ports, 0, system.limits)) as observer:
        for fault in FAULTS:
            system.note(f"a client has just sent some requests: {fault}")
            with closing(LimitedClient(ports, 0, system.limits, TIMEOUT_S)) as client:
                await _interrupt(client, fault, observer, random)
                if fault != "close":
                    await use_again(client)
        await observer.delete(*KEYS)


async def _interrupt(client: Client, fault: str, observer: Client, random: Random) -> None:
    entries = 0

    async def lock() -> None:
        nonlocal entries
        async with client.lock(NAME, ttl_s=LONG_TTL_S, timeout_s=TIMEOUT_S):
            entries += 1

    async def increment(transaction: Transaction) -> None:
        transaction.write("INCR", KEYS[0])

    now = asyncio.get_running_loop().time
    await client.delete(*KEYS)  # it connects, and opens a session
    began_at = now()
    await client.delete(*KEYS)
    write_s = now() - began_at

    locking = [] if fault == "close" else [asyncio.create_task(lock())]  # it could not release
    await asyncio.sleep(random.uniform(0, 6 * write_s))
    writes: dict[str, asyncio.Task[object]] = {}
    for key in random.sample(KEYS, len(KEYS)):
        write = client.transact(increment) if key == KEYS[0] else client.increment(key)
        writes[key] = asyncio.create_task(write)
        await asyncio.sleep(random.uniform(0, write_s / 2))
    requests = [*writes.values(), *locking]
    if fault == "cancel":
        for request in requests:
            request.cancel()
    else:
        await _disconnect(client, fault, observer)
    _, waiting = await asyncio.wait(requests, timeout=RECOVERY_S)
    assert not waiting, "a request of a client never ends"
    await asyncio.sleep(10 * write_s)

    endings = await asyncio.gather(*writes.values(), return_exceptions=True)
    for key, ending in zip(writes, endings, strict=True):
        CALL.check_cause(ending, is_disturbed=fault != "reset")
        CALL.check_effects(ending, int(await observer.get(key) or 0))
    for ending in await asyncio.gather(*locking, return_exceptions=True):
        LOCK.check_cause(ending, is_disturbed=fault != "reset")
        LOCK.check_effects(ending, entries)
        await check_released(lambda: observer.leader(NAME), within_s=5)


async def _disconnect(client: Client, fault: str, observer: Client) -> None:
    connection = client._failover._connection
    if fault == "close":
        client.close()
    elif connection is not None and connection.is_open:
        end = cast(Endpoint, connection._transport)
        end.hangs = True
        if fault == "eviction":
            for _ in range(OTHER_SESSIONS):
                await observer._failover.ask("SESSION", "OPEN")
        if fault != "hang" and connection.is_open:
            end.reset_connection()
