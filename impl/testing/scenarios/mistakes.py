"""A start on a stale copy, which a healthy cluster must survive without losing a write.

It begins with a healed cluster, since a copy is detected only while a peer that saw its newer
state is up. ``impl.testing.scenarios.impostors`` has what may happen amid other faults.
"""

import asyncio
import shutil
from pathlib import Path

from impl.consensus.membership.admission import BOOTSTRAP_WAIT_S
from impl.testing.checks import fencing
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.scenarios import members
from impl.testing.scenarios.wrong_commands import expect_refusal
from impl.testing.simulator.nodes import ServerNode
from spec.recovery.replacement import is_voter

CONTACT_S = 1.5
"""Long enough for nodes to connect, and to exchange their evidence."""


def copy_directory(system: System, node: ServerNode) -> None:
    """Take a volume snapshot of a voter, in place of its earlier one."""
    if node.task is None or node.may_fail:
        return
    if is_voter(node.raft.server) and node.raft.is_term_durable:  # or the copy may be the newer one
        system.note(f"the directory of {node} is copied")
        shutil.rmtree(copy_of(node), ignore_errors=True)
        shutil.copytree(node.place, copy_of(node))


def copy_of(node: ServerNode) -> Path:
    """Return where ``copy_directory`` keeps the copy of a node."""
    return node.place.with_suffix(f".copy-in-{node.process.settings.cluster}")


async def start_stale_copy(
    system: System, selector: NodeSelector, was_alone: bool, is_isolated: bool
) -> None:
    """Start a node on its copy; if ``was_alone``, on one from when it was the only member."""
    operator, node = system.operator, system.node(selector)
    await grow_to(system, 1)
    for other in operator.others(node) if was_alone else ():
        await operator.remove(other)
    await system.heal()
    if was_alone or not copy_of(node).exists():
        copy_directory(system, node)
    await grow_to(system, 3)
    await system.heal()
    await asyncio.sleep(CONTACT_S)
    if not copy_of(node).exists():
        return

    system.note(f"{node} restarts on its copy")
    system.may_report_data_loss = True
    node.kill()
    node.restore(copy_of(node))
    clients = node.flags["listen_clients"]
    node.flags["listen_clients"] = f"127.0.0.1:{5000 + node.member}"  # alone, it serves old data
    with system.injector.nemesis.separate([node], operator.others(node) if is_isolated else []):
        node.start()
        await asyncio.sleep(BOOTSTRAP_WAIT_S + 1 if is_isolated else 0)
    await asyncio.sleep(2 * CONTACT_S)
    fencing.check_intact_nodes(operator.nodes)
    fencing.check_ready_replicas(operator.nodes)
    assert node.process.health.is_stopped, f"a stale copy is not fenced: {node}"
    await expect_refusal(system.node("leader"), "ACCEPT-ROLLBACK")  # the others have a quorum
    node.flags["listen_clients"] = clients
    await members.rejoin(system, node)


async def grow_to(system: System, size: int) -> None:
    """Promote any learner, and add voters until there are at least ``size``."""
    while system.operator.joining or len(system.voters()) < size:
        await members.grow(system, as_learner=False)
