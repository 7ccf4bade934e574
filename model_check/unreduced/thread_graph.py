"""The state graph of threads that share memory, with one position per thread.

The memory takes the last position. The steps of a thread are therefore cached by its own state and
the memory, independently of the other threads.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import repeat
from typing import Any

import numpy as np

from model_check.channels.shared_memory import MemoryWasRead, Shared, Threads, Turn
from model_check.core.arrays import Rows, Words
from model_check.core.errors import FAULTS, ModelError, definition_of
from model_check.core.model import AnyOutcome, Outcome
from model_check.core.properties import AnyState, Property
from model_check.core.quantifiers import AT_ONCE
from model_check.core.values import MET, PLAIN
from model_check.soundness.purity import repeats
from model_check.unreduced.graph import CHANGES_PROCESS, CONTINUES, FLAGS, Answer, Graph

NO_ARGUMENTS: AnyOutcome = Outcome(state=None)
"""The outcome that action properties see for a thread's step."""


class Interleaving(Graph):
    """The graph of a ``Threads`` model. Each global state is the state of its one process."""

    model: Threads
    _positions = 0

    def first_components(self, states: Sequence[Any]) -> list[int]:
        """Return the interned parts of an initial state: each thread's state, and the memory."""
        (shared,) = states
        if not isinstance(shared, Shared) or self._positions not in (0, len(shared.threads) + 1):
            error = ModelError("begin() must list Shared values with the same number of threads")
            raise error.at(definition_of(self.model.begin))
        self._positions = len(shared.threads) + 1
        self.struct.has_memory = True
        self._threads_seen = Rows(len(shared.threads)) if shared.threads else None
        self._turns: dict[tuple[int, object], tuple[int, str, int]] = {}
        """By thread and choice: the ``Turn``, its kind, and its cause and flags if it moves."""
        return [self.steps.number("a state", s) for s in (*shared.threads, shared.memory)]

    def rows_of(self, states: Words, *, with_messages: bool = False) -> Words:
        """Return states as rows for property checks, with empty sets of facts and messages."""
        return np.pad(states[:, None], ((0, 0), (0, 2)))

    def processes_in(self, states: Words) -> Words:
        return states[:, None]

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        rows = self.states.all().take(np.fromiter(numbers, np.int64), axis=0)
        made = self._without_memory(rows)
        _set_all(made, "memory", self.values_of(rows[:, -2].tolist()))
        return made

    def _without_memory(self, rows: Words) -> list[Shared]:
        made = [*map(object.__new__, repeat(Shared, len(rows)))]  # three times as fast
        _set_all(made, "threads", zip(*map(self.values_of, rows.T[:-2].tolist()), strict=True))
        return made

    def to_check(self, states: Words, properties: Sequence[Property]) -> Words:
        """Return one state for each new tuple of threads, while no property reads the memory.

        Each property is first called without a memory. If it gets by, no memory could matter.
        """
        if self._threads_seen is None or any(p.over != (AnyState(),) for p in properties):
            return states
        rows = self.states.all().take(states, axis=0)
        _, new = self._threads_seen.number(rows[:, :-2])
        reads = MemoryWasRead.times
        with suppress(MemoryWasRead):
            for begin in range(0, len(new), AT_ONCE):
                arguments = [*zip(self._without_memory(rows[new[begin : begin + AT_ONCE]]))]
                for prop in properties:
                    prop.verdicts(arguments)
        if MemoryWasRead.times != reads:
            self._threads_seen = None
            return states
        found: Words = states[new]
        return found

    def lose_all(self, poll: Callable[[], None]) -> None:
        """Do nothing: shared memory loses nothing."""

    def answer(self, component: int, memory_number: int, /) -> Answer:
        """Return the steps of a thread, given its state and the memory."""
        encoded: list[int] = []
        steps = self.steps
        number = self.steps.number
        expanding = self.struct.expanding
        own, thread = divmod(component, self._positions)
        state = steps.values[own]
        memory = steps.values[memory_number]
        for choice in self.model.choices(thread, state, memory):
            key = thread, choice if type(choice) in PLAIN else (number("a choice", choice),)
            turn, kind, cause = self._turns.get(key) or self._turn(key, Turn(thread, choice))
            result = self._step(turn, kind, thread, state, memory, choice)
            after = own
            left = memory_number
            checked = result
            if type(result) is not str:
                after = own if result[0] is state else number("a state", result[0])
                left = memory_number if result[1] is memory else number("the memory", result[1])
                checked = NO_ARGUMENTS
                if after == own and left == memory_number:
                    cause = steps.cause(kind, (0, None, turn, 0, (), False)) << FLAGS
            self.unchecked.append((expanding, cause >> FLAGS, checked))
            encoded += after, left, 0, cause
        return len(encoded) // 4, encoded

    def _turn(self, key: tuple[int, object], turn: Turn) -> tuple[int, str, int]:
        number = self.steps.number("a choice", turn)
        kind, prevents_deadlock = self.steps.about(None, number)
        cause = self.steps.cause(kind, (0, None, number, 0, (), True)) << FLAGS
        self._turns[key] = number, kind, cause | CHANGES_PROCESS | prevents_deadlock * CONTINUES
        return self._turns[key]

    def _step(self, turn: int, kind: str, thread: int, own: Any, memory: Any, choice: Any) -> Any:
        """Return the state and the memory after a step, or its error. Most steps bypass ``act``."""
        if not (MET.sets or repeats(self.steps.count + 1)):
            try:
                found: object = self.model.step(thread, own, memory, choice)
            except FAULTS:  # it is repeated below to report the error
                found = None
            if type(found) is tuple and len(found) == 2:
                self.steps.count += 1
                self.steps.by_kind[kind] += 1
                return found
        state = Shared((own,) * (thread + 1), memory)
        result = self.steps.outcomes(kind, self.model.act, 0, state, self.steps.values[turn])
        return (
            result
            if isinstance(result, str)
            else (result[0].state.threads[-1], result[0].state.memory)
        )


def _set_all(states: Sequence[Shared], name: str, values: Iterable[object]) -> None:
    deque(map(vars(Shared)[name].__set__, states, values, strict=False), maxlen=0)
