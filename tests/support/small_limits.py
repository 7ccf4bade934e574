"""Shrink the limits of the key-value store."""

from dataclasses import replace

import pytest

from impl.consensus import sessions
from impl.store.data import database, revisions, store
from impl.store.data.limits import StoreLimits

SMALL_LIMITS = StoreLimits(
    history_bytes=3000,
    chunk_bytes=100,
    sessions=3,
    session_bytes=500,
    session_idle_ms=100_000,
    expired_per_batch=2,
    quiet_prefixes=2,
    shards=8,
)


def shrink_store_limits(patch: pytest.MonkeyPatch, *, events: int = 200) -> None:
    """Let every new store reach each of its limits after a few commands."""
    patch.setattr(database, "BACKGROUND_KEYS", events)
    patch.setattr(revisions, "MAX_EVENTS", events)
    patch.setattr(sessions, "MAX_OUTSTANDING", 4)
    patch.setattr(store, "StoreLimits", lambda: replace(SMALL_LIMITS, flush_events=events))
