"""Short programs. Each calls ``arm`` before the request that the fault is to interrupt."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from impl.consensus.backup.restore import restore
from impl.consensus.backup.saved_snapshots import verify
from impl.consensus.sessions import MAX_SESSIONS
from impl.embedding.objects.change_executor import STUCK_S
from impl.embedding.objects.dataclass_state_machine import OPEN_SESSION
from impl.locks import Lease
from impl.testing.checks.slow_leader import check_served_under_load
from impl.testing.faults.catalog import Nemesis, reset_links_of
from impl.testing.observation.outcomes import CALL
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import RECOVERY_S
from impl.testing.workloads.lock_users import LONG_TTL_S
from spec.properties.base import Step
from tests.support.library.interruptions.journals import Process
from tests.support.library.interruptions.requests import Requests
from tests.support.library.outcomes import CHANGE


async def calls(run: Requests) -> None:
    """Call at two members at once."""
    run.arm()
    await asyncio.gather(run.call(run.asker), run.call(run.roles[2]))
    await asyncio.gather(run.call(run.asker), run.read(run.asker), run.read(run.roles[2]))


async def evicted_session(run: Requests) -> None:
    """Call, while another member opens so many sessions that all earlier ones end."""
    run.arm()
    run.evicts_sessions = True
    run.background.start(run.call(run.asker))
    await run.fault.has_begun.wait()
    opening = partial(run.roles[2].raft.write, [OPEN_SESSION] * MAX_SESSIONS)
    await run.ask(run.roles[2], CALL, lambda own: own._caller.retry(opening))


async def long_holder(run: Requests) -> None:
    """Hold a lease that needs renewals, while two others wait. They must enter in their order."""

    async def wait(after_s: float) -> Lease | None:
        await asyncio.sleep(after_s)
        return await run.lock(run.roles[2], "long lock", ttl_s=5)

    run.cluster.loop.call_later(1 if run.case.instant else 0, run.arm)
    holding = run.lock(run.asker, "long lock", 7, ttl_s=5)
    _, first, second = await asyncio.gather(holding, wait(0.1), wait(0.4))
    if first and second and not run.fault.hits(run.roles[0]):
        assert first.token < second.token, "a waiter for a lock is overtaken"


async def addition(run: Requests) -> None:
    """Add a member some time after its start."""
    (new := run.cluster.prepare(4)).start()
    await asyncio.sleep(4)
    assert new.is_serving, "a new member stops before it is added"
    run.arm()
    await run.change([new])


async def late_addition(run: Requests) -> None:
    """Add a slow member, which starts only during the fault, while the leader waits for it."""
    new = run.cluster.prepare(4)
    run.background.start(run.change([new]))
    await asyncio.sleep(0.5)
    run.arm()
    await run.fault.has_begun.wait()
    new.start()
    with _storing_nothing(run, new):
        await asyncio.sleep(run.case.lasts_s + 3)


async def stuck_addition(run: Requests) -> None:
    """Add a member that answers but stores nothing, and withdraw it once that is reported."""
    (new := run.cluster.prepare(4)).start()
    await asyncio.sleep(1)
    run.background.start(run.change([new], may_fail=True))
    with _storing_nothing(run, new):
        await asyncio.sleep(STUCK_S + 1)
        problems = " ".join(run.asker.host.status().problems)
        assert "remove_member(4)" in problems, "a stuck addition is not reported"
        run.arm()
        for node in run.asker, run.roles[2]:
            if await run.ask(node, CHANGE, lambda own: own.remove_member(4), may_fail=True) is None:
                break
        await run.heal()


@contextmanager
def _storing_nothing(run: Requests, new: Process) -> Iterator[None]:
    """Let the disk of a new member hang from its first entries until the end of the block."""

    def on_step(node: object, step: Step) -> None:
        if node is new and step.after.log.entries and not has_ended:
            new.disk.hangs = True

    has_ended = False
    run.cluster.observe(on_step)
    yield
    has_ended, new.disk.hangs = True, False


async def removal(run: Requests) -> None:
    """Remove a follower, which may be the asker."""
    run.arm()
    await run.change(remove=[run.roles[1]])


async def replacement(run: Requests) -> None:
    """Replace the leader in one change."""
    (new := run.cluster.prepare(4)).start()
    run.arm()
    await run.change([new], [run.roles[0]])


async def removal_of_replica(run: Requests) -> None:
    """Restart the others without a member, and remove it at their leader."""
    (old := run.roles[2]).kill()
    run.cluster.forget(old)
    for node in run.cluster.nodes:
        node.kill()
        node.flags["members"] = run.cluster.members()
    await run.cluster.start()
    run.asker = run.cluster.by_role()[0]
    run.arm()
    await run.change(remove=[old])


async def takeover(run: Requests) -> None:
    """Continue without one member of a pair."""
    (lost,) = run.cluster.others(run.asker)
    lost.kill()
    await asyncio.sleep(4)
    run.arm()
    ending = await run.ask(run.asker, CHANGE, lambda own: own.take_over())
    await run.background.finish()
    is_made = await until(run.cluster.loop, lambda: len(run.cluster.voters()) == 1, 10)
    CHANGE.check_effects(ending, is_made)
    if not is_made:
        await run.ask(run.asker, CHANGE, lambda own: own.take_over())


async def restored_backup(run: Requests) -> None:
    """Make some calls, and then start all members from a backup."""
    await calls(run)
    await run.check()
    await _restore(run, await run.backup(run.asker))


async def restored_locks(run: Requests) -> None:
    """Release a lock during the fault. Its fencing tokens must grow, even after a restore."""
    lock = partial(run.lock, name="restored lock", ttl_s=LONG_TTL_S)
    run.background.start(run.lock(run.asker, "held lock", hold_s=0.5, ttl_s=LONG_TTL_S))
    await asyncio.sleep(0.3)
    await calls(run)
    await run.check()
    backup = await run.backup(run.asker)
    await lock(run.asker)
    await _restore(run, backup)
    await lock(run.roles[2])


async def _restore(run: Requests, backup: Path) -> None:
    saved = verify(backup)
    members = dict(run.asker.process.settings.members)
    for node in run.cluster.nodes:
        node.kill()
        node.wipe()
        node.flags["cluster"] = "restored"
        directories = {node.process.settings.member: node.data}
        restore(saved, cluster="restored", members=members, directories=directories)
    await run.cluster.start()


async def cancelled_start(run: Requests) -> None:
    """Cancel a program at each of its first awaits. Its directory must remain usable."""
    await (node := run.roles[2]).stop()
    await run.call(run.asker)
    for awaits in range(2, 5):
        node.start()
        for _ in range(awaits):
            await asyncio.sleep(0)
        assert node.task, f"a member does not start after a cancelled start: {node.reason}"
        node.task.cancel()
        has_ended = await until(run.cluster.loop, lambda: not node.task, RECOVERY_S)
        assert has_ended, "a cancelled start never ends"
    await run.cluster.start()
    await calls(run)


async def overloaded_leader(run: Requests) -> None:
    """Make more long calls than the leader's links can carry. That is the only fault."""
    size, nemesis = 100_000, Nemesis(run.cluster)
    await check_served_under_load(nemesis, run.roles, partial(run.call, size=size), size, run.call)
    reset_links_of(run.cluster.loop, run.roles[0])


class Program(NamedTuple):
    """A program, with the cluster that it needs."""

    run: Callable[[Requests], Awaitable[None]]
    uses_replica: bool = False
    size: int = 3
    is_interrupted: bool = True


PROGRAMS = {
    "calls": Program(calls),
    "evicted session": Program(evicted_session),
    "long holder": Program(long_holder),
    "addition": Program(addition),
    "late addition": Program(late_addition),
    "stuck addition": Program(stuck_addition),
    "removal": Program(removal),
    "replacement": Program(replacement),
    "takeover": Program(takeover, size=2),
    "restore": Program(restored_locks),
    "cancelled start": Program(cancelled_start),
    "overloaded leader": Program(overloaded_leader, is_interrupted=False),
    "restore of replicas": Program(restored_backup, uses_replica=True),
    "removal of a replica": Program(removal_of_replica, uses_replica=True),
}
