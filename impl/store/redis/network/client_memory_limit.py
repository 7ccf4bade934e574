"""A limit on the memory that all client connections hold together.

A connection that holds little is not counted. When the others exceed the limit, the one that holds
most is closed, as Redis does with ``maxmemory-clients``.
"""

from collections.abc import Callable


class ClientMemory:
    """Tracks the memory of each connection that holds more than ``uncounted`` bytes."""

    def __init__(self, limit: int, uncounted: int) -> None:
        self.limit, self.uncounted = limit, uncounted
        self.total = 0
        self._sizes: dict[Callable[[int], None], int] = {}
        """Keyed by the function that closes the connection, which is called with the limit."""

    def note(self, close: Callable[[int], None], size: int) -> int:
        """Record a connection's memory use, and close the largest while the total is too high.

        Return the bytes counted for this connection, which is 0 if it holds little.
        """
        self.total -= self._sizes.pop(close, 0)
        if size > self.uncounted:
            self._sizes[close] = size
            self.total += size
        while self.total > self.limit:
            close_largest = max(self._sizes, key=self._sizes.__getitem__)
            self.total -= self._sizes.pop(close_largest)
            close_largest(self.limit)
        return self._sizes.get(close, 0)
