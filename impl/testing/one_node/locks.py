"""Use one lock or semaphore in any order, and check when each contender enters.

The manual gives an earliest and a latest time for that. The first keeps holders apart and in
order. The second shows a lease or a place in the queue that lasts too long.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from dataclasses import dataclass
from heapq import nlargest
from math import inf
from typing import Any, cast

from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, precondition, rule

from impl.client import Client
from impl.errors import LockLost
from impl.locks import PLACE_S, Lease, LeaseStore, Locks
from impl.testing.one_node.machine import ROUNDING_S, SEEDS, OneNodeMachine

NAME = "lock"
STEP_S = 0.073
"""A request takes less than this. No timer of a lock is a multiple of it."""
SLACK_S = 0.6
"""A node notices within this time that a lease or a place has ended."""
PROCESSES = st.sampled_from(range(3))


class Process(Locks):
    """Uses the leases of a member or a client until it crashes, and then sends nothing more."""

    def __init__(self, host: Locks) -> None:
        self.host, self.is_dead, self.in_flight = host, False, 0

    def _lease_store(self) -> LeaseStore:
        return cast(LeaseStore, _Link(self, self.host._lease_store()))


@dataclass
class _Link:
    process: Process
    store: LeaseStore

    def __getattr__(self, name: str) -> Callable[..., Awaitable[object]]:
        async def forward(*args: object) -> object:
            if self.process.is_dead and name == "renew":
                await asyncio.Event().wait()  # so that the holder has to notice it by itself
            self.process.in_flight += name != "wait"
            try:
                return None if self.process.is_dead else await getattr(self.store, name)(*args)
            finally:
                self.process.in_flight -= name != "wait"

        return forward


@dataclass(eq=False)
class Contender:
    """One request for the lock, with the times at which it stops keeping others out."""

    process: Process
    ttl_s: float
    asked_at: float
    candidate: str
    task: asyncio.Task[None] | None = None
    lease: Lease | None = None
    entered_at: float = inf
    left_at: float = inf
    earliest_end: float = inf
    latest_end: float = inf

    def end(self, now: float) -> None:
        """Record that it has left or given up."""
        self.left_at = self.earliest_end = self.latest_end = now


@dataclass
class Nothing:
    """The object of a library that serves only locks."""


class LocksMachine(OneNodeMachine):
    """One node, and three processes that contend for a lock."""

    _KEPT = *OneNodeMachine._KEPT, "store.quota", "clients.value"  # they would refuse a request

    @initialize(seed=SEEDS, is_library=st.booleans(), limit=st.sampled_from([1, 1, 2, 3]))
    def start(
        self, seed: int, is_library: bool, limit: int, limits: Mapping[str, float] | None = None
    ) -> None:
        """Start a member of the library, or a server."""
        self.begin(seed, limits)
        self._is_library, self._limit = is_library, limit
        self._node: Any
        if is_library:
            self._node = self.start_member(Nothing)
        else:
            cluster, self._node = self.new_server()
            self.run(cluster.start())
        self._processes = [self._new_process() for _ in range(3)]
        self._contenders: list[Contender] = []

    def _new_process(self) -> Process:
        if self._is_library:
            return Process(self._node.host)
        return Process(Client(f"127.0.0.1:{self._node.clients}"))

    def _spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        context = self._node.machine.context() if self._is_library else None
        return self.loop.create_task(work, context=context)

    @property
    def _active(self) -> list[Contender]:
        return [each for each in self._contenders if each.left_at == inf]

    async def _contend(self, contender: Contender, timeout_s: float | None) -> None:
        options: Any = {"ttl_s": contender.ttl_s, "timeout_s": timeout_s}
        if self._limit > 1:
            block = contender.process.semaphore(NAME, self._limit, **options)
        elif contender.candidate:
            block = contender.process.election(NAME, contender.candidate, **options)
        else:
            block = contender.process.lock(NAME, **options)
        try:
            async with block as lease:
                tokens = [other.lease.token for other in self._contenders if other.lease]
                assert lease.token > max(tokens, default=0), "a fencing token does not grow"
                contender.lease, contender.entered_at = lease, self.loop.now
                await asyncio.Event().wait()
        except TimeoutError:
            self.check_ends_at(contender.asked_at + (timeout_s or inf), "a wait for a lock")
            contender.end(self.loop.now)
        except LockLost:
            assert contender.process.is_dead, "a lock is lost although it can be renewed"
            contender.earliest_end = self.loop.now + contender.ttl_s / 10 - ROUNDING_S

    @rule(
        process=PROCESSES,
        ttl_s=st.sampled_from([2, 5, 60]),
        timeout_s=st.sampled_from([None, None, 0.5, 3]),
        is_candidate=st.booleans(),
    )
    def ask(self, process: int, ttl_s: float, timeout_s: float | None, is_candidate: bool) -> None:
        """Ask for the lock, and keep it."""
        candidate = f"candidate {len(self._contenders)}" if is_candidate else ""
        new = Contender(self._processes[process], ttl_s, self.loop.now, candidate)
        self._contenders.append(new)
        new.task = self._spawn(self._contend(new, timeout_s))
        self.pass_time(STEP_S)

    @precondition(lambda self: self._limit == 1)
    @rule(process=PROCESSES)
    def ask_who_leads(self, process: int) -> None:
        """Check that a candidate is named while it holds the lock."""
        holders = [each for each in self._active if each.lease and each.candidate]
        leader = self.run(self._spawn(self._processes[process].leader(NAME)))
        for holder in holders:
            assert leader == holder.candidate, f"the wrong leader is named: {leader}"

    @precondition(lambda self: self._active)
    @rule(position=st.integers(0, 4))
    def leave(self, position: int) -> None:
        """Cancel a holder or a waiter."""
        self._cancel(self._active[position % len(self._active)])
        self.pass_time(STEP_S)

    @precondition(lambda self: self._active)
    @rule(process=PROCESSES)
    def crash(self, process: int) -> None:
        """Replace a process, which releases nothing."""
        old, self._processes[process] = self._processes[process], self._new_process()
        while old.in_flight:
            self.pass_time(STEP_S / 10)
        old.is_dead = True
        for contender in [each for each in self._active if each.process is old]:
            if contender.lease:  # it stays inside, until it learns that its lease has ended
                contender.left_at = self.loop.now
                contender.latest_end = self.loop.now + contender.ttl_s
            else:
                self._cancel(contender)
                contender.latest_end += PLACE_S
        self.pass_time(STEP_S)

    def _cancel(self, contender: Contender) -> None:
        contender.end(self.loop.now)
        cast("asyncio.Task[None]", contender.task).cancel()

    @precondition(lambda self: self._active)
    @rule(seconds=st.sampled_from([0.2, 1, 3, 7]))
    def wait(self, seconds: float) -> None:
        """Let leases and places be renewed, or end."""
        self.pass_time(seconds)

    def _free_at(self, ends: Iterable[float]) -> float:
        """Return when fewer contenders are left than the limit."""
        return min(nlargest(self._limit, [*ends, *self._limit * [-inf]]))

    @invariant()
    def enters_in_time(self) -> None:
        """Check that each contender enters when those before it have made room, and only then."""
        for number, each in enumerate(self._contenders):
            if each.task and each.task.done() and not each.task.cancelled():
                each.task.result()
            before = self._contenders[:number]
            earliest = self._free_at(other.earliest_end for other in before)
            assert each.entered_at >= earliest, f"contender {number} enters out of turn"
            places = [other.latest_end for other in before if other.lease is None]
            latest = max(each.asked_at, self._free_at(o.latest_end for o in before), *places)
            late_s = min(each.entered_at, each.left_at, self.loop.now) - latest
            assert late_s <= SLACK_S, f"contender {number} has waited {late_s:.1f} s too long"

    def finish(self) -> None:
        self.pass_time(PLACE_S + 2 * SLACK_S)
        self.enters_in_time()
