"""An event loop whose time is virtual: instead of waiting, it goes on to what happens next.

Every call belongs to the machine on which it was begun. A machine that is dead does nothing more,
and one that is paused does it later. What servers leave to threads is done in the loop, at once,
but takes a while.
"""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict, deque
from collections.abc import Callable
from contextvars import Context, ContextVar, copy_context
from functools import partial
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import TYPE_CHECKING

from impl.storage.files import StorageError

if TYPE_CHECKING:
    from tests.world.disk import Disk

SLEEPS_S = 0.05
"""Between two looks at a disk that hangs."""


class Machine:
    """One life of a machine: whatever begins in its context ends with it."""

    def __init__(self, name: str, loop: Loop, disk: Disk) -> None:
        self.name = name
        self.loop = loop
        self.disk = disk
        self.is_dead = False
        self.jobs: defaultdict[object, deque] = defaultdict(deque)
        """What each of its threads still has to do."""
        self.slept_s = 0.0
        """So much later is whatever waits for a clock that stands still meanwhile."""
        self.postponed: list[Call] | None = None
        """What is due while it is paused."""

    def begin(self, call: Callable[[], object]) -> None:
        """Call on this machine."""

        def on_it() -> None:
            HERE.set(self)
            self.loop.call_soon(call)

        copy_context().run(on_it)

    def abort(self, reason: str) -> None:
        """The system ends the process, which no program should let happen."""
        self.is_dead = True
        self.loop.errors.append(f"{self.name}: {reason}")

    def pause(self) -> None:
        """Do nothing until ``resume``; time goes on."""
        self.postponed = []

    def resume(self) -> None:
        """Do what was due."""
        held, self.postponed = self.postponed or [], None
        self.loop.ready(held)


HERE: ContextVar[Machine | None] = ContextVar("HERE", default=None)
"""The machine of a call; ``None`` for the clients, which have no troubles of their own."""


class Call:
    """What the loop will do: an ``asyncio.Handle`` with no more than this world needs."""

    __slots__ = ("arguments", "context", "function", "machine", "slept_s", "when")

    def __init__(self, function: Callable, arguments: tuple, context: Context) -> None:
        self.function: Callable | None = function
        self.arguments = arguments
        self.context = context
        self.machine = context.get(HERE)
        self.slept_s = math.inf
        """For a timer: how long its machine had slept. It is as much later as that sleeps more."""

    def cancel(self) -> None:
        """Do not call."""
        self.function = None

    def cancelled(self) -> bool:
        return self.function is None


class Loop(asyncio.SelectorEventLoop):
    """See the module."""

    def __init__(self, random: Random) -> None:
        super().__init__()
        self.now = 1000.0
        self.random = random
        self._timers: list[tuple[float, int, Call]] = []
        """Of those at one time, the first that was asked for comes first."""
        self._numbers = count()
        self.set_exception_handler(self._wrong)
        self.outside = copy_context()
        """Of no machine."""
        self.errors: list[str] = []
        """What no callback should have raised."""

    def _wrong(self, loop: Loop, context: dict[str, object]) -> None:
        if not isinstance(context.get("exception"), StorageError | None):
            self.errors.append(f"{context['message']}: {context['exception']!r}")

    def call_soon_threadsafe(self, callback, *args, context=None) -> Call:
        """There are no threads."""
        return self.call_soon(callback, *args, context=context)

    def time(self) -> float:
        """The time of this world, in seconds."""
        return self.now

    def ready(self, handles: list[Call]) -> None:
        """Run these in the next turn."""
        self._ready.extend(handles)

    def call_soon(self, callback, *args, context=None) -> Call:
        """In the next turn."""
        call = Call(callback, args, context or copy_context())
        self._ready.append(call)
        return call

    def call_later(self, delay, callback, *args, context=None) -> Call:
        """When so much time has passed on its machine."""
        call = Call(callback, args, context or copy_context())
        if call.machine is not None:
            call.slept_s, call.when = call.machine.slept_s, self.now + delay
        heappush(self._timers, (self.now + delay, next(self._numbers), call))
        return call

    def call_at(self, when, callback, *args, context=None) -> Call:
        """When it is time."""
        return self.call_later(when - self.now, callback, *args, context=context)

    def arrive_at(self, when: float, callback: Callable[[], None], context: Context) -> Call:
        """When it is time in the world: a machine that wakes up takes at once what has come."""
        call = Call(callback, (), context)
        heappush(self._timers, (when, next(self._numbers), call))
        return call

    def _run_once(self) -> None:
        """Do one thing after the other; if nothing is due, go on to what comes next."""
        ready, timers = self._ready, self._timers
        while not self._stopping:
            if not ready:
                assert timers, "nothing will ever happen again"
                self.now = max(self.now, timers[0][0])
            while timers and timers[0][0] <= self.now:
                ready.append(heappop(timers)[2])
            for _ in range(len(ready)):
                call = ready.popleft()
                if call.function is not None:
                    self._do(call)

    def _do(self, call: Call) -> None:
        machine = call.machine
        try:
            if machine is None:
                call.context.run(call.function, *call.arguments)
            elif machine.is_dead:
                pass
            elif machine.postponed is not None:
                machine.postponed.append(call)
            elif (late_s := machine.slept_s - call.slept_s) > 0:
                call.slept_s, call.when = machine.slept_s, call.when + late_s
                heappush(self._timers, (call.when, next(self._numbers), call))
            elif machine.disk.is_full:
                machine.disk.while_full(partial(call.context.run, call.function, *call.arguments))
            else:
                call.context.run(call.function, *call.arguments)
        except Exception as error:
            self._wrong(self, {"message": f"{call.function} has raised", "exception": error})

    def run_in_executor(self, executor, work, *args) -> asyncio.Future:
        """No thread: one piece of work after the other is done in one go, each after a while."""
        future, machine = self.create_future(), HERE.get()
        if machine is None:  # the world has ended, and tidies up
            return future
        jobs = machine.jobs[executor]

        def begin() -> None:
            self.call_later(self.random.uniform(*machine.disk.takes_s), do)

        def do() -> None:
            if machine.disk.hangs:
                self.call_later(SLEEPS_S, do)
                return
            future, work = jobs.popleft()
            if jobs:
                begin()
            try:
                if not future.cancelled():
                    future.set_result(work())
            except Exception as error:
                future.set_exception(error)

        jobs.append((future, partial(work, *args)))
        if len(jobs) == 1:
            begin()
        return future
