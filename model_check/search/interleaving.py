"""The states of threads that share memory, each thread in a place of its own.

The memory stands in the last place. So what a thread does is looked up by its own state and the
memory, whatever the others do.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import numpy as np

from model_check.content import PLAIN
from model_check.engine.purity import repeats
from model_check.engine.visited import Words
from model_check.errors import FAULTS, ModelError, beginning_of
from model_check.model import AnyOutcome, Outcome
from model_check.search.graph import FLAGS, GOES_ON, MOVES_ONE, Graph
from model_check.threads import Shared, Threads, Turn

NOTHING_TOLD: AnyOutcome = Outcome(state=None)
"""All that claims about steps see of one of a thread."""


class Interleaving(Graph):
    """All states of a model of threads; each is also the state of its one process."""

    model: Threads
    _places = 0

    def first_leaves(self, states: Sequence[Any]) -> list[int]:
        """The threads, and the memory."""
        (shared,) = states
        if not isinstance(shared, Shared) or self._places not in (0, len(shared.threads) + 1):
            wrong = ModelError("begin() must list values of Shared, all with as many threads")
            raise wrong.at(beginning_of(self.model.begin))
        self._places, self.struct.has_memory = len(shared.threads) + 1, True
        self._turns: dict[tuple[int, object], tuple[int, int]] = {}
        """By thread and choice: the ``Turn``, and the cause if it moves, with its flags."""
        return [self.steps.number("a state", s) for s in (*shared.threads, shared.memory)]

    def rows_of(self, states: Words, *, with_messages: bool = False) -> Words:
        """Threads send nothing, and record no facts."""
        return np.pad(states[:, None], ((0, 0), (0, 2)))

    def processes_in(self, states: Words) -> Words:
        return states[:, None]

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        rows = self.states.all().take(np.fromiter(numbers, np.int64), axis=0)
        *threads, memories = map(self.values_of, rows.T[:-1].tolist())
        return [*map(Shared, zip(*threads, strict=True), memories)]

    def lose_all(self, look: Callable[[], None]) -> None:
        """The memory forgets nothing."""

    def row(self, leaf: int, line: int) -> list[int]:
        """What a thread, in a state, can do with the memory that it finds."""
        steps, number, row = self.steps, self.steps.number, list[int]()
        own, thread = divmod(leaf, self._places)
        state, memory = steps.values.all[own], steps.values.all[line]
        for choice in self.model.choices(thread, state, memory):
            key = thread, choice if type(choice) in PLAIN else (number("a choice", choice),)
            turn, cause = self._turns.get(key) or self._turn(key, Turn(thread, choice))
            came = self._came(turn, thread, state, memory, choice)
            after, left, told = own, line, came
            if type(came) is not str:
                after = own if came[0] is state else number("a state", came[0])
                left = line if came[1] is memory else number("the memory", came[1])
                told = NOTHING_TOLD
                if after == own and left == line:
                    cause = steps.causes[0, None, turn, 0, (), False] << FLAGS
            self.unjudged.append((self.struct.expanded, cause >> FLAGS, told))
            row += after, left, 0, cause
        return row

    def _turn(self, key: tuple[int, object], turn: Turn) -> tuple[int, int]:
        number = self.steps.number("a choice", turn)
        flags = MOVES_ONE | self.steps.about(None, number)[1] * GOES_ON
        self._turns[key] = number, self.steps.causes[0, None, number, 0, (), True] << FLAGS | flags
        return self._turns[key]

    def _came(self, turn: int, thread: int, own: Any, memory: Any, choice: Any) -> Any:
        """The state and the memory after a step, or how it fails. Most need no ``act``."""
        if not repeats(self.steps.count + 1):
            try:
                found: object = self.model.step(thread, own, memory, choice)
            except FAULTS:  # it is taken again, to say what is wrong
                found = None
            if type(found) is tuple and len(found) == 2:
                self.steps.note(None, turn)
                return found
        came = self.steps.came(0, Shared((own,) * (thread + 1), memory), None, turn)
        return came if isinstance(came, str) else (came[0].state.threads[-1], came[0].state.memory)
