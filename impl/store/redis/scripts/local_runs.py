"""Runs scripts on the state that this node has applied. Whatever they change is discarded.

The scripts whose reads were confirmed together share a copy of the store, so that the worker can
run ahead with them. The copy is younger than each confirmation, so each script is linearizable.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import islice
from math import inf
from typing import NamedTuple

from impl.consensus.node.requests.deadlines import TOO_LATE
from impl.machine import Failure
from impl.store.data.store import KeyValueStore
from impl.store.redis.command_actions import Script
from impl.store.redis.replies import failure_of
from impl.store.redis.scripts.calls import Effects
from impl.store.redis.scripts.messages import AGAIN, Job
from impl.store.redis.scripts.runner import SLOW_S, ScriptRunner


class _Waiting(NamedTuple):
    job: Job
    action: Script
    ended: asyncio.Future[Effects | Failure]

    def end(self, effects: Effects | Failure) -> None:
        if not self.ended.cancelled():
            self.ended.set_result(effects)


@dataclass(eq=False)
class LocalRuns:
    """The scripts that run at this node, in groups."""

    runners: Sequence[ScriptRunner]
    store: KeyValueStore
    now_ms: Callable[[], float]
    leads: Callable[[], bool]

    def __post_init__(self) -> None:
        self._next_group: list[_Waiting] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def run(self, job: Job, action: Script) -> asyncio.Future[Effects | Failure]:
        """Run a script with the others that arrive in this iteration of the event loop."""
        loop = asyncio.get_running_loop()
        if not self._next_group:
            task = loop.create_task(self._run_group())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        self._next_group.append(_Waiting(job, action, ended := loop.create_future()))
        return ended

    async def _run_group(self) -> None:
        # A script ends by its own deadline, so in this order none makes another one late.
        group = deque(sorted(self._next_group, key=lambda waiting: waiting.action.deadline))
        self._next_group = []
        first, second = self.runners
        runner = second if self.leads() or first.is_slow else first
        runner.deadlines.on_waiting(group[-1].action.deadline)
        while group:
            try:
                async with runner.in_time(runner.turn, group[0].action.deadline) as has_turn:
                    if not has_turn:
                        group.popleft().end(failure_of(TOO_LATE))
                    while has_turn and group:
                        await self._run_on_one_copy(runner, group)
            except Exception as error:  # it ends the connection of that script alone
                if not (ended := group.popleft().ended).cancelled():
                    ended.set_exception(error)

    async def _run_on_one_copy(self, runner: ScriptRunner, group: deque[_Waiting]) -> None:
        """End the first scripts, up to one that spoils the copy or lets it grow old."""
        store, now_ms = self.store, self.now_ms()
        revision = store.timeline.revision
        time_ms = int(min(now_ms, (store.next_due() or inf) - 1))  # only the log expires keys
        with closing(store.copy()) as copy:
            copy.timeline.saved_at_ms = 0  # only the log skips revisions after a restore
            copy.apply(time_ms, ())
            copy.timeline.clock_ms = now_ms
            while group:
                job, action, _ = group[0]
                action.revisions = revision, revision
                following = (waiting.job for waiting in islice(group, 1, None))
                effects = await runner.run(job, copy, action.client, action.deadline, following)
                if effects != AGAIN:
                    group.popleft().end(effects)
                is_old = self.now_ms() - now_ms > 1000 * SLOW_S
                if isinstance(effects, Failure) or effects.changes or is_old:
                    return
