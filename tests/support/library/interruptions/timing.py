"""Begin one fault at an instant of a program.

An *instant* is a change of some member's log or commit index, or a write that the asking member
forwards. So at instant 0 the program has just sent its request.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import NamedTuple

from impl.consensus.transport.wire import Forward
from impl.testing.faults.catalog import Nemesis
from impl.testing.simulator.clusters import Cluster
from spec.properties.base import Step
from tests.support.library.interruptions.journals import Process

REQUEST_TIMEOUT_S = 10
FAULTS = (
    *(("cancel", 0), ("restart", 0), ("stop_in_partition", 0), ("crash", 1), ("power_loss", 3)),
    *(("reset_links", 0), ("partition", 3), ("partition", 6), ("partition", 13), ("isolate", 4)),
    *(("pause", 3), ("hung_disk", 3)),
)
"""Each with its seconds. They outlast a release, the wait for a new member, and a request."""
ABRUPT_ENDS = "stop_in_partition", "crash", "power_loss"
"""The faults after which a process cannot release its locks."""
LATEST_S = 0.7
"""A fault whose instant has not come by then begins anyway."""


class Case(NamedTuple):
    """One run. The members are numbered by their roles at its beginning, and 0 is the leader."""

    program: str
    asker: int
    fault: str = ""
    lasts_s: float = 0
    victim: int = 0
    instant: int = 0
    seed: int = 0


class Interruption:
    """The fault of a case."""

    def __init__(self, cluster: Cluster[Process], case: Case) -> None:
        self._cluster, self._case = cluster, case
        roles = cluster.by_role()
        self._asker, self.victim = roles[case.asker], roles[case.victim]
        self._instants = 0
        self._is_due = asyncio.Event()
        self.has_begun = asyncio.Event()

    def hits(self, node: Process) -> bool:
        """Return whether the fault can delay a member's requests for longer than a failover."""
        return node is self.victim and self._case.fault not in ("", "reset_links")

    def defeats_retries(self, node: Process) -> bool:
        """Return whether the fault may make a request fail although it is retried."""
        is_long = self._case.lasts_s > REQUEST_TIMEOUT_S / 2
        is_final = self._case.fault in (*ABRUPT_ENDS, "cancel", "restart")
        return self.hits(node) and (is_long or is_final)

    def _count_instant(self) -> None:
        if self._instants == self._case.instant:
            self._is_due.set()
        self._instants += 1

    def _on_step(self, _: object, step: Step) -> None:
        if step.after.log != step.before.log or step.after.commit_index > step.before.commit_index:
            self._count_instant()

    def _on_send(self, _: object, to: int, message: object) -> None:
        if isinstance(message, Forward):
            self._count_instant()

    async def run(self, just_before: Callable[[], None]) -> None:
        """Count the instants from now on, and return when the fault has ended."""
        self._cluster.observe(self._on_step)
        self._asker.on_send.append(self._on_send)
        with suppress(TimeoutError):
            async with asyncio.timeout(LATEST_S):
                await self._is_due.wait()
        just_before()
        await asyncio.sleep(1e-6)
        self.has_begun.set()
        if self._case.fault and self.victim.task is not None:
            await self._inject()

    async def _inject(self) -> None:
        case, nemesis, victim = self._case, Nemesis(self._cluster), self.victim
        if case.fault == "cancel":
            for request in victim.requests:
                request.cancel()
        elif case.fault == "stop_in_partition":
            await asyncio.sleep(0.002)  # what it has sent arrives
            with nemesis.separate([victim], self._cluster.others(victim)):
                await victim.stop()
            victim.start()
        else:
            async with nemesis.inject(case.fault, victim, Random(case.seed)):
                await asyncio.sleep(case.lasts_s)
