"""Clients that ask for much take turns, so that the others need not wait behind them.

``LoopTurns``: an event loop serves everybody, so nobody may keep it busy for long. Long input is
parsed, and many replies are made, a slice at a time and one client after another.

``LogTurns``: the log takes commands in the order in which they come to it. If ten clients could put
40 MB each into it at once, everybody else would wait for seconds. So only a little of what large
requests ask for is under way at one time.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

SLICE_BYTES = 16 << 10
"""Input that is parsed in one go: a few hundred commands, about a millisecond."""
STRANGERS_SLICE_BYTES = 4 << 10
"""The same of a client that has not authenticated: each command is refused, which takes longer."""
SLICE_S = 0.001
"""For so long one client gets replies before the others have a turn."""
LARGE = 64 << 10
"""The cost from which on a request to the log is large."""
MOST_UNDER_WAY = 2 << 20
"""The cost of all large requests that are under way, unless a single one has a larger one."""
COMMAND_COST = 100
"""The cost of a command beside its bytes."""


class LoopTurns:
    """See the module."""

    def __init__(self) -> None:
        self._waiting: deque[Callable[[], None]] = deque()
        self.is_busy = False

    def add(self, work: Callable[[], None]) -> None:
        """Call ``work`` in a later turn of the loop, in which no other such work is done."""
        self._waiting.append(work)
        self._schedule()

    def _schedule(self) -> None:
        if self._waiting and not self.is_busy:
            self.is_busy = True
            asyncio.get_running_loop().call_soon(self._work)

    def _work(self) -> None:
        self.is_busy = False
        try:
            self._waiting.popleft()()
        finally:
            self._schedule()


class LogTurns:
    """See the module."""

    def __init__(self) -> None:
        self._under_way = 0
        self._waiting: deque[tuple[int, Callable[[], None]]] = deque()

    def take(self, cost: int, begin: Callable[[], None]) -> None:
        """Call ``begin`` when a large request of this cost may begin: now or later."""
        self._waiting.append((cost, begin))
        self._go_on()

    def end(self, cost: int) -> None:
        """A large request was answered."""
        self._under_way -= cost
        self._go_on()

    def _go_on(self) -> None:
        waiting = self._waiting
        while waiting and (
            not self._under_way or self._under_way + waiting[0][0] <= MOST_UNDER_WAY
        ):
            cost, begin = waiting.popleft()
            self._under_way += cost
            begin()
