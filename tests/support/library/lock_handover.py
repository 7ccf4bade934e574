"""Check that a healthy cluster hands a lock on at once, in order, and past those who gave up.

A lease and a place in the queue end by themselves, so a bug in their cleanup shows only as a delay.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import cycle

from impl.locks import Locks
from impl.testing.workloads.lock_users import LONG_TTL_S

Process = Callable[[Callable[[Locks], Awaitable[object]]], Awaitable[object]]
"""Runs a function with the locks of one client or member."""

NAME = "handed on"


async def check_handover(processes: Sequence[Process], step_s: float, place_s: float) -> None:
    """Let five candidates queue for a lock. No acquisition or release takes ``step_s``.

    The second waits for longer than ``place_s``, so it has to renew its place. The third does not.
    Each asks again: as soon as it has left, or else when the first leaves.
    """
    entered: list[str] = []
    may_leave = asyncio.Event()

    async def stand(candidate: str, locks: Locks) -> None:
        timeout_s = 2 * step_s if candidate == "timed out" else None
        with suppress(TimeoutError):
            async with (
                asyncio.timeout(2 * step_s if candidate == "cancelled" else None),
                locks.election(NAME, candidate, ttl_s=LONG_TTL_S, timeout_s=timeout_s),
            ):
                entered.append(candidate)
                await may_leave.wait()
        await may_leave.wait()
        async with locks.election(NAME, "again", ttl_s=LONG_TTL_S):
            entered.append("again")

    async def check_leader(expected: str | None) -> None:
        for process in processes:
            leader = await process(lambda locks: locks.leader(NAME))
            assert leader == expected, f"a lock names the wrong holder: {leader}, not {expected}"

    standing = []
    wait_s = max(step_s, 0.55 * place_s)
    pauses_s = {
        "first": step_s,
        "second": wait_s,
        "timed out": 0,
        "cancelled": step_s,
        "third": wait_s + step_s,
    }
    for candidate, process in zip(pauses_s, cycle(processes)):
        standing.append(asyncio.ensure_future(process(partial(stand, candidate))))
        await asyncio.sleep(pauses_s[candidate])
    await check_leader("first")
    may_leave.set()
    await asyncio.sleep(5 * step_s)  # any later, the place of one who gave up would have lapsed
    assert "third" in entered, f"a lock is not handed on at once: {entered}"
    await asyncio.wait(standing, timeout=10 * step_s)
    in_turn = ["first", "second", "third", *len(standing) * ["again"]]
    assert entered == in_turn, f"a lock is not handed on in turn: {entered}"
    await asyncio.gather(*standing)
    await check_leader(None)
