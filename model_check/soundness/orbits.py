"""Verify that a function has one value on whole orbits, the sets of all renamings of an argument.

It is not enough to compare an argument with its images under the generators of the group: the
images must be compared with *their* images, and so on, until no new one turns up. This takes time
in proportion to the orbit, which is often much smaller than the group.

A function sees only a *view* of each process state. States whose renamings all have the same views
form a class, and a renaming maps classes to classes. So the first of each class stands in for all.
"""

from collections.abc import Callable
from itertools import chain

import numpy as np

from model_check.core.arrays import RowCache, Words, distinct
from model_check.core.properties import AllStates, AllWhere, AnyState
from model_check.core.quantifiers import Combinations
from model_check.core.transitions import Transitions

ROWS_AT_ONCE = 1 << 20
"""The orbits that are completed together have at most this many members."""
MOST_CACHED = 1 << 23
"""A cache of more rows is discarded, which costs only time."""


def generators_of(transitions: Transitions) -> list[int]:
    """Return for each group the renaming that swaps two processes, and one that rotates all."""
    number_of = {renaming: number for number, renaming in enumerate(transitions.renamings)}
    groups = {tuple(sorted({*images})) for images in zip(*transitions.renamings, strict=True)}
    found = set()
    for cycle in chain(groups, (group[:2] for group in groups)):
        to = dict(zip(cycle, cycle[1:] + cycle[:1], strict=True))
        found.add(number_of[tuple(to.get(p, p) for p in range(len(transitions.processes)))])
    return sorted(found - {0})


class OrbitCheck:
    """Evaluates one function on the whole orbits of some combinations of arguments."""

    def __init__(self, transitions: Transitions, shape: Combinations, views: Words) -> None:
        """Prepare the check; ``views`` numbers what the function sees of each process state."""
        self._transitions, self._shape = transitions, shape
        self._generators = generators_of(transitions)
        self._images = transitions.state_orbits.images()
        classes, first = distinct(views[self._images])
        self.stand_in: Words = first.astype(np.uint32)[classes]
        """The first state of each state's class."""
        self._cache = RowCache()
        self.mismatch: tuple[int, Words] | None = None
        """The first column of values that a renaming has changed, and the row that was renamed."""

    def values(self, function: Callable[[Words], Words], rows: Words) -> Words:
        """Return the values of rows of stand-ins; set ``mismatch`` if a renaming changes one."""
        at_once = max(ROWS_AT_ONCE // len(self._transitions.renamings), 1)
        batches = (rows[i : i + at_once] for i in range(0, len(rows), at_once))
        return np.concatenate([self._complete(function, batch) for batch in batches])

    def _complete(self, function: Callable[[Words], Words], rows: Words) -> Words:
        """Return the values of the rows, after comparing those of the new rows' orbits."""
        if len(self._cache) > MOST_CACHED:
            self._cache = RowCache()
        result, new = self._cache.look_up(function, rows)
        frontier, expected = rows[new], result[new]
        while len(frontier) and self._generators and not self.mismatch:
            images = np.concatenate([self._renamed(frontier, r) for r in self._generators])
            found, new = self._cache.look_up(function, images)
            differs = found.reshape(-1, *expected.shape) != expected
            if differs.any():
                _, row, column = np.argwhere(differs)[0].tolist()
                self.mismatch = column, frontier[row]
            frontier, expected = images[new], found[new]
        return result

    def _renamed(self, rows: Words, number: int) -> Words:
        """Return combinations of arguments under one renaming."""
        renaming: Words = np.array(self._transitions.renamings[number])
        states, parts = self.stand_in[self._images[:, number]], []
        for over, span in zip(self._shape.over, self._shape.spans, strict=True):
            match over, rows[:, span]:
                case AnyState(), part:
                    parts.append(states[part])
                case AllStates(), part:
                    parts.append(states[part[:, renaming.argsort()]])
                case AllWhere(), part:
                    parts.append((part >> np.arange(len(renaming)) & 1) @ (1 << renaming))
                case _, part:
                    parts.append(self._transitions.token_orbits.renamed(part, number))
        return np.column_stack(parts)
