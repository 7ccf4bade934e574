"""Check that clients are served although the leader's links are too narrow for their load."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from math import inf

from impl.consensus.node.leadership.patience import PATIENCE_S
from impl.testing.faults.catalog import Nemesis, limiting_bandwidth
from impl.testing.simulator.background import Background, Work
from impl.testing.simulator.nodes import Node

BYTES_PER_S = 60_000
"""More than a trickle, so that each message by itself excuses the missing heartbeats."""
NOTICED_S = 3.0
"""Clients are served again after this time, and four of the longest election timeouts."""
MOST_TERMS = 3
"""The slow member has the longest log, and may win again. Each of its terms may take that time."""
PROMPT_S = 0.5


async def check_served_under_load[N: Node](
    nemesis: Nemesis,
    voters: Sequence[N],
    write_much: Callable[[N], Work],
    size: int,
    is_served: Callable[[N], Awaitable[bool]],
) -> None:
    """Write twice as much as the leader can send, with ``size`` bytes in each ``write_much``.

    The others reach each other well, so a client of each must soon get prompt answers again.
    """
    await _outlast_earlier_races(voters)
    loop, load = nemesis.loop, Background(nemesis.loop)
    leader, *others = sorted(voters, key=lambda node: not node.leads)
    within_s = NOTICED_S + 4 * leader.raft.timing.election_timeout_s[1]
    began_at, unserved, terms = loop.now, set(others), {leader.raft.server.current_term}

    async def probe(node: N) -> None:
        sent_at = loop.now
        if await is_served(node) and loop.now < sent_at + PROMPT_S:
            unserved.discard(node)

    with limiting_bandwidth(nemesis, leader, BYTES_PER_S):
        while unserved and loop.now < began_at + within_s * min(len(terms), MOST_TERMS):
            if leader.leads:
                terms.add(leader.raft.server.current_term)
            load.start(write_much(others[0]))
            await asyncio.sleep(size / BYTES_PER_S / 2)
            load.start(write_much(others[0]))
            await asyncio.sleep(PROMPT_S / 5)
            for node in others:
                load.start(probe(node))
            await asyncio.sleep(size / BYTES_PER_S / 2 - PROMPT_S / 5)
    assert not unserved, (
        f"a slow leader keeps the others from serving: {leader}, for {loop.now - began_at:.1f} s"
    )
    await load.finish()


async def _outlast_earlier_races(voters: Sequence[Node]) -> None:
    """Wait until every follower races again: it spares a slow leader that follows another."""
    for node in voters:
        wait = node.raft.timers._patience._wait
        if wait.has_won or wait.race_after_s == inf:
            await asyncio.sleep(wait.overdue_at + PATIENCE_S - node.raft.clock.now())
