"""Name the counter or collection that keeps a long search from ending."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import islice

from model_check.core.values import attributes_in, names_in

FIRST_LOOK_S = 5.0
"""When a search first looks at its values. It looks again whenever its time has doubled."""
SAMPLE, MOST_PARTS = 256, 256
"""How many values are looked at, and how many parts of each."""
MANY_SIZES = 8
"""A field with fewer different sizes is not named: bounds, such as on terms, allow those."""
TEXT_UNIT = 32
"""The bytes or characters that count as one item."""


class Growth:
    """The sizes that each field has had in the states and messages of a search."""

    def __init__(self) -> None:
        self._sizes = defaultdict[str, set[int]](set)
        self._next_look_s = FIRST_LOOK_S

    def look(self, values: Sequence[object], seconds: float) -> list[str]:
        """Return the fields that have grown since the last look, if it is time for another."""
        if seconds < self._next_look_s:
            return []
        self._next_look_s = 2 * seconds
        largest = {name: max(sizes) for name, sizes in self._sizes.items()}
        for value in _sample(values):
            for name, size in islice(_sizes_in(value), MOST_PARTS):
                self._sizes[name].add(size)
        return sorted(
            name
            for name, sizes in self._sizes.items()
            if len(sizes) >= MANY_SIZES and name in largest and max(sizes) > largest[name]
        )


def _sample(values: Sequence[object]) -> list[object]:
    """Return the first values, the last ones, and some from in between."""
    between = values[:: len(values) // SAMPLE + 1]
    return [*values[: SAMPLE // 4], *between, *values[-SAMPLE // 4 :]]


def _sizes_in(value: object) -> Iterator[tuple[str, int]]:
    """Yield the size of each number, text and collection in a value, with the name of its field."""
    parts: list[tuple[str, object]] = [(f"a value of type {type(value).__name__}", value)]
    for name, part in parts:
        if callable(part):  # a class or a function, which does not grow
            continue
        if isinstance(part, int | float):
            yield name, int(min(abs(part), 2**63)) if part == part else 0  # NaN has no size
        elif isinstance(part, str | bytes):
            yield name, len(part) // TEXT_UNIT
        elif isinstance(part, Collection) and names_in(part) is None:
            yield f"the length of {name}", len(part)
            parts += [(f"an item of {name}", item) for item in islice(part, MOST_PARTS)]
        elif len(parts) < MOST_PARTS:
            fields = names_in(part) or attributes_in(part)
            parts += [(f"{type(part).__name__}.{one}", getattr(part, one)) for one in fields]
