"""Limits that are so small that a few dozen requests reach them, drawn for each example."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from random import Random
from typing import Any
from unittest.mock import patch

from impl.client.client import MAX_OUTSTANDING
from impl.store.server.limits import ServerLimits
from impl.testing.simulator.network import WINDOW_BYTES, NetworkLoop


@dataclass(frozen=True, slots=True, kw_only=True)
class ExampleLimits(ServerLimits):
    """The limits of a server, of ``impl.client``, and of the simulated network."""

    outstanding_writes: int = MAX_OUTSTANDING
    lock_place_s: float = 1.5
    window_bytes: int = WINDOW_BYTES


FIXED = {
    "store.shards": 2,  # the few keys must share shards, as many keys do
    "node.compaction.refetch_s": 0.5,  # with the usual times, the clients would have finished
    "clock_check_s": 0.7,
}
ALWAYS: dict[str, list[float]] = {
    "node.compaction.entries": [60, 20, 6],
    "node.compaction.trailing_entries": [10, 3, 0],
    "node.compaction.piece_bytes": [100_000, 400, 100],
    "node.compaction.slice_s": [0.002, 0, 0, 0],  # virtual time stands still within a slice
    "node.compaction.turn_s": [0, 0.003, 0.02, 0.1],
    "node.unchecked_bytes": [0],  # as much less as the quota is
    "wal_bytes": [128 << 10, 32 << 10],
}
"""Every example draws these, by their path in ``ExampleLimits``. A default comes first."""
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
    "node.grace_bytes": [1],
    "node.full_batch": [2],
    "node.large_batch_bytes": [500],
    "node.compaction.bytes": [1500],
    "node.compaction.trailing_bytes": [200],
    "node.compaction.max_bytes": [4000],
    "node.compaction.pieces": [1, 3],
    "node.compaction.pause_s": [0.3],
    "node.compaction.lost_after_s": [0.02, 0.1],
    "node.compaction.transfer_idle_s": [0.02, 0.3],
    "peers.queued_bytes": [20_000],
    "peers.connections": [16],
    "peers.idle_s": [5],
    "clients.waiting_commands": [2],
    "clients.waiting_bytes": [200],
    "clients.commands_at_once": [1, 3],
    "clients.large_cost": [300],
    "clients.in_flight_cost": [100, 1000],
    "clients.read_slice_bytes": [100],
    "clients.write_slice_bytes": [20],
    "clients.prepared_s": [0.002],
    "clients.tracked_keys": [2],
    "clients.predicted_bytes": [1000],
    "store.quota": [2000],
    "store.history_bytes": [500, 5000],
    "store.chunk_bytes": [1, 200],
    "store.sessions": [1, 1, 3],
    "store.expired_per_batch": [1],
    "store.sorted_per_step": [1],
    "store.quiet_prefixes": [1],
    "outstanding_writes": [2],
    "backup_piece_bytes": [1000],
    "snapshot_sync_bytes": [1000],
    "window_bytes": [100],  # so that writers have to pause
}
"""Each of these keeps its usual value in half of the examples, since one limit can hide another."""
SELDOM: dict[str, list[float]] = {
    "node.unapplied_bytes": [100],
    "node.unapplied_entries": [1],
    "clients.value": [1000],
    "clients.uncounted_bytes": [100],
    "clients.script_changes": [1],
    "clients.prepared_bytes": [100],
    "clients.script_s": [0.3],
    "clients.unsent_invalidations": [1],
    "store.session_idle_ms": [300],
    "store.session_bytes": [300],
    "store.flush_events": [1],  # so that a flush drops the whole database
}
"""These hide more, so that only a quarter of the examples has each."""
CONSTANTS: dict[str, list[float]] = {
    "impl.consensus.backup.saved_snapshots._PIECE": [100],
    "impl.consensus.node.leadership.apply_grace_period.LATEST": [1],
    "impl.consensus.node.persistence.MAX_WAITING": [20],
    "impl.consensus.node.requests.proposing.BYTES_PER_TICK": [20],
    "impl.consensus.node.snapshots.compaction.LARGE": [500],
    "impl.consensus.storage.journal.DELETED_BYTES_PER_APPEND": [1],
    "impl.consensus.storage.snapshots._PIECE": [100],
    "impl.consensus.transport.connections.RECEIPT_BYTES": [4000],  # an offer is never long
    "impl.embedding.codec.identities.STEP_PARTS": [1, 3],
    "impl.embedding.codec.pieces.BATCH_ITEMS": [1, 2],
    "impl.embedding.codec.pieces.BUDGET": [2, 8],
    "impl.embedding.codec.pieces.PIECE_BYTES": [8],
    "impl.embedding.codec.pieces.SPLIT_DEPTH": [2],
    "impl.embedding.codec.repeats.COPIED_BYTES": [0],
    "impl.embedding.codec.repeats.SMALL_BYTES": [0],
    "impl.embedding.member.checksums.IDLE_INTERVAL_S": [8],
    "impl.embedding.objects.exactly_once_calls.BATCH_CALLS": [1, 2],
    "impl.embedding.objects.exactly_once_calls.MAX_OUTSTANDING": [2],
    "impl.embedding.objects.kept_replies.MAX_KEPT_BYTES": [0, 200],
    "impl.store.data.revisions.MAX_CHANGES": [2],
    "impl.store.data.revisions.MAX_EVENTS": [30, 300],
    "impl.store.data.store.BACKGROUND_KEYS": [1],
    "impl.store.redis.scripts.eval_commands.LONG_REPLY": [1],
}
"""Limits that are no fields, by their full name. A third of the examples lowers each."""
ALL_WRITES_ARE_LARGE = {"clients.large_cost": 1, "clients.in_flight_cost": 100}
"""In a quarter of the examples: a few clients then form a queue."""


def draw(random: Random, apart: Random) -> dict[str, float]:
    """Return values for some limits, by path. What is drawn ``apart`` shifts no other choice."""
    drawn = {
        path: source.choice(values)
        for limits, chance, source in (
            (ALWAYS, 1, random),
            (SOMETIMES, 0.5, random),
            (SELDOM, 0.25, random),
            (CONSTANTS, 0.33, apart),
        )
        for path, values in limits.items()
        if source.random() < chance
    }
    return drawn | ALL_WRITES_ARE_LARGE if apart.random() < 0.25 else drawn


def limits_with(drawn: Mapping[str, float]) -> ExampleLimits:
    """Return the limits with these values."""
    limits, defaults = ExampleLimits(), {path: values[0] for path, values in ALWAYS.items()}
    for path, value in {**FIXED, **defaults, **drawn}.items():
        if path not in CONSTANTS:
            limits = _with_value(limits, path, value)
    return limits


def lower_constants(loop: NetworkLoop, drawn: Mapping[str, float]) -> None:
    """Set the limits that all machines share, until the simulation ends."""
    loop.window_bytes = limits_with(drawn).window_bytes
    for name in drawn.keys() & CONSTANTS:
        loop.cleanup.enter_context(patch(name, drawn[name]))


def _with_value(limits: Any, path: str, value: float) -> Any:
    name, _, rest = path.partition(".")
    changed = _with_value(getattr(limits, name), rest, value) if rest else value
    return replace(limits, **{name: changed})
