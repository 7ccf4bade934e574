"""Shrink the limits of the key-value store."""

from __future__ import annotations

import pytest

from impl.store import cow_map, database, revisions, sessions, store


def shrink_store_limits(patch: pytest.MonkeyPatch, *, events: int = 200) -> None:
    """Let a store reach each of its limits after a few commands."""
    for module in (database, cow_map, store):
        patch.setattr(module, "SHARDS", 8)
    for module in (database, revisions):
        patch.setattr(module, "MAX_EVENTS", events)
    patch.setattr(revisions, "MAX_QUIET", 2)
    patch.setattr(sessions, "MAX_SESSIONS", 3)
    patch.setattr(sessions, "MAX_RESULT_BYTES", 500)
    patch.setattr(sessions, "MAX_OUTSTANDING", 4)
    patch.setattr(sessions, "IDLE_MS", 100_000)
    patch.setattr(store, "EXPIRED_PER_BATCH", 2)
    patch.setattr(store, "_CHUNK_BYTES", 100)
