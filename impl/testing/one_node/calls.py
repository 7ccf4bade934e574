"""Call, read and await an object of the library in any order, and check results and times."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from math import inf

from hypothesis import strategies as st
from hypothesis.stateful import initialize, invariant, precondition, rule

from impl.embedding.classes.commands import command, now
from impl.testing.one_node.machine import PROMPT_S, ROUNDING_S, SEEDS, OneNodeMachine

PAUSES_S = st.sampled_from([0, 0, 0.001, 0.005, 0.05])
TIMEOUTS_S = st.sampled_from([0.1, 0.7, 3])
TICK_S = 0.25
"""A condition that only time makes true is noticed within this time."""


@dataclass
class Journal:
    """Numbers the calls, so that their results show the order in which they have run."""

    calls: list[int] = field(default_factory=list)
    times_s: list[float] = field(default_factory=list)

    @command
    def add(self, number: int, padding: str, *, fails: bool = False) -> tuple[int, float, str]:
        """Return the position of a call, its time, and an argument. An exception undoes nothing."""
        self.calls.append(number)
        self.times_s.append(now())
        if fails:
            raise LookupError(len(self.calls) - 1, now(), padding)
        return len(self.calls) - 1, now(), padding


def _all_of(journal: Journal) -> tuple[list[int], float]:
    return journal.calls, now()


class CallsMachine(OneNodeMachine):
    """One member of the library, and tasks that use its object."""

    _ALWAYS_ENABLED = ("call",)

    @initialize(seed=SEEDS)
    def start(self, seed: int, limits: Mapping[str, float] | None = None) -> None:
        """Start the member."""
        self.begin(seed, limits)
        self.node = self.start_member(Journal)
        # The first call waits until the member has announced its commands.
        self.run(self.node.call(lambda: self.node.host.call(Journal.add, 0, "")))
        self._numbers = count(1)
        self._in_flight: list[asyncio.Timeout] = []
        self._acknowledged: dict[int, int] = {}
        """The number of the call at each position that a result has named."""
        self._epoch_s = self.loop.true_ms() / 1000 - self.loop.now

    @property
    def _journal(self) -> Journal:
        journal: Journal = self.node.host._object.state
        return journal

    def _start(self, work: Callable[[], Awaitable[None]], pause_s: float) -> None:
        self.background.start(self.node.call(work))
        self.pass_time(pause_s)

    def _check_time(self, time_s: float, began_ms: int) -> None:
        early_s, late_s = began_ms / 1000 - time_s, time_s - self.loop.true_ms() / 1000
        assert max(early_s, late_s) <= ROUNDING_S, f"now() is wrong: by {max(early_s, late_s)} s"

    @rule(size=st.sampled_from([0, 10, 300, 5000]), fails=st.booleans(), pause_s=PAUSES_S)
    def call(self, size: int, fails: bool, pause_s: float) -> None:
        """Call a command, which returns or raises."""
        number, padding = next(self._numbers), size * "x"

        async def call() -> None:
            began_at, began_ms, before = self.loop.now, self.loop.true_ms(), len(self._in_flight)
            async with asyncio.timeout(None) as limit:
                self._in_flight.append(limit)
                try:
                    result = await self.node.host.call(Journal.add, number, padding, fails=fails)
                    assert not fails, "a command's exception is lost"
                except LookupError as error:
                    result = error.args
                finally:
                    self._in_flight.remove(limit)
            position, time_s, echo = result
            assert echo == padding, "a result is changed"
            self._acknowledged[position] = number
            self._check_time(time_s, began_ms)
            self.check_ends_at(began_at, "a call", PROMPT_S * (1 + before))

        async def unless_cancelled() -> None:
            with suppress(TimeoutError):
                await call()

        self._start(unless_cancelled, pause_s)

    @precondition(lambda self: self._in_flight)
    @rule(position=st.integers(0, 3))
    def cancel(self, position: int) -> None:
        """Cancel a call, which then runs once or not at all."""
        limit = self._in_flight[position % len(self._in_flight)]
        if not limit.expired():
            self.loop.call_soon(limit.reschedule, 0, context=self.node.machine.context())
        self.pass_time(0)

    @rule(stale=st.booleans(), pause_s=PAUSES_S)
    def read(self, stale: bool, pause_s: float) -> None:
        """Read the object. On one member, even a stale read has all acknowledged calls."""

        async def read() -> None:
            began_at, began_ms = self.loop.now, self.loop.true_ms()
            acknowledged = self._acknowledged.copy()
            calls, time_s = await self.node.host.read(_all_of, stale=stale)
            assert acknowledged.items() <= {*enumerate(calls)}, "a read misses a call"
            self._check_time(time_s, began_ms)
            self.check_ends_at(began_at, "a read", 0 if stale else PROMPT_S)
            calls.clear()  # it must be a copy

        self._start(read, pause_s)

    def _await(
        self,
        condition: Callable[[Journal], bool],
        true_at: Callable[[], float],
        timeout_s: float,
        slack_s: float,
    ) -> None:
        """Check that a wait ends when its condition has become true, or else at its timeout."""

        async def wait() -> None:
            began_at = self.loop.now
            try:
                await self.node.host.until(condition, timeout_s)
            except TimeoutError:
                self.check_ends_at(began_at + timeout_s, "the timeout of until()")
                assert true_at() > self.loop.now - slack_s, "until() misses its condition"
            else:
                self.check_ends_at(max(began_at, true_at()), "until()", slack_s)

        self._start(wait, 0)

    @rule(further=st.sampled_from([0, 1, 3]), timeout_s=TIMEOUTS_S)
    def await_calls(self, further: int, timeout_s: float) -> None:
        """Wait for further calls."""
        wanted = len(self._journal.calls) + further

        def true_at() -> float:
            if len(self._journal.calls) < wanted:
                return inf
            return self._journal.times_s[wanted - 1] - self._epoch_s

        self._await(lambda journal: len(journal.calls) >= wanted, true_at, timeout_s, PROMPT_S)

    @rule(seconds=st.sampled_from([0.02, 0.4, 2]), timeout_s=TIMEOUTS_S)
    def await_time(self, seconds: float, timeout_s: float) -> None:
        """Wait for a deadline, which is noticed at the next tick."""
        deadline, due = self.loop.true_ms() / 1000 + seconds, self.loop.now + seconds
        self._await(lambda _: now() >= deadline, lambda: due, timeout_s, TICK_S + PROMPT_S)

    @rule(seconds=st.sampled_from([0.02, 0.3, 1.5]))
    def wait(self, seconds: float) -> None:
        """Let calls and waits end."""
        self.pass_time(seconds)

    @invariant()
    def each_call_runs_once(self) -> None:
        """Check that the object has each acknowledged call in its place, and no call twice."""
        calls = self._journal.calls
        assert self._acknowledged.items() <= {*enumerate(calls)}, "a call is lost"
        assert len(calls) == len({*calls}), f"a call runs twice: {calls}"

    def finish(self) -> None:
        self.run(self.background.finish())
        self.each_call_runs_once()
