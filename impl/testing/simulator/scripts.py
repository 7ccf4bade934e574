"""A worker for Lua scripts that takes virtual time, and checks what a script has predicted."""

import asyncio

from impl.store.redis.scripts.calls import Calls
from impl.store.redis.scripts.messages import Answer, Progress, Start
from impl.store.redis.scripts.runner import Worker
from impl.store.scripting import lua
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE


class InProcess(Worker):
    """Runs Lua scripts in this process instead of a child."""

    def __init__(self, takes_s: float = 0) -> None:
        super().__init__()
        self._takes_s, self.is_ready = takes_s, True
        self._interpreter = lua.Interpreter(now=lambda: 0)

    def start(self) -> None:
        """Start no process."""
        self.is_ready = True

    async def _converse(self, calls: Calls, start: Start | None) -> Progress:
        machine = CURRENT_MACHINE.get()
        if takes_s := self._takes_s + (machine.disk.stall_of("a script") if machine else 0):
            await asyncio.sleep(takes_s)
        if start is not None:
            self._run = self._interpreter.run(start, self._answer)
        self._calls = calls
        if self._answer(last := next(self._run)).limit is None and machine:
            # A wrong prediction would otherwise show only if the script happens to read it.
            shards = self._interpreter.prediction._database.records
            predicted = {key: record for shard in shards for key, record in shard.items()}
            if calls._records([*predicted]) not in (predicted, None):
                machine.loop.errors.append(f"a script's keys are not as predicted: {[*predicted]}")
        del self._calls
        return last

    def _answer(self, progress: Progress) -> Answer:
        for args in progress.predicted:
            self._calls.execute(args, is_predicted=True)
        return self._calls.answer(progress.call)
