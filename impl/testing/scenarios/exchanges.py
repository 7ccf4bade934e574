"""Let the leader fail in the middle of an exchange with a follower, and stay away.

A follower keeps state about such an exchange. That the state is left behind shows only if another
leader takes over, and the cluster moves on before the first one could finish the exchange.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from math import inf
from random import Random
from typing import NamedTuple

from impl.testing.checks import promptness
from impl.testing.example.system_under_test import System
from impl.testing.faults.injection import ELECTION_S, REACTION_S
from impl.testing.faults.points import Point
from impl.testing.observation.situations import Situation
from impl.testing.scenarios import members
from impl.testing.scenarios.availability import await_successor
from impl.testing.scenarios.connections import LONG_BYTES, LONG_WRITE
from impl.testing.simulator.background import Work
from impl.testing.simulator.nodes import ServerNode

FAULTS = "power_loss", "power_loss", "crash", "pause", "isolate"
LONG_S = 0.2
"""How long the long message takes."""


class Exchange(NamedTuple):
    """How an exchange is begun with a follower, and that follower's points within it."""

    begin: Callable[[System, ServerNode], Work]
    points: tuple[str, ...]


async def _write(system: System, follower: ServerNode) -> None:
    await system.traffic.burst(follower, 4)


async def _read(system: System, follower: ServerNode) -> None:
    reads = (system.traffic.request(follower, system.traffic.probes()[-1]) for _ in range(2))
    await asyncio.gather(_write(system, system.node("leader")), *reads)


async def _miss_entries(system: System, follower: ServerNode) -> None:
    async with system.injector.during("drop_messages", follower, Random(0)):
        await _write(system, system.node("leader"))


async def _miss_compaction(system: System, follower: ServerNode) -> None:
    writes = system.limits.node.compaction.trailing_entries + 2
    async with system.injector.during("drop_messages", follower, Random(0)):
        for _ in range(writes):
            await system.traffic.request(system.node("leader"), system.traffic.writing(b"t1"))
        # The next leader needs a snapshot too, the same or another, or it would send entries.
        between = system.details("writes between snapshots").choice([0, 2, 2])
        for node in system.voters():
            if node is not follower:
                await system.injector.write_and_compact(node, between)


async def _write_long(system: System, _: ServerNode) -> None:
    system.loop.bytes_per_s = LONG_BYTES / LONG_S
    await system.node("leader").ask(*LONG_WRITE)


async def _transfer(system: System, follower: ServerNode) -> None:
    await system.operator.transfer(follower)


async def _change_members(system: System, follower: ServerNode) -> None:
    system.injector.disturbances.add("procedure")
    async with system.operator.maintenance:
        if len(system.voters()) == 3:
            await members.grow(system, as_learner=False)
        else:
            spare = next(n for n in system.voters() if n is not follower and not n.leads)
            await system.operator.remove(spare)


EXCHANGES = {
    Situation.DURING_REPLICATION: Exchange(_write, (Situation.APPEND,)),
    Situation.DURING_LOG_REPAIR: Exchange(_miss_entries, ("sends AppendEntriesMismatch",)),
    Situation.DURING_SNAPSHOT: Exchange(
        _miss_compaction, ("sends FetchSnapshot", "receives SnapshotPiece")
    ),
    Situation.DURING_LONG_MESSAGE: Exchange(_write_long, ()),
    Situation.DURING_FORWARD: Exchange(_write, ("sends Forward", "receives ForwardApplied")),
    Situation.DURING_READ: Exchange(
        _read, ("sends ReadIndexRequest", "receives ReadIndexResponse")
    ),
    Situation.DURING_TRANSFER: Exchange(_transfer, ("receives TimeoutNow",)),
    Situation.DURING_JOINT: Exchange(_change_members, (Situation.JOINT_CONFIGURATION,)),
}


async def interrupt(system: System, situation: Situation, random: Random) -> None:
    """Begin an exchange in a healed cluster, and let the leader fail at one of its points."""
    await promptness.check_prompt(system.loop, system.voters())
    exchange, leader = EXCHANGES[situation], system.node("leader")
    follower = random.choice([node for node in system.voters() if node is not leader])
    work = asyncio.create_task(exchange.begin(system, follower))
    if not exchange.points:  # a part of a message is no point
        await asyncio.sleep(random.uniform(0.2, 0.8) * LONG_S)
        for end in system.loop.connections:  # the simulator would deliver the rest after any fault
            end.hangs |= end.machine is leader.machine and end.other.machine is not None
    elif not await _reach_point(system, follower, exchange.points, random):
        await work
        return
    system.loop.bytes_per_s = inf
    async with system.injector.during(random.choice(FAULTS), leader, random) as description:
        await _move_on(system, leader, description, random)
        system.timeline.reach(situation)
    await work


async def _reach_point(
    system: System, follower: ServerNode, kinds: tuple[str, ...], random: Random
) -> bool:
    """Wait for the first such point or for a later one, and return whether there was any."""
    reached, passed = asyncio.Event(), list[Point]()
    wanted = random.choice([1, 1, 2, 3][: 2 * len(kinds)])  # a single kind may occur only once

    def on_point(point: Point) -> None:
        if point.node is follower and point.what in kinds:
            passed.append(point)
            if len(passed) == wanted:
                reached.set()

    system.injector.points.listeners.append(on_point)
    with suppress(TimeoutError):
        await asyncio.wait_for(reached.wait(), 2 * ELECTION_S)
        await asyncio.sleep(random.choice([0, *REACTION_S]))
        system.note(f"{follower} is at a {passed[-1].place}: {passed[-1].what}")
    system.injector.points.listeners.remove(on_point)
    return reached.is_set()


async def _move_on(system: System, leader: ServerNode, fault: str, random: Random) -> None:
    """Check that all others serve under a successor, whose log or snapshot may be far ahead."""
    others = [node for node in system.operator.nodes if node is not leader and node.task]
    successor = await await_successor(system, others, fault)
    if random.random() < 0.5:
        await system.injector.write_and_compact(successor, 4)
    if not system.operator.maintenance.locked():  # else the operator waits for the members
        await system.make_room()
        await promptness.check_prompt(system.loop, [n for n in system.voters() if n in others])
