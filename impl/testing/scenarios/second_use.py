"""Check that after healing, each kind of operation works again in each process.

An interrupted operation may leave a flag set or a request queued. That harms only the next
operation of its kind, which would seldom come before a restart. So here it comes.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import product, starmap

from impl.testing.checks import recovery
from impl.testing.checks.pending_requests import SCRIPT
from impl.testing.checks.promptness import READ, WRITE
from impl.testing.example.system_under_test import System
from impl.testing.linearizability.requests import Words
from impl.testing.scenarios import backups, members
from impl.testing.simulator.clusters import RECOVERY_S, agree
from impl.testing.simulator.nodes import ServerNode
from spec.log import base_index, last_index

PAUSES_S = 0, 0.3, 1, 2, 4, 8
"""The pause before each attempt, while the remains of faults time out."""
TIMED_OUT = 0.75
"""The share of ``request-timeout`` after which a node may give a request up."""
PROBES = WRITE, READ

Attempt = Callable[[System, ServerNode], Awaitable[object]]
"""Returns what went wrong, or ``None``."""


async def check(system: System, *, each_leads: bool) -> None:
    """Use every operation once; those of a leader at the leader, or at every voter in turn."""
    system.note("each operation is used again")
    await system.make_room()
    await system.traffic.take_locks()
    for node in system.voters():
        for attempt in _backup, _session, _compaction:
            await _insist(system, node, attempt)
    for node in system.voters() if each_leads else [system.node("leader")]:
        await _use_as_leader(system, node)
    await recovery.check_quiet(system.loop, system.voters())


async def outlast_transfers(system: System) -> None:
    """Wait until a node that has just sent a snapshot compacts its log again when it is asked."""
    await asyncio.sleep(min(system.limits.node.compaction.transfer_idle_s, RECOVERY_S))


async def _use_as_leader(system: System, node: ServerNode) -> None:
    """Let a node lead, run a script, send a snapshot to the next voter, and change the members."""
    voters = system.voters()
    await recovery.check_quiet(system.loop, voters)
    system.injector.record("transfer", node)
    for attempt in _transfer, _script, _download:
        await _insist(system, node, attempt)
    await system.operator.remove(await system.operator.add())
    await agree(system.loop, voters)


async def _insist(system: System, node: ServerNode, attempt: Attempt) -> None:
    for pause_s in PAUSES_S:
        await asyncio.sleep(pause_s)
        if (problem := await attempt(system, node)) is None:
            return
    raise AssertionError(
        f"an operation does not work again after healing: a {attempt.__name__.strip('_')} at "
        f"{node}: {problem}"
    )


async def _backup(system: System, node: ServerNode) -> object:
    return None if await backups.save(system, node) else "no file"


async def _session(_: System, node: ServerNode) -> object:
    number = await node.ask("SESSION", "OPEN")
    if not isinstance(number, int):
        return number or "no reply"
    return _unless_ok(await node.ask("SESSION", "CALL", number, 1, 1, "SET", "probe", 1))


async def _compaction(system: System, node: ServerNode) -> object:
    reply = await node.ask("RAFT", "COMPACT") if _compacts_soon(system) else b""
    return None if isinstance(reply, bytes) else reply or "no reply"


def _compacts_soon(system: System) -> bool:
    """Return whether a node that has sent a snapshot may compact its log within the attempts."""
    return system.limits.node.compaction.transfer_idle_s < sum(PAUSES_S)


async def _download(system: System, node: ServerNode) -> object:
    voters = system.voters()
    if len(voters) < 3 or not _compacts_soon(system):
        return None
    lagging = voters[voters.index(node) - 1]
    await members.compact(system, lagging)
    needs_snapshot = last_index(lagging.raft.server.log) < base_index(node.raft.server.log)
    # Few other steps get as far as a download. While its calls fail, it need not succeed.
    with system.injector.failing_calls_of(lagging), suppress(TimeoutError):
        await asyncio.wait_for(agree(system.loop, voters), RECOVERY_S - 1)
    await agree(system.loop, voters)
    return None if needs_snapshot else f"{lagging} has needed no snapshot"


async def _transfer(system: System, node: ServerNode) -> object:
    """Transfer leadership amid requests at all voters. That is no reason for any to time out."""

    async def keep_asking(voter: ServerNode, words: Words) -> None:
        while not transfer.done():
            began_at, reply = system.loop.now, await voter.ask(*words)
            assert system.loop.now - began_at < TIMED_OUT * voter.raft.timing.request_s, (
                f"no fault explains a timeout: {voter} gives {reply!r} during a transfer"
            )

    if not node.leads:
        transfer = asyncio.create_task(system.operator.transfer(node))
        await asyncio.gather(transfer, *starmap(keep_asking, product(system.voters(), PROBES)))
    return None if node.leads else "it does not lead"


async def _script(_: System, node: ServerNode) -> object:
    return _unless_ok(await node.ask(*SCRIPT))


def _unless_ok(reply: object) -> object:
    return None if reply in (b"OK", "OK") else reply or "no reply"
