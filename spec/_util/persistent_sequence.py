"""A long immutable sequence: appending to it and cutting it at either end are cheap.

The rules build logs by ``+`` and slices, which a tuple has too. The checker and the tests use
tuples, which are quick to hash. A server's log is long, and a step must not copy it: ``Entries``
keeps full chunks, which all versions share, and a short tail. Appending copies only the tail, and
the list of chunks when the tail is full. ``Entries`` and tuples with the same items are equal and
have the same hash.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any, Generic, TypeVar, overload

T_co = TypeVar("T_co", covariant=True)
CHUNK = 128
"""The number of items in a chunk. The list of chunks is copied once per chunk appended."""


class Entries(Sequence[T_co], Generic[T_co]):  # noqa: UP046, since covariance is not inferred
    """An immutable sequence: the items of ``chunks`` from ``skipped`` on, then those of ``tail``.

    Each chunk has ``CHUNK`` items and the tail has fewer. ``skipped`` is less than ``CHUNK``, and 0
    if there are no chunks.
    """

    __slots__ = ("_chunks", "_in_chunks", "_length", "_skipped", "_tail")

    def __init__(
        self,
        items: Iterable[T_co] = (),
        chunks: tuple[tuple[T_co, ...], ...] = (),
        skipped: int = 0,
    ) -> None:
        """Join the items in ``chunks``, without the first ``skipped``, and then ``items``."""
        tail = tuple(items)
        if len(tail) >= CHUNK:
            chunks += tuple(zip(*[iter(tail)] * CHUNK, strict=False))
            tail = tail[len(tail) - len(tail) % CHUNK :]
        self._chunks, self._tail, self._skipped = chunks, tail, skipped
        self._in_chunks = len(chunks) * CHUNK - skipped
        self._length = self._in_chunks + len(tail)

    def __len__(self) -> int:
        """Return the number of items."""
        return self._length

    @overload
    def __getitem__(self, at: int) -> T_co: ...
    @overload
    def __getitem__(self, at: slice) -> Entries[T_co]: ...
    def __getitem__(self, at: int | slice) -> T_co | Entries[T_co]:
        """Return one item, or a slice with step 1."""
        if type(at) is int and at >= self._in_chunks:  # the common case
            return self._tail[at - self._in_chunks]
        if at == -1 and self._tail:
            return self._tail[-1]
        positions = range(self._length)[at]
        if isinstance(positions, range):
            assert positions.step == 1, "a log is read forwards, without gaps"
            return self._between(positions.start, positions.stop)
        chunk, offset = divmod(self._skipped + positions, CHUNK)
        return (self._chunks[chunk] if positions < self._in_chunks else self._tail)[offset]

    def _between(self, start: int, stop: int) -> Entries[T_co]:
        if stop - start == self._length:
            return self
        if start >= stop:
            return Entries()
        if start >= self._in_chunks:  # the common case
            return Entries(self._tail[start - self._in_chunks : stop - self._in_chunks])
        first, skipped = divmod(self._skipped + start, CHUNK)
        last, end = divmod(self._skipped + stop, CHUNK)
        tail = (self._chunks[last] if last < len(self._chunks) else self._tail)[:end]
        if first == last:
            return Entries(tail[skipped:])
        return Entries(tail, self._chunks[first:last], skipped)

    def __add__(self, items: tuple[T_co, ...]) -> Entries[T_co]:
        """Return the sequence with more items after its last one."""
        return Entries(self._tail + items, self._chunks, self._skipped)

    def __iter__(self) -> Iterator[T_co]:
        """Return all items in order."""
        if not self._chunks:
            return iter(self._tail)
        return islice(chain(*self._chunks, self._tail), self._skipped, None)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Entries | tuple):
            return NotImplemented
        return len(self) == len(other) and in_common(self, other) == len(self)

    def __hash__(self) -> int:
        return hash(tuple(self))

    def __repr__(self) -> str:
        return f"Entries({tuple(self)!r})"

    def shared(self, other: Entries[Any]) -> int:
        """Return a quick lower bound on the common prefix's length, by comparing whole chunks."""
        count = min(len(self._chunks), len(other._chunks))
        is_same = self._skipped == other._skipped and self._chunks[:count] == other._chunks[:count]
        return max(0, count * CHUNK - self._skipped) if is_same else 0

    def after(self, count: int) -> tuple[T_co, ...]:
        """Return the items after the first ``count``."""
        if count == self._in_chunks:
            return self._tail
        return tuple(self._between(count, self._length))


def in_common(
    a: tuple[object, ...] | Entries[object], b: tuple[object, ...] | Entries[object]
) -> int:
    """Return the length of the common prefix of two sequences."""
    if a is b:
        return len(a)
    start = a.shared(b) if isinstance(a, Entries) and isinstance(b, Entries) else 0
    one = a.after(start) if isinstance(a, Entries) else a
    other = b.after(start) if isinstance(b, Entries) else b
    end = min(len(one), len(other))
    if one[:end] == other[:end]:
        return start + end
    return start + next(i for i, (x, y) in enumerate(zip(one, other, strict=False)) if x != y)
