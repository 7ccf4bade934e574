"""Verify that a function has one value on whole orbits, the sets of all renamings of an argument.

It is not enough to compare an argument with its images under the generators of the group: the
images must be compared with *their* images, and so on, until no new one turns up. This takes time
in proportion to the orbit, which is often much smaller than the group.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

import numpy as np

from model_check.core.arrays import RowCache, Words

ROWS_AT_ONCE = 1 << 20
"""The orbits that are completed together have at most this many members."""
MOST_CACHED = 1 << 23
"""A cache of more rows is discarded, which costs only time."""


class OrbitCheck:
    """Evaluates one function of rows of numbers on the whole orbit of each row."""

    def __init__(self, images: Callable[[Words], Iterable[Words]], group_size: int) -> None:
        """Prepare the check; ``images`` renames some rows by each generator."""
        self._images = images
        self._cache = RowCache()
        self._at_once = max(ROWS_AT_ONCE // group_size, 1)
        self.mismatch: tuple[int, Words] | None = None
        """The first column of values that a renaming has changed, and the row that was renamed."""

    def values(self, function: Callable[[Words], Words], rows: Words) -> Words:
        """Return the values of some rows, and set ``mismatch`` if a renaming changes one."""
        batches = (rows[i : i + self._at_once] for i in range(0, len(rows), self._at_once))
        return np.concatenate([self._complete(function, batch) for batch in batches])

    def _complete(self, function: Callable[[Words], Words], rows: Words) -> Words:
        """Return the values of the rows, after comparing those of the new rows' orbits."""
        if len(self._cache) > MOST_CACHED:
            self._cache = RowCache()
        result, new = self._cache.look_up(function, rows)
        frontier, expected = rows[new], result[new]
        while len(frontier) and not self.mismatch:
            images = np.concatenate([*self._images(frontier)])
            found, new = self._cache.look_up(function, images)
            differs = found.reshape(-1, *expected.shape) != expected
            if differs.any():
                _, row, column = np.argwhere(differs)[0].tolist()
                self.mismatch = column, frontier[row]
            frontier, expected = images[new], found[new]
        return result
