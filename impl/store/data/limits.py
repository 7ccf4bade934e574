"""The limits of a key-value store."""

from dataclasses import dataclass

from impl.consensus.sessions import IDLE_MS, MAX_RESULT_BYTES, MAX_SESSIONS


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreLimits:
    """Bounds on the memory of a store, and on the work that it does at once."""

    quota: int = 0
    """Beyond this many ``used_bytes``, commands that add data are refused; 0 is no limit."""
    history_bytes: int = 16 << 20
    """The approximate limit on the size of the recent changes that are kept."""
    quiet_prefixes: int = 10_000
    """For how many prefixes of watchers a period without changes is remembered."""
    sorted_per_step: int = 1000
    """How many keys with an expiry one step of a restore sorts."""
    chunk_bytes: int = 1 << 16
    """The approximate size of a snapshot's chunks of keys."""

    # All nodes and versions must agree on the rest, since results and snapshots depend on it.
    sessions: int = MAX_SESSIONS
    session_bytes: int = MAX_RESULT_BYTES
    session_idle_ms: int = IDLE_MS
    expired_per_batch: int = 200
    """Expired keys that one batch removes; the rest are hidden."""
    flush_events: int = 10_000
    """A flush of more keys records no removal of each, and trims all watchers instead."""
    shards: int = 4096
    """Of each database: about 250 keys each for a million keys."""
