"""Limits that are so small that a few dozen requests reach them, drawn for each example."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from random import Random
from typing import Any
from unittest.mock import patch

from impl.store.server.limits import ServerLimits

ALWAYS: dict[str, list[float]] = {
    "node.compaction.entries": [60, 20, 6],
    "node.compaction.trailing_entries": [10, 3, 0],
    "node.compaction.piece_bytes": [100_000, 400, 100],
    "node.compaction.slice_s": [0.002, 0, 0, 0],  # virtual time stands still within a slice
    "node.compaction.turn_s": [0, 0.003, 0.02, 0.1],
    "node.unchecked_bytes": [0],  # as much less as the quota is
    "wal_bytes": [128 << 10, 32 << 10],
}
"""The limits that every example draws, by their path in ``ServerLimits``.

The first value is the one that a limit has unless it is given.
"""
SOMETIMES: dict[str, list[float]] = {
    "node.open_entries": [1, 2],
    "node.batching_s": [0.001],
    "node.unacknowledged_bytes": [1, 300],
    "node.message_bytes": [1, 200],
    "node.batch_commands": [1, 3],
    "node.batch_bytes": [100],
    "node.answer_bytes": [0, 8],
    "node.max_applied_per_turn": [1, 3],
    "node.queued_bytes": [100],
    "node.compaction.bytes": [1500],
    "node.compaction.trailing_bytes": [200],
    "node.compaction.max_bytes": [4000],
    "node.compaction.pieces": [1, 3],
    "node.compaction.pause_s": [0.3],
    "node.compaction.lost_after_s": [0.02, 0.1],
    "peers.queued_bytes": [20_000],
    "peers.connections": [16],
    "peers.idle_s": [5],
    "clients.waiting_commands": [2],
    "clients.waiting_bytes": [200],
    "clients.commands_at_once": [1, 3],
    "store.quota": [2000],
    "store.history_bytes": [500, 5000],
    "store.chunk_bytes": [1, 200],
    "store.sessions": [1, 1, 3],
    "store.expired_per_batch": [1],
    "impl.client.client.MAX_OUTSTANDING": [2],
    "impl.consensus.backup.snapshot_download.PIECE_BYTES": [1000],
    "impl.consensus.node.leadership.apply_grace_period.LARGE": [1],
    "impl.consensus.node.requests.pacing.FULL_BATCH": [2],
    "impl.consensus.node.requests.writes.LARGE_BATCH": [500],
    "impl.consensus.node.snapshots.compaction.TRANSFER_IDLE_S": [0.02, 0.3],
    "impl.consensus.storage.snapshots._STEP": [1000],
    "impl.store.data.database.SORT_SLICE_KEYS": [1],
    "impl.store.data.revisions.MAX_QUIET": [1],
    "impl.store.redis.execution.batching.LARGE": [300],
    "impl.store.redis.execution.fair_scheduling.MAX_IN_FLIGHT": [1000],
    "impl.store.redis.execution.pipeline.LARGE": [300],
    "impl.store.redis.execution.pipeline_batches.MAX_IN_FLIGHT": [100],
    "impl.store.redis.network.connection.SLICE_BYTES": [100],
    "impl.store.redis.network.connection.WRITE_SLICE_BYTES": [20],
    "impl.store.redis.scripts.entry_preparation.BUDGET_S": [0.002],
    "impl.store.redis.watching.tracking_table.MAX_KEYS": [2],
    "impl.store.scripting.prediction.UNSENT_BYTES": [1000],
    "impl.testing.simulator.network.WINDOW": [100],  # so that writers have to pause
}
"""Each of these keeps its usual value in half of the examples, since one limit can hide another.

A path that begins with ``impl`` is that of a constant, in the module that uses it.
"""
SELDOM: dict[str, list[float]] = {
    "clients.value": [1000],
    "impl.consensus.node.requests.preparation.MAX_UNAPPLIED_BYTES": [100],
    "impl.consensus.node.requests.preparation.MAX_UNAPPLIED_ENTRIES": [1],
    "impl.consensus.sessions.IDLE_MS": [300],
    "impl.consensus.sessions.MAX_RESULT_BYTES": [300],
    "impl.store.data.database.MAX_EVENTS": [1],  # so that a flush drops the whole database
    "impl.store.redis.network.connection.UNCOUNTED": [100],
    "impl.store.redis.scripts.calls.MAX_CHANGES": [1],
    "impl.store.redis.scripts.entry_preparation.BUDGET_BYTES": [100],
    "impl.store.redis.scripts.runner.MAX_ELAPSED_S": [0.3],
    "impl.store.redis.watching.tracker.MAX_EVENTS": [1],
}
"""These hide more, so that only a quarter of the examples has each."""
FIXED: dict[str, object] = {
    # The few keys must share shards, as many keys do.
    **{f"impl.store.data.{module}.SHARDS": 2 for module in ("cow_map", "database", "store")},
    "impl.store.data.database.free": lambda _: None,  # it would start a thread
    # With their usual values, the clients would have finished before these times end.
    "impl.consensus.node.snapshots.snapshot_receiver.PAUSE_S": 0.5,
    "impl.store.server.clock_correction.CHECK_S": 0.7,
    **{f"impl.{module}.PLACE_S": 1.5 for module in ("locks", "client.leases")},
}
"""The constants that have one other value in all examples."""


def draw(random: Random) -> dict[str, float]:
    """Return values for some limits, by path."""
    return {
        path: random.choice(values)
        for limits, chance in ((ALWAYS, 1), (SOMETIMES, 0.5), (SELDOM, 0.25))
        for path, values in limits.items()
        if random.random() < chance
    }


def server_limits(drawn: Mapping[str, float]) -> ServerLimits:
    """Return the limits with these values."""
    limits = ServerLimits()
    for path, value in ({path: values[0] for path, values in ALWAYS.items()} | {**drawn}).items():
        if not path.startswith("impl."):
            limits = _with_value(limits, path, value)
    return limits


@contextmanager
def constants(drawn: Mapping[str, float]) -> Iterator[None]:
    """Give the constants among the limits their values, during the block."""
    with ExitStack() as stack:
        for path, value in {**FIXED, **drawn}.items():
            if path.startswith("impl."):
                stack.enter_context(patch(path, value))
        yield


def _with_value(limits: Any, path: str, value: float) -> Any:
    name, _, rest = path.partition(".")
    changed = _with_value(getattr(limits, name), rest, value) if rest else value
    return replace(limits, **{name: changed})
