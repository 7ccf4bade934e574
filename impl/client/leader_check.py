"""Ends the attempts that wait for a dead leader, as soon as another node names a new one.

A machine that dies closes no connection, and its silence looks like a slow command. So while an
attempt is late, a second connection asks another node who leads.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import hiredis

from impl.client.connection import Connection, now

LATE_S = 0.1
"""An attempt is late after this time, which is also the interval between two questions."""
BLOCKED_S = 0.25
"""The interval while only blocking reads wait. They always do, so it is longer."""
IDLE_S = 2.0
"""The second connection is closed if no attempt was late for this time."""
CONNECT_ROUND_TRIPS = 6
"""How many a connection may need for TCP, TLS and its first commands."""


@dataclass(slots=True)
class Target:
    """The node on which some attempts depend."""

    address: str = ""
    leader: str = ""
    """The leader that it has named; empty until then."""
    since: float = 0.0
    is_last_resort: bool = False
    """Whether it is tried although it was slow before, and so gets all its time to connect."""


@dataclass(slots=True, eq=False)
class Attempt:
    """One attempt of a request."""

    target: Callable[[], Target]
    limit: asyncio.Timeout
    began_at: float
    blocks: bool


class LeaderCheck:
    """Looks after the attempts of one client, on all its connections."""

    def __init__(
        self, addresses: Sequence[str], connect: Callable[[str], Awaitable[Connection]]
    ) -> None:
        self._addresses = list(addresses)
        self._connect = connect
        self._attempts: dict[Attempt, None] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._connection: Connection | None = None
        self._patience_s = 2 * LATE_S
        self._round_trip_s = 0.0

    @contextmanager
    def during(self, attempt: Attempt) -> Iterator[None]:
        """Let an attempt time out early if its node turns out to be replaced."""
        self._attempts[attempt] = None
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(LATE_S, self._begin)
        try:
            yield
        finally:
            del self._attempts[attempt]

    def close(self) -> None:
        """Stop asking."""
        for pending in self._timer, self._task:
            if pending is not None:
                pending.cancel()
        self._disconnect()

    def _begin(self) -> None:
        if self._late():
            self._task = asyncio.create_task(self._run())
        elif self._attempts:
            self._timer = asyncio.get_running_loop().call_later(LATE_S, self._begin)
        else:
            self._timer = None

    def _late(self) -> list[Attempt]:
        latest = now() - LATE_S
        return [attempt for attempt in self._attempts if attempt.began_at <= latest]

    async def _run(self) -> None:
        needed_at = now()
        try:
            while self._attempts and now() < needed_at + IDLE_S:
                if late := self._late():
                    if leader := await self._ask([attempt.target() for attempt in late]):
                        self._end_attempts_without(leader)
                    needed_at = now()
                is_blocked = all(attempt.blocks for attempt in self._attempts)
                await asyncio.sleep(BLOCKED_S if is_blocked else LATE_S)
        finally:
            self._disconnect()
        self._begin()

    async def _ask(self, targets: Sequence[Target]) -> str:
        """Return the leader according to a node that is not in doubt, or the empty string."""
        doubted = {target.leader or target.address for target in targets}
        address = next((each for each in self._addresses if each not in doubted), None)
        if address is None:
            return ""
        try:
            async with asyncio.timeout(self._patience_s):
                if self._connection is None or self._connection.address != address:
                    self._disconnect()
                    self._connection = await self._connect(address)
                asked_at = now()
                leader = await self._connection.ask("RAFT", "LEADER")
                self._round_trip_s = now() - asked_at
        except TimeoutError:
            self._patience_s = min(2 * self._patience_s, IDLE_S)  # the network may be slow
        except OSError, hiredis.ReplyError:
            pass
        else:
            self._patience_s = 2 * LATE_S + CONNECT_ROUND_TRIPS * self._round_trip_s
            if isinstance(leader, bytes):
                return leader.decode()
        self._disconnect()
        self._addresses.sort(key=address.__eq__)  # another node is asked next
        return ""

    def _end_attempts_without(self, leader: str) -> None:
        alive = leader, self._connection and self._connection.address
        for attempt in self._late():
            target = attempt.target()
            if target.address in alive:
                target.leader = leader
            elif self._is_outdated(target, leader) and not attempt.limit.expired():
                attempt.limit.reschedule(now())

    def _is_outdated(self, target: Target, leader: str) -> bool:
        if target.leader:
            return target.leader != leader
        is_slow = now() - target.since > LATE_S + CONNECT_ROUND_TRIPS * self._round_trip_s
        return is_slow and not target.is_last_resort

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
