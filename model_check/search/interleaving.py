"""The states of threads that share memory, each thread in a place of its own.

The memory stands in the last place, with a line to each thread that holds it. So what a thread does
is looked up by its own state and the memory, whatever the others do.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from model_check.engine.kernel import lib
from model_check.engine.visited import Words
from model_check.errors import ModelError, beginning_of
from model_check.search.graph import Graph, Lines
from model_check.search.steps import Cause
from model_check.threads import Shared, Threads, Turn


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

    def processes_in(self, states: Words, rows: Words) -> Words:
        return states

    def _tokens(self, place: int, sent: Lines) -> tuple[()]:
        """Threads send nothing."""
        return ()

    def states_of(self, numbers: Iterable[int]) -> list[Any]:
        parts = self.arrays["state_of"][self.states.all()[[*numbers], :-1]]
        *threads, memories = map(self.values_of, parts.T.tolist())
        return [*map(Shared, zip(*threads, strict=True), memories)]

    def row(self, leaf: int, line: int) -> list[int]:
        """What a thread can do with the memory that it finds."""
        if not line:
            return []
        steps, row = self.steps, list[int]()
        (thread, own, nothing), (last, _, (memory,)) = self.leaves.all[leaf], self.lines.all[line]
        state, found = steps.values.all[own], steps.values.all[memory]
        for choice in self.model.choices(thread, state, found):
            turn = steps.number("a choice", Turn(thread, choice))
            came = steps.came(0, Shared((state,) * (thread + 1), found), None, turn)
            after, left = own, memory
            if not isinstance(came, str):
                then, written = came[0].state.threads[thread], came[0].state.memory
                after = own if then is state else steps.number("a state", then)
                left = memory if written is found else steps.number("the memory", written)
            moves = (after, left) != (own, memory) or isinstance(came, str)
            cause = steps.causes[Cause(0, None, turn, moves=moves)]
            self.unjudged.append(
                (self.struct.expanded, cause, came if type(came) is str else came[0])
            )
            flags = moves * (lib.MOVES_ONE | steps.about(None, turn)[1] * lib.GOES_ON)
            rest = self.lines[last, thread, (left,)]
            row += self.leaf(thread, after, nothing), rest, 0, cause << lib.FLAGS | flags
        return row
