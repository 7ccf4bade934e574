"""Shrink the limits of the key-value store."""

from __future__ import annotations

import pytest

from impl.consensus import sessions
from impl.store.data import cow_map, database, revisions, store
from impl.store.data.limits import StoreLimits

SMALL_LIMITS = StoreLimits(history_bytes=3000, chunk_bytes=100, sessions=3, expired_per_batch=2)


def shrink_store_limits(patch: pytest.MonkeyPatch, *, events: int = 200) -> None:
    """Let every new store reach each of its limits after a few commands."""
    for module in (database, cow_map, store):
        patch.setattr(module, "SHARDS", 8)
    for module in (database, revisions):
        patch.setattr(module, "MAX_EVENTS", events)
    patch.setattr(revisions, "MAX_QUIET", 2)
    patch.setattr(sessions, "MAX_RESULT_BYTES", 500)
    patch.setattr(sessions, "MAX_OUTSTANDING", 4)
    patch.setattr(sessions, "IDLE_MS", 100_000)
    patch.setattr(store, "StoreLimits", lambda: SMALL_LIMITS)
