"""What preconditions and dry runs use of ``data.store.KeyValueStore``, which calls them."""

from __future__ import annotations

from typing import Any, Protocol

from impl.consensus.sessions import Sessions
from impl.machine import Result
from impl.store.data.database import Database
from impl.store.data.limits import StoreLimits
from impl.store.data.revisions import Timeline


class Store(Protocol):
    """The state of a key-value store."""

    quota: int
    timeline: Timeline

    def __init__(self, limits: StoreLimits) -> None: ...

    @property
    def sessions(self) -> Sessions: ...

    @property
    def key_counts(self) -> dict[int, tuple[int, int]]: ...

    @property
    def used_bytes(self) -> int: ...

    @property
    def room(self) -> float: ...

    def next_due(self) -> int | None: ...

    def database(self, number: int) -> Database: ...

    def execute(self, number: int, operation: list[Any]) -> Result: ...

    def are_unchanged(self, watched: list[list[Any]]) -> bool: ...
