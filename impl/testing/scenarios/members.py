"""What the operator does to the members in a stateful test, while faults and clients go on."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from random import Random

from impl.consensus.membership.admission import BOOTSTRAP_WAIT_S
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.faults.injection import ONSET_S
from impl.testing.observation.situations import Situation
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import PROCEDURE_S
from impl.testing.simulator.nodes import ServerNode

MAX_NODES = 5
COMPACTION_S, READ_S = 0.5, 0.03
IDENTITY_S = 0.5
"""Long enough for a new node to be contacted, and to store its identity."""


async def grow(system: System, as_learner: bool) -> None:
    """Promote the learner if there is one; otherwise add a node if there is room."""
    operator = system.operator
    if operator.joining:
        (learner,) = operator.joining
        await operator.promote(learner)
        system.note(f"{learner} was promoted")
    elif len(operator.nodes) < MAX_NODES:
        new = await operator.add(as_learner=as_learner)
        system.note(f"{new} was added as a {'learner' if as_learner else 'voter'}")


async def remove(system: System, selector: NodeSelector, replace: bool) -> None:
    """Remove or replace a voter."""
    node = system.node(selector)
    if node in system.voters() and len(system.voters()) > 1:
        await (system.operator.replace if replace else system.operator.remove)(node)
        system.note(f"{node} was removed; the voters are {', '.join(map(str, system.voters()))}")


async def change_two(system: System, selector: NodeSelector) -> None:
    """Add two nodes in one change if there is room (Figure 10); otherwise remove two voters."""
    operator, voters, first = system.operator, system.voters(), system.node(selector)
    if len(operator.nodes) + 2 <= MAX_NODES:
        await operator.add_several(2)
    elif first in voters and len(voters) > 2:
        await operator.remove_several([first, voters[voters.index(first) - 1]])
    system.note(f"the voters are {', '.join(map(str, system.voters()))}")


async def transfer(system: System, selector: NodeSelector) -> None:
    """Ask for a leadership transfer."""
    system.note(f"{system.node(selector)} is asked to lead")
    await system.operator.transfer(system.node(selector))


async def compact(system: System, lagging: ServerNode) -> None:
    """Compact the leader's log just after the last write, which another node has missed."""
    leader, injector, traffic = system.node("leader"), system.injector, system.traffic
    key = traffic.generator.key()
    traffic.fall_silent()
    traffic.background.start(traffic.cache(lagging, key))
    await asyncio.sleep(READ_S)
    is_possible = lagging in injector.nemesis.idle("network")
    system.note(f"{leader} is asked to compact its log")
    async with AsyncExitStack() as faults:
        if is_possible and lagging is not leader:
            await faults.enter_async_context(injector.during("drop_messages", lagging, Random(0)))
        with suppress(TimeoutError):
            async with asyncio.timeout(COMPACTION_S):
                traffic.fall_silent()
                await traffic.request(leader, traffic.writing(key))
                await leader.ask("RAFT", "COMPACT")


async def lose_disk(system: System, selector: NodeSelector, downtime_s: float) -> None:
    """Wipe a node, whatever else has failed, and wait until it is ready again."""
    node, voters, injector = system.node(selector), system.voters(), system.injector
    if voters == [node]:
        return
    system.stop_removed()  # an empty node would join a cluster that they have formed
    if node.task is None or (node, "process") in injector.nemesis.busy:
        return
    system.note(f"{node} loses its disk")
    node.kill()
    node.wipe()
    await asyncio.sleep(downtime_s)
    system.note(f"{node} restarts with an empty disk")
    node.start()
    await rejoin(system, node)
    if node in voters:
        system.note(f"{node} is ready")
        system.timeline.reach(Situation.NEW_DISK)


@asynccontextmanager
async def stuck_addition(system: System) -> AsyncIterator[tuple[ServerNode, asyncio.Task[object]]]:
    """Add a node whose disk is full. Yield it with the command, and remove it after the block."""
    operator, nemesis = system.operator, system.injector.nemesis
    new, place = operator.start_new()
    new.flags["members"] = operator.members()  # so that it has an identity before it is stuck
    with nemesis.occupy(new, "disk"), nemesis.occupy(new, "process"):
        await asyncio.sleep(IDENTITY_S)
        system.note(f"{new} is added with a full disk")
        new.disk.is_full = True
        adding = asyncio.create_task(system.node("leader").ask("RAFT", "MEMBER", "ADD", place))
        await asyncio.sleep(IDENTITY_S)
        yield new, adding
        new.kill()
        new.disk.is_full = False
        await operator.remove(new)
        operator.joining.remove(new)
    await adding


async def lose_disk_beside_stuck_node(system: System, selector: NodeSelector) -> None:
    """Wipe a voter while an addition is stuck, which must not block its repair."""
    node = system.node(selector)
    if len(system.voters()) >= 3 and not system.operator.joining:
        async with stuck_addition(system):
            await lose_disk(system, system.operator.nodes.index(node) + 1, 0)


async def lose_disk_beside_dead_follower(system: System, selector: NodeSelector) -> None:
    """Wipe a node just after a follower has failed. Among three, the repair must wait for that."""
    node, injector, details = system.node(selector), system.injector, system.details(selector)
    for follower in [each for each in system.voters() if each is not node and not each.leads][:1]:
        system.start(injector.inject(details.choice(["crash", "pause"]), follower, 1, details))
    await asyncio.sleep(2 * ONSET_S)
    await lose_disk(system, selector, 0)


async def rejoin(system: System, node: ServerNode) -> None:
    """Follow the status of a node that has lost its data, until it is back in its former role."""

    def is_back() -> bool:
        if node in system.voters():
            return system.is_ready(node)
        return node.task is not None and node.raft.leader is not None

    deadline = system.loop.now + PROCEDURE_S
    while not await until(system.loop, is_back, 0.5):
        system.loop.raise_errors()
        assert system.loop.now < deadline, f"a node with a new disk does not become ready: {node}"
        if (node, "process") not in system.injector.nemesis.busy:
            await system.operator.follow_advice(node)


async def restart_removed(system: System, empty: bool) -> None:
    """Start the removed nodes, on ports that no client knows."""
    system.stop_removed()
    for node in system.operator.removed:
        system.note(f"the removed {node} restarts {'empty' if empty else 'with its data'}")
        node.flags["listen_clients"] = f"127.0.0.1:{5000 + node.member}"
        if empty:
            node.wipe()
        node.start()
    await asyncio.sleep(BOOTSTRAP_WAIT_S + 1 if empty else 1)  # until they have campaigned
