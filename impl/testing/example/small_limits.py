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
    "node.unchecked_bytes": [0],  # as much less as the quota is
    "wal_bytes": [128 << 10, 32 << 10],
}
"""The limits that are never as in production, by their path in ``ServerLimits``.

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
    "node.compaction.slice_s": [0],  # virtual time stands still within a slice
    "node.compaction.turn_s": [0.003, 0.02],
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
    "impl.consensus.node.leadership.apply_grace_period.LARGE": [1],
    "impl.consensus.node.requests.preparation.MAX_UNAPPLIED_ENTRIES": [1],
    "impl.consensus.node.requests.writes.LARGE_BATCH": [500],
    "impl.store.redis.execution.batching.LARGE": [300],
    "impl.store.redis.execution.fair_scheduling.MAX_IN_FLIGHT": [1000],
    "impl.store.redis.execution.pipeline.LARGE": [300],
    "impl.store.redis.network.connection.WRITE_SLICE_BYTES": [20],
    "impl.store.redis.scripts.entry_preparation.BUDGET_S": [0.002],
    "impl.store.redis.watching.tracking_table.MAX_KEYS": [2],
    "impl.testing.simulator.network.WINDOW": [100],  # so that writers have to pause
}
"""Each of these keeps its usual value in half of the examples, since one limit can hide another.

A path that begins with ``impl`` is that of a constant.
"""
SHARDS = {f"impl.store.data.{module}.SHARDS": 2 for module in ("cow_map", "database", "store")}
"""The few keys must share shards, as many keys do."""


def draw(random: Random) -> dict[str, float]:
    """Return values for some limits, by path."""
    chosen = {path: values for path, values in SOMETIMES.items() if random.random() < 0.5}
    return {path: random.choice(values) for path, values in (ALWAYS | chosen).items()}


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
        for path, value in {**SHARDS, **drawn}.items():
            if path.startswith("impl."):
                stack.enter_context(patch(path, value))
        yield


def _with_value(limits: Any, path: str, value: float) -> Any:
    name, _, rest = path.partition(".")
    changed = _with_value(getattr(limits, name), rest, value) if rest else value
    return replace(limits, **{name: changed})
