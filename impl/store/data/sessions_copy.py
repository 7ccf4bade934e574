"""A copy of the session table, whose cost does not depend on the number of sessions."""

from collections import OrderedDict, deque
from collections.abc import Iterator
from itertools import chain, filterfalse, islice
from typing import Any, cast

from msgspec.structs import replace

from impl.consensus.sessions import Sessions


class SessionsCopy(Sessions):
    """Opens and calls sessions, and reads from the original those that it has not used.

    Meanwhile the original may repeat what the copy has done, but must not change otherwise.
    """

    def __init__(self, original: Sessions) -> None:
        vars(self).update(vars(original))
        self._sessions = cast(Any, _Overlay(original._sessions))


class _Overlay:
    """What ``open`` and ``call`` use of the ``OrderedDict`` of sessions, as changes to a base."""

    def __init__(self, base: OrderedDict[int, Any]) -> None:
        self._base = base
        self._count = len(base)
        self._own: dict[int, Any] = {}
        """The sessions that were read or opened; ``None`` for one that has ended."""
        self._moved: set[int] = set()
        """The numbers whose place in the base no longer counts."""
        self._oldest: deque[int] = deque()
        """The first numbers of the base, read ahead."""
        self._newest: OrderedDict[int, None] = OrderedDict()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[int]:
        return chain(filterfalse(self._moved.__contains__, self._base), self._newest)

    def __setitem__(self, number: int, session: Any) -> None:
        self._own[number] = session
        self._count += 1
        self.move_to_end(number)

    def get(self, number: int) -> Any:
        if number not in self._own:
            shared = self._base.get(number)
            self._own[number] = shared and replace(shared, results=shared.results.copy())
        return self._own[number]

    def move_to_end(self, number: int) -> None:
        self._moved.add(number)
        self._newest[number] = None
        self._newest.move_to_end(number)

    def values(self) -> list[Any]:
        """Return only the first session, since ``open`` looks no further."""
        return [self.get(self._first())]

    def popitem(self, last: bool) -> tuple[int, Any]:
        """Remove the first session."""
        number = self._first()
        session, self._own[number] = self.get(number), None
        self._count -= 1
        self._moved.add(number)
        self._newest.pop(number, None)
        return number, session

    def _first(self) -> int:
        if self._count == len(self._newest):
            return next(iter(self._newest))
        while self._oldest and self._oldest[0] in self._moved:
            self._oldest.popleft()
        if not self._oldest:  # reading as many as it skips keeps a series of evictions linear
            unmoved = self._count - len(self._newest)
            self._oldest.extend(islice(self, min(unmoved, len(self._moved) + 1)))
        return self._oldest[0]
