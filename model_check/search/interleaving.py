"""The states of threads that share memory, each thread in a place of its own.

The memory stands in the last place, with a line to each thread that holds it. So what a thread does
is looked up by its own state and the memory, whatever the others do.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np

from model_check.engine.purity import repeats
from model_check.engine.visited import Words
from model_check.errors import FAULTS, ModelError, beginning_of
from model_check.model import AnyOutcome, Outcome
from model_check.search.graph import FLAGS, GOES_ON, MOVES_ONE, Graph, Lines
from model_check.threads import Shared, Threads, Turn

NOTHING_TOLD: AnyOutcome = Outcome(state=None)
"""All that claims about steps see of one of a thread."""


class Interleaving(Graph):
    """All states of a model of threads; each is also the state of its one process."""

    model: Threads
    _nothing: Lines = ()
    """What is under way from a thread."""

    def first_leaves(self, states: Sequence[Any]) -> list[int]:
        """The threads, and the memory."""
        (shared,) = states
        if not isinstance(shared, Shared) or len(self._nothing) not in (0, len(shared.threads) + 1):
            wrong = ModelError("begin() must list values of Shared, all with as many threads")
            raise wrong.at(beginning_of(self.model.begin))
        self._nothing = ((),) * (len(shared.threads) + 1)
        *threads, memory = (
            self.steps.number("a state", s) for s in (*shared.threads, shared.memory)
        )
        return [*(self.leaf(*own, self._nothing) for own in enumerate(threads)), self._of(memory)]

    def _of(self, memory: int) -> int:
        """The leaf of the memory."""
        last = len(self._nothing) - 1
        return self.leaf(last, memory, (*((memory,),) * last, ()))

    def _lossless(self, place: int, sent: Lines) -> Lines:
        """The memory forgets nothing."""
        return sent

    def with_line(self, leaf: int, line: int) -> int:
        """The memory with another value."""
        return self._of(*self.lines.all[line][2])

    def processes_in(self, states: Words) -> Words:
        return states[:, None]

    def _tokens(self, place: int, sent: Lines) -> tuple[()]:
        """Threads send nothing."""
        return ()

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        parts = super().processes_in(np.fromiter(numbers, np.int64))
        *threads, memories = map(self.values_of, parts.T.tolist())
        return [*map(Shared, zip(*threads, strict=True), memories)]

    def row(self, leaf: int, line: int) -> list[int]:
        """What a thread can do with the memory that it finds."""
        if not line:
            return []
        steps, values, row = self.steps, self.steps.values.all, list[int]()
        (thread, own, nothing), (last, _, (memory,)) = self.leaves.all[leaf], self.lines.all[line]
        state, found = values[own], values[memory]
        for choice in self.model.choices(thread, state, found):
            turn = steps.number("a choice", Turn(thread, choice))
            came = self._came(turn, thread, state, found, choice)
            fails = type(came) is str
            after = own if fails or came[0] is state else steps.number("a state", came[0])
            left = memory if fails or came[1] is found else steps.number("the memory", came[1])
            moves = fails or after != own or left != memory
            cause = steps.causes[0, None, turn, 0, (), moves]
            self.unjudged.append((self.struct.expanded, cause, came if fails else NOTHING_TOLD))
            flags = moves * (MOVES_ONE | steps.about(None, turn)[1] * GOES_ON)
            rest = line if left == memory else self.lines[last, thread, (left,)]
            row += self.leaf(thread, after, nothing), rest, 0, cause << FLAGS | flags
        return row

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
