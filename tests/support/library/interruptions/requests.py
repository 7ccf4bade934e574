"""The requests of one program. Each ends, fails only for a reason, and has the effect it says."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, cast

from impl.consensus.backup.saved_snapshots import verify
from impl.errors import Stopped
from impl.locks import Lease, Locks
from impl.testing.observation.outcomes import CALL, LOCK, Operation
from impl.testing.simulator.background import Background, Work, until
from impl.testing.simulator.clusters import RECOVERY_S, Cluster, ReplicaCluster, agree
from impl.testing.simulator.nodes import Crashed
from impl.testing.workloads.lock_users import LONG_TTL_S, Holders, check_released
from tests.support.library.interruptions.journals import Journal, Process, append, read_calls
from tests.support.library.interruptions.timing import ABRUPT_ENDS, Case, Interruption
from tests.support.library.outcomes import BACKUP, CHANGE, COMPACT, READ, UNTIL

LOCK_WAITS_S = 0.2, 1, 2.5
"""They end before, during and after a failover."""


class Requests:
    """A running cluster, as a program sees it."""

    def __init__(self, cluster: Cluster[Process], case: Case) -> None:
        self.cluster, self.case = cluster, case
        self.roles = cluster.by_role()
        self.asker = self.roles[case.asker]
        self.fault = Interruption(cluster, case)
        self.background = Background(cluster.loop)
        self.leaving: list[Process] = []
        """The members that a change may remove."""
        self.needs_all = len(cluster.nodes) < 3
        """Whether the fault of any member can leave the others without a majority."""
        self.evicts_sessions = False
        """If so, any call that is retried may have an unknown outcome."""
        self._is_retried = not isinstance(cluster, ReplicaCluster)
        self._is_healed = True
        self._numbers = count()
        self._calls: dict[bytes, object] = {}
        self._changes: list[tuple[set[int], set[int], object]] = []
        self._locks: set[str] = set()
        self._holders = Holders(cluster.loop.errors.append)

    # --- The fault ------------------------------------------------------------------------------

    def arm(self) -> None:
        """Let the fault begin at its instant, counted from now."""
        self._is_healed = False
        self.background.start(self.fault.run(self._send_other_requests))

    def _send_other_requests(self) -> None:
        """Let the fault also meet requests of other kinds, which the asker has just sent."""
        others: list[Callable[[Process], Work]] = [self.call, self.read, self.backup, self.compact]
        if self._is_retried:
            others += [
                partial(self.lock, name=f"lock of {wait_s} s", ttl_s=LONG_TTL_S, timeout_s=wait_s)
                for wait_s in LOCK_WAITS_S
            ]
        for request in Random(self.case.seed).sample(others, len(others) - 1):
            self.background.start(request(self.asker))
        if self.case.fault and not self.needs_all:
            self.background.start(self._look_for_missed_call())

    async def _look_for_missed_call(self) -> None:
        """Call at another member during the fault. The victim must not answer without that call."""
        await self.fault.has_begun.wait()
        victim = self.fault.victim
        if await self.call(next(node for node in self.roles if node is not victim)):
            self.background.start(self.read(victim))
            self.background.start(self.backup(victim))
            if self._is_retried:
                await self.until(victim)

    async def heal(self) -> None:
        """Wait until the fault and all requests have ended, and the voters agree."""
        await self.background.finish()
        agreed: list[Process] = []
        while not agreed or agreed != self._voters():  # a request may arrive after its fault
            assert await until(self.cluster.loop, self._voters, RECOVERY_S), "a change never ends"
            await agree(self.cluster.loop, agreed := self._voters())
        self._is_healed = True

    def _voters(self) -> list[Process]:
        """Return the voters that stay; none while a change is requested or in progress."""
        leader = self.cluster.by_role()[0]
        if self._is_retried and leader.host._object.coordination.changes:
            return []
        voters = {*self.cluster.voters()} - {node.member for node in self.leaving}
        return [node for node in self.cluster.nodes if node.member in voters]

    def _is_disturbed(self, node: Process) -> bool:
        if self._is_healed:
            return False
        if node in self.leaving or self.needs_all or (self.evicts_sessions and self.case.fault):
            return True
        return self.fault.defeats_retries(node) if self._is_retried else bool(self.case.fault)

    # --- Requests -------------------------------------------------------------------------------

    async def ask(
        self,
        node: Process,
        operation: Operation,
        request: Callable[[Any], Awaitable[object]],
        *,
        may_fail: bool = False,
    ) -> object:
        """Make a request at a member, and return its result or its exception."""

        async def run() -> object:
            try:
                return await request(node.host) if node.is_serving else ending
            except (Exception, asyncio.CancelledError) as error:
                return error

        ending: object = Stopped(f"{node} is not running")
        try:
            async with asyncio.timeout(2 * RECOVERY_S):
                ending = await node.request(run) if node.is_serving else ending
        except Crashed as error:
            ending = error
        except TimeoutError:
            raise AssertionError(f"{operation.methods[0]} never ends at {node}") from None
        operation.check_cause(ending, is_disturbed=may_fail or self._is_disturbed(node))
        return ending

    async def call(self, node: Process, size: int = 0) -> bool:
        """Return whether a call succeeds. A graceful stop completes one that has begun."""
        name = str(next(self._numbers)).encode().ljust(size)
        has_begun = not self.fault.has_begun.is_set()
        self._calls[name] = ending = await self.ask(node, CALL, partial(append, name))
        if has_begun and self.case.fault == "restart" and node is self.fault.victim:
            is_disturbed = self.needs_all or self.evicts_sessions or bool(self.leaving)
            CALL.check_cause(ending, is_disturbed=is_disturbed)
        return isinstance(ending, int)

    async def read(self, node: Process) -> None:
        """Read the journal, which must have every acknowledged call."""
        acknowledged = self._acknowledged()
        calls = await self.ask(node, READ, read_calls)
        assert not isinstance(calls, list) or acknowledged <= {*calls}, "a read is stale"

    async def until(self, node: Process) -> None:
        """Wait without a time limit, and so through any outage, to see every acknowledged call."""
        least = len(self._acknowledged())
        await self.ask(node, UNTIL, lambda own: own.until(lambda it: len(it.calls) >= least))

    def _acknowledged(self) -> set[bytes]:
        return {name for name, ending in self._calls.items() if isinstance(ending, int)}

    async def backup(self, node: Process) -> Path:
        """Save a backup, and return where it is if that has succeeded."""
        (folder := node.place.parent / f"backup-{next(self._numbers)}").mkdir()
        file, index = folder / "file", self._applied_index()
        ending = await self.ask(node, BACKUP, lambda own: own.backup(file))
        BACKUP.check_effects(ending, len(list(folder.iterdir())))
        assert not file.exists() or verify(file).about.index >= index, "a backup is stale"
        return file

    async def compact(self, node: Process) -> None:
        """Replace a member's log by a snapshot."""
        index, storage = self._applied_index(), node.process.storage
        if await self.ask(node, COMPACT, lambda own: own.compact()) is None:
            COMPACT.check_effects(None, storage.snapshot_index >= index)

    def _applied_index(self) -> int:
        return max(node.raft.applied_index for node in self.roles)

    async def lock(
        self, node: Process, name: str, hold_s: float = 0.01, **options: float
    ) -> Lease | None:
        """Hold a lock for a while, and return its lease if it was entered."""
        leases: list[Lease] = []

        async def hold(own: Locks) -> None:
            async with own.election(name, str(node), **options) as lease:
                leases.append(lease)
                with self._holders.inside(lease):
                    await asyncio.sleep(hold_s)

        self._locks.add(name)
        is_delayed = self.fault.hits(node) or "timeout_s" in options
        ending = await self.ask(node, LOCK, hold, may_fail=is_delayed)
        LOCK.check_effects(ending, len(leases))
        return leases[0] if leases else None

    async def change(
        self, add: Sequence[Process] = (), remove: Sequence[Process] = (), *, may_fail: bool = False
    ) -> None:
        """Change the members. A leader may refuse that while any member has a fault."""
        new = {node.member: self.cluster.address_of(node) for node in add}
        old = {node.member for node in remove}

        async def change(own: Any) -> None:
            if self._is_retried:
                await own.change_members(add=new, remove=old)
            else:
                await own.remove_member(*old)

        self.leaving += remove
        self.needs_all |= bool(remove and self.case.fault)
        may_fail |= bool(self.case.fault)
        ending = await self.ask(self.asker, CHANGE, change, may_fail=may_fail)
        if isinstance(ending, CHANGE.unknown):
            CHANGE.check_cause(ending, is_disturbed=self._is_disturbed(self.asker))
        self._changes.append((set(new), old, ending))

    # --- What is left behind --------------------------------------------------------------------

    async def check(self) -> None:
        """Compare the end of each request with its effect, once nothing is in progress."""
        await self.heal()
        await asyncio.sleep(1)
        await self.heal()
        voters = self._voters()
        await asyncio.gather(*map(self.call, voters))
        await self.heal()
        self._check_changes({*self.cluster.voters()})
        for node in voters:
            self._check_calls(cast(Journal, node.state_machine).calls)
        for name in sorted(self._locks):
            await self._check_released(voters[0], name)

    def _check_changes(self, voters: set[int]) -> None:
        for new, old, ending in self._changes:
            is_made = new <= voters and not old & voters
            assert is_made or (old <= voters and not new & voters), "a change is made in part"
            CHANGE.check_effects(ending, is_made)

    def _check_calls(self, applied: list[bytes]) -> None:
        foreign = [name for name in applied if name not in self._calls]
        assert not foreign, f"apply gets a command that nobody has written: {foreign[0]!r}"
        for name, ending in self._calls.items():
            CALL.check_effects(ending, applied.count(name))
            if isinstance(ending, int):
                assert ending == applied.index(name), "a call returns the result of another"

    async def _check_released(self, node: Process, name: str) -> None:
        unable = [*self.leaving]
        if self.case.fault in ABRUPT_ENDS or (self.case.fault == "restart" and self.needs_all):
            unable.append(self.fault.victim)
        holder = partial(self.ask, node, READ, lambda own: own.leader(name))
        await check_released(holder, within_s=10, excused=[*map(str, unable)])
