"""Work that goes on in the background while the steps of a stateful test follow each other."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from impl.testing.simulator.virtual_time_loop import Loop

Work = Coroutine[Any, Any, object]


class Background:
    """A set of tasks. If one raises, the current step fails."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._tasks: list[asyncio.Task[object]] = []
        self._finishing = asyncio.Event()

    def start(self, work: Work) -> None:
        """Start a task that belongs to no machine, even if a machine's callback starts it."""
        task = self._loop.create_task(work, context=self._loop.outside.copy())
        task.add_done_callback(self._report, context=self._loop.outside)
        self._tasks.append(task)

    def _report(self, task: asyncio.Task[object]) -> None:
        if (error := task.exception()) is not None:
            is_check = isinstance(error, AssertionError)
            self._loop.report(str(error) if is_check else repr(error), None if is_check else error)

    async def sleep(self, seconds: float) -> None:
        """Wait for so long, or until ``finish`` is called."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._finishing.wait()

    async def finish(self) -> None:
        """End every ``sleep``, and wait until all tasks are done."""
        self._finishing.set()
        while self._tasks:
            await asyncio.wait([self._tasks.pop()])
            self._loop.raise_errors()
        self._finishing.clear()


async def until(loop: Loop, holds: Callable[[], object], within_s: float) -> bool:
    """Poll, often at first, and return whether the condition has become true in time."""
    began = loop.now
    while not holds():
        if loop.errors or loop.now > began + within_s:
            return False
        await asyncio.sleep(max(0.004, (loop.now - began) / 10))
    return True
