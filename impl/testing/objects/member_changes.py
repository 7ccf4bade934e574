"""Add or remove a member of a replicated object, and let a fault interrupt the change."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from random import Random
from typing import Any

from impl.errors import ChangeRefused, ClientError, Unavailable
from impl.testing.faults.catalog import Nemesis
from impl.testing.objects.simulation import ObjectNode
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import RECOVERY_S, Cluster, agree

FAULTS = "crash", "power_loss", "restart", "partition", "pause", "reset_links"
STEP_S = 1.0
"""Long enough for the leader to begin a change, or to be replaced."""


async def change_members(cluster: Cluster[ObjectNode[Any]], random: Random) -> None:
    """Make one change, whose outcome must be true. The voters then remain in ``cluster.nodes``."""
    leader, asker = cluster.by_role()[0], random.choice(cluster.nodes)
    is_added = random.random() < 0.5
    subject = cluster.prepare(len(cluster.nodes) + 1) if is_added else random.choice(cluster.nodes)
    subject.start()
    has_begun = asyncio.Event()
    cluster.observe(lambda _, step: has_begun.set() if step.after.configuration.new else None)
    await asyncio.sleep(0.1)

    asking = asyncio.create_task(_ask(asker, subject, is_added))
    with suppress(TimeoutError):
        await asyncio.wait_for(has_begun.wait(), STEP_S)
    await asyncio.sleep(random.uniform(0, 0.01))
    victim = random.choice([leader, leader, *cluster.nodes])
    async with Nemesis(cluster).inject(random.choice(FAULTS), victim, random) as fault:
        await asyncio.sleep(0.05)
        await until(cluster.loop, lambda: any(n.leads for n in cluster.others(victim)), STEP_S)
    change = f"{'adding' if is_added else 'removing'} {subject} at {asker}, while {fault}"
    assert await until(cluster.loop, asking.done, RECOVERY_S), f"a change never ends: {change}"

    others = cluster.others(subject)
    await agree(cluster.loop, others)
    assert await until(cluster.loop, cluster.voters, RECOVERY_S), f"no change commits: {change}"
    is_voter = subject.member in cluster.voters()
    assert asking.result() in (None, is_voter == is_added), f"a wrong outcome is given: {change}"
    if asking.result() is None or not is_voter:
        cluster.nodes.remove(subject)
    await agree(cluster.loop, cluster.nodes)


async def _ask(asker: ObjectNode[Any], subject: ObjectNode[Any], is_added: bool) -> bool | None:
    """Return whether the change was made, or ``None`` if that is unknown."""
    own, address = asker.host, str(subject.process.settings.peer_address)
    try:
        if is_added:
            await asker.call(lambda: own.add_member(subject.member, address))
        else:
            await asker.call(lambda: own.remove_member(subject.member))
    except (ChangeRefused, Unavailable):
        return False
    except ClientError:
        return None
    return True
