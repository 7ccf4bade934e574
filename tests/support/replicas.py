"""Do replicas have the same state? All that they remember is compared, field by field.

So a field that is new is compared without a word here. What a node has for itself is named below.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set

import pytest

from impl.store import cow_map as shards
from impl.store import database, sessions, store
from impl.store import revisions as timeline

FOR_ITSELF = {
    "on_change": "who is told",
    "clock_ms": "when this node answered its last query",
    "number": "it is 0 before each command; and a database is where its number says",
    "gone": "what is still to be freed",
    "_quiet": "of the watchers of this node",
    "_image": "of the snapshot that this node writes",
}
"""What is no part of the replicated state, by the names of attributes."""


def state_of(machine: object) -> dict[str, object]:
    """Every value that a machine remembers, by its place; what is empty or 0 is left out."""
    return dict(_values(machine, "", set()))


def _values(value: object, place: str, seen: set[int]) -> Iterator[tuple[str, object]]:
    inside: Iterator[tuple[str, object]]
    match value:
        case bool() | int() | float() | str() | bytes() | None:
            if value:
                yield place, (type(value).__name__, value)
            return
        case Mapping():
            items = [(key, item) for key, item in value.items() if not callable(item)]
            if items:
                yield place, [key for key, _ in items]  # the order says who is forgotten first
            inside = ((f"{place}[{key!r}]", item) for key, item in items)
        case Sequence() | Set():
            inside = ((f"{place}[{at}]", item) for at, item in enumerate(value) if item)
        case _ if callable(value) or id(value) in seen:
            return
        case _:
            seen.add(id(value))
            names = {**dict.fromkeys(getattr(value, "__struct_fields__", ())), **_own(value)}
            inside = ((f"{place}.{n}", getattr(value, n)) for n in names if n not in FOR_ITSELF)
    for where, item in inside:
        yield from _values(item, where, seen)


def _own(value: object) -> dict[str, object]:
    return getattr(value, "__dict__", {})


def have_little_room(patch: pytest.MonkeyPatch, *, events: int = 200) -> None:
    """Let a store reach each of its limits after a few commands."""
    for module in (database, shards, store):
        patch.setattr(module, "SHARDS", 8)
    for module in (database, timeline):
        patch.setattr(module, "MAX_EVENTS", events)
    patch.setattr(timeline, "MAX_QUIET", 2)
    patch.setattr(sessions, "MAX_SESSIONS", 3)
    patch.setattr(sessions, "MAX_RESULT_BYTES", 500)
    patch.setattr(sessions, "MAX_OUTSTANDING", 4)
    patch.setattr(sessions, "IDLE_MS", 100_000)
    patch.setattr(store, "EXPIRED_PER_BATCH", 2)
    patch.setattr(store, "_CHUNK_BYTES", 100)
