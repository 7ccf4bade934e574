"""A worker for Lua scripts that takes virtual time, and checks what a script has predicted."""

from __future__ import annotations

import asyncio

from impl.store.redis.scripts.calls import Calls
from impl.store.redis.scripts.messages import Answer, Progress
from impl.store.redis.scripts.runner import Worker
from impl.store.scripting import lua, prediction
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE


class InProcess(Worker):
    """Runs Lua scripts in this process instead of a child."""

    def __init__(self, takes_s: float = 0) -> None:
        self._takes_s, self.is_ready = takes_s, True

    def start(self) -> None:
        """Start no process."""
        self.is_ready = True

    async def _converse(self, calls: Calls) -> Progress:
        def ask(progress: Progress) -> Answer:
            for args in progress.predicted:
                calls.execute(args)
            return calls.answer(progress.call)

        machine = CURRENT_MACHINE.get()
        if takes_s := self._takes_s + (machine.disk.stall_of("a script") if machine else 0):
            await asyncio.sleep(takes_s)
        if ask(last := lua.run(calls.start(), ask)).limit is None and machine:
            # A wrong prediction would otherwise show only if the script happens to read it.
            shards = prediction._store.database(0).records
            predicted = {key: record for shard in shards for key, record in shard.items()}
            if calls._records([*predicted]) not in (predicted, None):
                machine.loop.errors.append(f"a script's keys are not as predicted: {[*predicted]}")
        return last
