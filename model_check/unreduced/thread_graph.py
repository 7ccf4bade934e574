"""The state graph of threads that share memory, with one position per thread.

The memory takes the last position. The steps of a thread are therefore cached by its own state and
the memory, independently of the other threads.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import repeat
from typing import Any

import numpy as np

from model_check.channels.shared_memory import MemoryWasRead, Shared, Threads, Turn
from model_check.core.arrays import Indices, Words, pointer
from model_check.core.errors import FAULTS, ModelError, definition_of
from model_check.core.invariants import Tally
from model_check.core.properties import AnyState
from model_check.core.quantifiers import AT_ONCE, FAILS, codes_of
from model_check.core.values import MET, PLAIN, same, show
from model_check.soundness.purity import impure, repeats
from model_check.unreduced.graph import CHANGES_PROCESS, CONTINUES, FLAGS, Graph, Question
from model_check.unreduced.kernel import lib


class Interleaving(Graph):
    """The graph of a ``Threads`` model. Each global state is the state of its one process."""

    model: Threads
    _positions = 0
    _is_memory_read = False
    """Whether a property has read the memory."""

    def first_components(self, states: Sequence[Any]) -> list[int]:
        """Return the interned parts of an initial state: each thread's state, and the memory."""
        (shared,) = states
        if not isinstance(shared, Shared) or self._positions not in (0, len(shared.threads) + 1):
            error = ModelError("begin() must list Shared values with the same number of threads")
            raise error.at(definition_of(self.model.begin))
        self._positions = len(shared.threads) + 1
        self.struct.has_memory = True
        self.link({(thread, len(shared.threads)) for thread in range(len(shared.threads))})
        self._turns: list[dict[object, tuple[int, str, int]]] = [{} for _ in shared.threads]
        """By thread and choice: the ``Turn``, its kind, and its cause and flags if it moves."""
        return [self.steps.number("a state", s) for s in (*shared.threads, shared.memory)]

    def rows_of(self, states: Words, *, with_messages: bool = False) -> Words:
        """Return states as rows for property checks, with empty sets of facts and messages."""
        return np.pad(states[:, None], ((0, 0), (0, 2)))

    def processes_in(self, states: Words) -> Words:
        return states[:, None]

    def states_of(self, numbers: Indices) -> list[Any]:
        rows = self.components_in(numbers)
        made = self._without_memory(rows)
        _set_all(made, "memory", self.objects.take(rows[:, -2]))
        return made

    def _without_memory(self, rows: Words) -> list[Shared]:
        made = [*map(object.__new__, repeat(Shared, len(rows)))]  # three times as fast
        columns = self.objects.take(rows.T[:-2])
        _set_all(made, "threads", zip(*columns, strict=True) if columns else repeat(()))
        return made

    def to_check(self, states: Words, tallies: Sequence[Tally]) -> Words:
        """Check each new tuple of threads here, while no property reads the memory or fails.

        Each property is first called without a memory. If it gets by, no memory could matter.
        """
        if self._is_memory_read or any(t.property.over != (AnyState(),) for t in tallies):
            return states
        new = states.copy()
        new = new[: self.call(lib.with_new_threads, pointer(new), len(new))]
        verdicts = np.empty((len(tallies), len(new)), np.int8)
        rows = self.components_in(new)
        reads = MemoryWasRead.times
        with suppress(MemoryWasRead):
            for begin in range(0, len(new), AT_ONCE):
                arguments = [*zip(self._without_memory(rows[begin : begin + AT_ONCE]))]
                for tally, found in zip(tallies, verdicts, strict=True):
                    found[begin : begin + AT_ONCE] = codes_of(tally.property.verdicts(arguments))
        if MemoryWasRead.times != reads:
            self._is_memory_read = True
            return states
        if FAILS in verdicts:
            return new
        for tally, found in zip(tallies, verdicts, strict=True):
            tally.count(found)
        return states[:0]

    def lose_all(self, poll: Callable[[], None]) -> None:
        """Do nothing: shared memory loses nothing."""

    def answers(self, questions: Iterable[Question]) -> list[int]:
        """Return the steps of each thread, given its state and the memory."""
        words: list[int] = []
        steps, values, number = self.steps, self.steps.values, self.steps.number
        for own_number, memory_number, thread, asker in questions:
            own, memory, turns = values[own_number], values[memory_number], self._turns[thread]
            choices = self.model.choices(thread, own, memory)
            words += len(choices), len(choices)
            listed = len(words) - 1
            for choice in choices:
                key = choice if type(choice) in PLAIN else (number("a choice", choice),)
                turn, kind, cause = turns.get(key) or self._turn(key, Turn(thread, choice))
                result = self._step(turn, kind, thread, own, memory, choice)
                if isinstance(result, str):
                    self.unchecked.append((asker, cause >> FLAGS, result))
                    words += own_number, memory_number, 0, cause
                    continue
                self.passed += 1
                after = own_number if result[0] is own else number("a state", result[0])
                left = memory_number if result[1] is memory else number("the memory", result[1])
                if after != own_number or left != memory_number:
                    words += after, left, 0, cause
                elif self._has_edges:
                    idle = steps.cause(kind, (0, None, turn, 0, (), False))
                    words += after, left, 0, idle << FLAGS
                else:
                    words[listed] -= 1
        return words

    def _turn(self, key: object, turn: Turn) -> tuple[int, str, int]:
        number = self.steps.number("a choice", turn)
        kind, prevents_deadlock = self.steps.about(None, number)
        cause = self.steps.cause(kind, (0, None, number, 0, (), True)) << FLAGS
        flags = CHANGES_PROCESS | prevents_deadlock * CONTINUES
        return self._turns[turn.thread].setdefault(key, (number, kind, cause | flags))

    def _step(
        self, turn: int, kind: str, thread: int, own: Any, memory: Any, choice: Any
    ) -> tuple[Any, Any] | str:
        """Return the state and the memory after a step, or its error.

        ``act`` builds a global state, so it is called only to report an error or to reorder sets.
        """
        steps = self.steps
        try:
            found = None if MET.sets else self.model.step(thread, own, memory, choice)
        except FAULTS:
            found = None
        if type(found) is tuple and len(found) == 2:
            steps.count += 1
            steps.by_kind[kind] += 1
            if times := repeats(steps.count):
                self._repeat(times, kind, found, thread, own, memory, choice)
            return found
        state = Shared((own,) * (thread + 1), memory)
        result = steps.outcomes(kind, self.model.act, 0, state, steps.values[turn])
        if isinstance(result, str):
            return result
        return result[0].state.threads[-1], result[0].state.memory

    def _repeat(self, times: int, kind: str, found: tuple[Any, Any], *arguments: Any) -> None:
        """Raise ``ModelError`` unless a step gives the same again."""
        step = self.model.step
        for _ in range(times):
            try:
                own, memory = again = step(*arguments)
            except FAULTS:
                raise impure(kind, "an outcome, and then an exception", step) from None
            if not (same(own, found[0]) and same(memory, found[1])):
                raise impure(kind, f"{show(found)}, and then {show(again)}", step)


def _set_all(states: Sequence[Shared], name: str, values: Iterable[object]) -> None:
    deque(map(vars(Shared)[name].__set__, states, values, strict=False), maxlen=0)
