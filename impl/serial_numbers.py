"""The caller's side of a session, for the store's client and for an embedded member."""


class SerialNumbers:
    """Numbers the requests of a session, so that they can be retried (§8)."""

    def __init__(self) -> None:
        self._next = 1
        self._unanswered: dict[int, None] = {}

    def begin(self) -> int:
        """Return the number of a new request."""
        serial, self._next = self._next, self._next + 1
        self._unanswered[serial] = None
        return serial

    def end(self, serial: int) -> None:
        """Note that a request will not be sent again."""
        del self._unanswered[serial]

    @property
    def oldest(self) -> int:
        """The first request that may be sent again. The cluster drops the results before it."""
        return next(iter(self._unanswered), self._next)

    @property
    def span(self) -> int:
        """How many results the cluster has to keep."""
        return self._next - self.oldest
