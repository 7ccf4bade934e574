"""The limits of a key-value store."""

from __future__ import annotations

from dataclasses import dataclass

from impl.consensus.sessions import MAX_SESSIONS
from impl.store.data.revisions import HISTORY_BYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreLimits:
    """Bounds on the memory of a store, and on the work that it does at once."""

    quota: int = 0
    """Beyond this many ``used_bytes``, commands that add data are refused; 0 is no limit."""
    history_bytes: int = HISTORY_BYTES
    chunk_bytes: int = 1 << 16
    """The approximate size of a snapshot's chunks of keys."""
    sessions: int = MAX_SESSIONS
    """The size of the session table. All nodes and versions must agree on it."""
    expired_per_batch: int = 200
    """Expired keys that one batch removes; the rest are hidden. All must agree on it too."""
