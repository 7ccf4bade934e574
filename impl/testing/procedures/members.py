"""What the operator does to the members in a stateful test, while faults and clients go on."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, suppress
from random import Random

from impl.consensus.membership.admission import BOOTSTRAP_WAIT_S
from impl.testing.example.situations import Situation
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import PROCEDURE_S
from impl.testing.simulator.nodes import ServerNode

MAX_NODES = 5
COMPACTION_S = 0.5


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


async def transfer(system: System, selector: NodeSelector) -> None:
    """Ask for a leadership transfer."""
    system.note(f"{system.node(selector)} is asked to lead")
    await system.operator.transfer(system.node(selector))


async def compact(system: System, lagging: ServerNode) -> None:
    """Compact the leader's log just after a write that another node has missed."""
    leader, injector = system.node("leader"), system.injector
    is_possible = not injector.is_suspended and lagging in injector.nemesis.idle("network")
    system.note(f"{leader} is asked to compact its log")
    async with AsyncExitStack() as faults:
        if is_possible and lagging is not leader:
            injector.record("drop_messages", lagging)
            fault = injector.nemesis.inject("drop_messages", lagging, Random(0))
            system.note(await faults.enter_async_context(fault))
        with suppress(TimeoutError):
            async with asyncio.timeout(COMPACTION_S):
                await leader.ask("SET", "probe", "1")
                await leader.ask("RAFT", "COMPACT")


async def replace_disk(system: System, selector: NodeSelector, downtime_s: float) -> None:
    """Wipe a node once all voters are ready, and wait until it is ready again."""
    node, voters, injector = system.node(selector), system.voters(), system.injector
    if voters == [node]:
        return
    system.stop_removed()  # an empty node would join a cluster that they have formed
    if not await until(system.loop, lambda: all(map(system.is_ready, voters)), 3):
        return
    if node.task is None or (node, "process") in injector.nemesis.busy:
        return
    # A node whose --members names only itself bootstraps if no peer reaches it in time.
    is_sole_founder = "," not in node.flags["members"]
    injector.is_suspended = is_sole_founder and injector.is_healthy
    node.flags["bootstrap"] = str(injector.is_healthy or not is_sole_founder).lower()
    system.note(f"{node} loses its disk")
    node.kill()
    node.wipe()
    await asyncio.sleep(downtime_s)
    system.note(f"{node} restarts with an empty disk")
    node.start()
    await rejoin(system, node)
    if node in voters:
        system.note(f"{node} is ready")
        system.situations.reach(Situation.NEW_DISK)
    injector.is_suspended = False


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
