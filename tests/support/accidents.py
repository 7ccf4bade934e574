"""Accidents of a healed cluster that take a long repair, which must lose nothing."""

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable
from random import Random

from impl.consensus.storage.snapshots import Reference
from impl.testing.checks.recovery import check_quiet
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.linearizability.requests import Request
from impl.testing.scenarios import members
from impl.testing.scenarios.mistakes import CONTACT_S, grow_to
from impl.testing.scenarios.wrong_commands import expect_refusal
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import RECOVERY_S, agree
from impl.testing.simulator.nodes import ServerNode

EVIDENCE_S = 0.8
"""Long enough for nodes to store what their peers have acknowledged."""


async def run(system: System, accident: str, selector: NodeSelector, random: Random) -> None:
    """Cause one of ``ACCIDENTS`` and repair it, if the cluster has three voters and no learner."""
    if len(system.voters()) >= 3 and not system.operator.joining:
        await check_quiet(system.loop, system.voters())
        await ACCIDENTS[accident](system, system.node(selector), random)


async def move(system: System, node: ServerNode, _random: Random) -> None:
    """Restart a node at another address, which its peers must learn from it."""
    operator = system.operator
    system.note(f"{node} moves to another address")
    system.traffic.keep_busy(0.3)
    await node.stop()
    operator.move(node)
    node.start()
    await system.heal()
    await asyncio.sleep(EVIDENCE_S)
    for other in operator.nodes:
        other.flags["members"] = operator.members()


async def lose_journal(system: System, node: ServerNode, random: Random) -> None:
    """Destroy the journal of a running node. It must say so, and then rejoin with a new disk."""
    earlier = node.copy() / node.data.name
    await system.traffic.insist(node, system.traffic.writing(b"t1"))
    await asyncio.sleep(0.1)
    node.may_fail = True
    match accident := random.choice(["deleted", "emptied", "replaced by an earlier copy"]):
        case "deleted":
            node.remove(random.choice(["store/journal.db-wal", "store/watermark", "store"]))
        case "emptied":
            node.empty("store/watermark")
        case _:
            shutil.rmtree(node.data / "store")
            shutil.copytree(earlier / "store", node.data / "store")
    system.note(f"the journal of {node} is {accident} while it runs")
    is_reported = await until(system.loop, lambda: "lost-data" in node.problems(), RECOVERY_S)
    assert is_reported, f"a lost journal is not reported: {node}"
    node.settle()  # new time stamps make it examine the files again
    await system.traffic.insist(system.operator.others(node)[0], system.traffic.writing(b"t1"))
    await asyncio.sleep(EVIDENCE_S)
    assert not node.is_ready, f"a node without its journal is ready: {node}"
    await node.stop()
    await _rejoin_empty(system, node)


async def rot_snapshot(system: System, node: ServerNode, random: Random) -> None:
    """Flip a bit of the leader's snapshot, without a new time stamp, just as a node needs it."""
    leader = system.node("leader")
    await leader.ask("RAFT", "COMPACT")
    if (snapshot := leader.raft.server.log.snapshot) is None:
        return
    path = leader.data / "snapshots" / Reference.of(snapshot.data).digest.hex()
    content, status = bytearray(path.read_bytes()), path.stat()
    content[random.randrange(len(content))] ^= 1
    path.write_bytes(content)
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
    system.note(f"a bit of the snapshot of {leader} is flipped")
    could_fail, leader.may_fail = leader.may_fail, True  # it could not restart from these files
    await _rejoin_empty(system, system.operator.others(node)[0] if node is leader else node)
    await leader.ask("RAFT", "COMPACT")  # in case another leader has served the node
    await until(system.loop, lambda: not path.exists(), RECOVERY_S)
    leader.may_fail = could_fail


async def _rejoin_empty(system: System, node: ServerNode) -> None:
    system.note(f"{node} restarts with an empty disk")
    node.kill()
    node.wipe()
    node.flags["members"] = system.operator.members()
    node.start()
    await members.rejoin(system, node)


