"""Expanding the states of a search on many machines.

It does what an ``Expansion`` does, in the same order, so that every number is the same. This
process fills the tables and asks the model; shards expand the states and remember those visited.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np

from model_check.cluster.copies import Original
from model_check.cluster.shard import Post
from model_check.cluster.shards import Shards
from model_check.engine.expansion import Expansion
from model_check.engine.tables import Tables
from model_check.engine.timings import Sharing, Timings
from model_check.engine.visited import Words
from model_check.engine.workers import Worker

FEW = 1 << 12
"""States that are not worth sending away."""


class ClusterExpansion(Expansion):
    """The shards of one search, and what they counted.

    Until there is much to do, this process does it alone, while the shards start.
    """

    def __init__(self, tables: Tables, workers: int, timings: Timings, shards: int) -> None:
        """``workers`` are threads of this process."""
        super().__init__(tables, workers, timings)
        self._count_of_shards = shards
        self._post = Post(shards)
        self._shards: Shards | None = None
        """Not before they have taken over."""
        self._away: list[list[Any]] = []
        """What the shards found and have not visited yet: for each owner, from each finder."""
        self._visited_memory: list[int] = [0]
        """Bytes of the part of each shard."""

    @contextmanager
    def threads(self) -> Iterator[None]:
        """Have threads here, and the shards."""
        original = Original(self.tables)
        self._starting = Shards(original, self._count_of_shards)
        try:
            with super().threads():
                yield
        finally:
            self._starting.close()
            original.close()

    @property
    def sharing(self) -> Sharing | None:
        """How the shards share the states, once they have taken over."""
        return self._shards.sharing if self._shards else None

    @property
    def state_memory(self) -> int:
        """Bytes of the visited set and of the tables that its keys are folded by."""
        return sum(self._visited_memory) + super().state_memory

    @property
    def visited_memory(self) -> int:
        """Bytes of the largest part of the visited set that one process has."""
        return max(*self._visited_memory, super().visited_memory)

    def forget_visited(self) -> None:
        """Forget which states were visited, here and in all shards."""
        super().forget_visited()
        if self._shards:
            self._shards.forget_visited()

    def dump_visited(self) -> list[Words]:
        """The visited set, as a checkpoint holds it."""
        return self._shards.visited() if self._shards else super().dump_visited()

    def successors(self, chunk: Words, which: int) -> list[Words]:
        """As that of an ``Expansion``."""
        if len(chunk) < FEW:
            return super().successors(chunk, which)
        shards = self._shards or self._hand_over()
        used = self.workers_for(len(chunk))
        self._prepare(chunk, used, self._spans(chunk, used), which)
        worker = self.workers[0]
        with self._timings.spending("expanding states, by all shards"):
            answers = shards.expand(chunk, which)
        for expanded, _ in answers:
            worker.take_in(expanded.missed, expanded.records)
            worker.struct.steps += expanded.steps
            worker.struct.moves += expanded.moves
            worker.arrays["fired"][:] += expanded.fired
        self._away = [list(parts) for parts in zip(*(parts for _, parts in answers), strict=True)]
        return self._complete(chunk, which, [worker])

    def _hand_over(self) -> Shards:
        """Let the shards go on with what this process has visited."""
        with self._timings.spending("starting shards"):
            self._starting.take_over(self.tables.visited)
        super().forget_visited()
        self._shards = self._starting
        return self._shards

    def _visit(self, used: list[Worker], found: list[Words]) -> list[Words]:
        """Have each shard look up what belongs to it; returns what is new."""
        if self._shards is None:
            return super()._visit(used, found)
        crossings = self._post.crossings
        here = self._post.divide(np.concatenate(found))
        away = self._away or [[] for _ in here]
        self._away = []
        with self._timings.spending("looking up what was visited, by all shards"):
            all_found = [[*a, h] for a, h in zip(away, here, strict=True)]
            answers = self._shards.visit(all_found, self._post.crossings - crossings)
        for visited in answers:
            self.visited_elsewhere += len(visited.news)
            self.workers[0].arrays["fresh"][:] += visited.fresh
        self._visited_memory = [visited.memory for visited in answers]
        self.held_elsewhere = max(visited.held for visited in answers)
        self.memory_elsewhere = max(self.memory_elsewhere, *(visited.peak for visited in answers))
        return [visited.news.copy() for visited in answers]  # what Ray hands out is read-only
