"""The last scenario of an example, which needs a healed cluster and no other fault.

``tests/impl`` runs each of them on a fresh cluster. Here it meets what the example has left behind,
at a moment when the cluster has healed anyway.
"""

from __future__ import annotations

import asyncio
from random import Random

from impl.store.data.revisions import ALL
from impl.testing.checks import fault_reports
from impl.testing.checks.cluster_time import CLOCK_FAULTS
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.faults.injection import ELECTION_S
from impl.testing.procedures import members, mistakes, wrong_commands
from impl.testing.scenarios import availability, corruption, stale_leader
from impl.testing.simulator.nodes import ServerNode
from impl.testing.workloads.cache import cut_off_s
from impl.testing.workloads.traffic import SILENCE_S

ENDINGS = (
    *3 * ("copy of a single node", "disk lost without a quorum"),
    *2 * ("long partition", "fast clock"),
    *("fault is reported", "file is lost", "wrong commands"),
    *3 * ("disk lost beside a stuck addition",),
)
REPORTED = sorted(fault_reports.REPORTS.keys() - {"drop_messages"})
"""That fault leaves connections idle, and a small limit reopens them before that shows."""


async def run_one(system: System) -> None:
    """Run the scenario that the example's seed stands for, if the cluster can spare a node.

    Before it come those that every example has: a stale leader, a snapshot without a write, and
    the faults that must leave the cluster available.
    """
    random = system.details("ending")
    await stale_leader.overwrite_committed_entry(system, system.node(system.seed))
    if "caches" in system.setup.clients and len(system.voters()) >= 3:
        await members.compact(system, system.operator.by_role()[1])
        await asyncio.sleep(SILENCE_S)
    if not availability.can_check(system):
        return
    await availability.check(system, random)
    ending = random.choice(ENDINGS)
    system.note(f"the last scenario: {ending}")
    if system.operator.joining:
        await members.grow(system, as_learner=False)
    await _run(system, ending, random)
    await system.heal()


async def _run(system: System, ending: str, random: Random) -> None:
    selector = random.randint(1, 5)
    node = system.node(selector)
    match ending:
        case "disk lost without a quorum":
            system.injector.disturbances.add("procedure")
            follower = system.operator.nodes.index(system.operator.by_role()[-1]) + 1
            async with system.operator.maintenance:
                await members.lose_disk_beside_dead_follower(system, follower)
        case "disk lost beside a stuck addition":
            system.injector.disturbances.add("procedure")
            await members.lose_disk_beside_stuck_node(system, selector)
        case "long partition":
            await _cut_off_for_long(system, node, random)
        case "fast clock":
            await system.time.check_fast_clock_is_outvoted(system.node("leader"))
        case "copy of a single node":
            system.injector.disturbances.add("procedure")
            await mistakes.start_stale_copy(system, selector, was_alone=True, is_isolated=True)
        case "fault is reported":
            await report_fault(system, random.choice(REPORTED), selector)
        case "file is lost":
            await corruption.corrupt_while_running(system, node, random)
        case "wrong commands":
            await wrong_commands.send_all(system, selector)


async def _cut_off_for_long(system: System, node: ServerNode, random: Random) -> None:
    """Let a partition outlast all timeouts, while clients of the node wait for changes."""
    traffic, key = system.traffic, system.traffic.generator.key()
    await traffic.cache(node, key)
    position = node.store.timeline.revision, ALL
    blocked = asyncio.create_task(node.ask("XREAD", "BLOCK", 0, "STREAMS", "watch:none", "$"))
    await asyncio.sleep(members.READ_S)
    async with system.injector.during("partition", node, random):
        await asyncio.sleep(ELECTION_S)
        await traffic.request(system.node("leader"), traffic.writing(key))
        await asyncio.sleep(cut_off_s(node) + 0.5)
        reply = blocked.result() if blocked.done() else "no reply"
        is_trimmed = str(reply).startswith("TRIMMED") and system.history.may_be_trimmed(position)
        assert is_trimmed or str(reply).startswith("TRYAGAIN"), (
            f"a node that is cut off does not end a blocked XREAD: {node} gives {reply}"
        )


async def report_fault(system: System, fault: str, selector: NodeSelector) -> None:
    """Check that a fault shows in status, metrics and logs until it ends, and no longer."""
    if system.injector.disturbances & CLOCK_FAULTS:
        return  # their reports may last
    node = system.node(selector)
    system.note(f"lasting fault: {fault} of {node}")
    system.injector.record(fault, node)
    system.may_report_data_loss = True
    await fault_reports.check_reported(system.operator, fault, node)