async def roll_back_all_but_one(system: System, intact: ServerNode, _random: Random) -> None:
    """Restore volume snapshots of all other nodes, and let the operator accept that.

    One node has lost nothing, so the cluster must continue from its log.
    """
    operator = system.operator
    copies = {node: node.copy() for node in operator.others(intact)}
    await system.traffic.insist(intact, system.traffic.writing(b"t1"))
    await asyncio.sleep(EVIDENCE_S)
    system.note(f"all nodes but {intact} restart on copies")
    system.may_report_data_loss = True
    for node, copy in copies.items():
        node.kill()
        node.restore(copy)
    for node in copies:
        await expect_refusal(intact, "ACCEPT-ROLLBACK")  # a node that is down may have newer data
        await _start_fenced(system, node)
    await node.stop()
    await _start_fenced(system, node)
    await expect_refusal(node, f"MEMBER TAKEOVER {node.member}")
    reply = await intact.ask("RAFT", "ACCEPT-ROLLBACK")
    assert isinstance(reply, bytes), f"accept-rollback fails: {reply}"
    await system.traffic.insist(intact, Request.of(b"GET", b"t1"))
    await agree(system.loop, operator.nodes)
    for node in copies:
        node.is_stale = False
    await system.heal()


async def _start_fenced(system: System, node: ServerNode) -> None:
    node.start()
    await asyncio.sleep(EVIDENCE_S)
    assert node.raft.fence is not None, f"a stale copy is not fenced: {node}"


async def fail_addition(system: System, _node: ServerNode, _random: Random) -> None:
    """Add a node that cannot store its identity, and then dies as it catches up.

    The leader must give up both times, and keep its members.
    """
    leader, voters = system.node("leader"), system.operator.voters()
    new, place = system.operator.start_new()
    await asyncio.sleep(0)
    system.note(f"{new} is added with a full disk")
    new.disk.is_full = True
    await expect_refusal(leader, f"MEMBER ADD {place}")
    new.disk.is_full = False
    await leader.ask("RAFT", "MEMBER", "LEARN", place, "DRYRUN")
    system.note(f"{new} is added with a hung disk, and is killed")
    new.disk.hangs = True
    adding = asyncio.create_task(expect_refusal(leader, f"MEMBER ADD {place}"))
    await asyncio.sleep(EVIDENCE_S)
    await expect_refusal(leader, f"MEMBER ADD {place}")
    new.kill()
    await adding
    assert system.operator.voters() == voters, f"a failed addition changes the voters: of {new}"
    new.disk.hangs = False
    system.operator.joining.remove(new)
    await system.operator.remove(new)


ACCIDENTS: dict[str, Callable[[System, ServerNode, Random], Awaitable[None]]] = {
    "move": move,
    "lost journal": lose_journal,
    "bit rot": rot_snapshot,
    "failed addition": fail_addition,
    "rollback": roll_back_all_but_one,
}


async def start_duplicate(system: System, selector: NodeSelector, is_copy: bool) -> None:
    """Run a second machine with a member's number, and with a copy of its directory or none."""
    if len(system.voters()) < 2:
        return
    await asyncio.sleep(CONTACT_S)
    node = system.node(selector)
    duplicate = system.operator.twin(node)
    system.note(f"a second machine runs as {node}, {'on a copy' if is_copy else 'empty'}")
    if is_copy:
        system.may_report_data_loss = True
        duplicate.restore(node.copy())
    duplicate.start()
    system.traffic.keep_busy(0.3)
    await asyncio.sleep(CONTACT_S)
    assert not duplicate.is_ready, f"a duplicate is ready: {node}"
    duplicate.kill()


async def add_stuck_node(system: System, selector: NodeSelector) -> None:
    """Replace a disk while a new node cannot catch up, and then cancel that node's addition."""
    await grow_to(system, 3)
    async with members.stuck_addition(system) as (new, adding):
        await replace_disk(system, selector, 0)
        await system.node("leader").ask("RAFT", "MEMBER", "REMOVE", new.member)
        await asyncio.wait([adding], timeout=CONTACT_S)
        assert adding.done(), f"removing a stuck node does not cancel its addition: {new}"


async def replace_disk(system: System, selector: NodeSelector, downtime_s: float) -> None:
    """Wipe a node as soon as all voters are ready."""
    system.stop_removed()
    if await until(system.loop, lambda: all(map(system.is_ready, system.voters())), 3):
        await members.lose_disk(system, selector, downtime_s)
