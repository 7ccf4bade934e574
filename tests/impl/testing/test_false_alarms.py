"""Shrunk examples in which a check has blamed the product for what its manual allows."""

import pytest

from impl.testing.replaying import replay
from impl.testing.stateful import StoreMachine

pytestmark = pytest.mark.slow


def test_a_large_write_has_its_time_once_its_queue_moves_again() -> None:
    with replay(StoreMachine) as state:
        state.start(
            size=1,
            seed=24778,
            deployment={},
            limits={
                "store.chunk_bytes": 200,
                "store.sessions": 1,
                "store.sorted_per_step": 1,
                "store.quiet_prefixes": 1,
                "outstanding_writes": 2,
                "backup_piece_bytes": 1000,
                "impl.embedding.objects.exactly_once_calls.BATCH_CALLS": 2,
                "impl.embedding.objects.kept_replies.MAX_KEPT_BYTES": 200,
                "impl.store.data.revisions.MAX_EVENTS": 30,
                "clients.large_cost": 1,
                "clients.in_flight_cost": 100,
            },
            clients=[
                "scripts",
                "databases",
                "flushes",
                "pipelines",
                "sessions",
                "impl.client",
                "caches",
                "backups",
                "large values",
            ],
            endings=[],
        )
        state.compact(node=1, wait=0.1)
        state.add_member(as_learner=True, wait=0.1, meets="hung_disk")
        state.fail_disk(fault="bad_disk", node="leader", lasts=100, then="slow_disk", wait=0.1)
        state.fault_at_file_operation(fault="full_disk", lasts=0.3, wait=0.05)
        state.fault_at_file_operation(fault="power_loss", lasts=0.3, wait=0.003)
        state.fault_at_step(fault="slow_disk", lasts=1, wait=0.05)
        state.write(node=1, command="APPEND", key="t2", wait=0.05)
        state.compact(node=2, wait=0.1)
        state.write(node=1, command="APPEND", key="t1", wait=0.05)
        state.fail_disk(fault="slow_disk", node=1, lasts=0.05, then="transfer", wait=0.1)
        state.compact(node=4, wait=0.1)
        state.compact(node="leader", wait=0.1)
        state.compact(node=2, wait=0.1)
        state.fault_at_file_operation(fault="full_disk", lasts=0.05, wait=0.05)
        state.compact(node=4, wait=0.8)
        state.fault_at_step(fault="full_disk", lasts=0.3, wait=0.05)
        state.fault_at_step(fault="partition", lasts=1, wait=0.05)


def test_a_write_whose_index_an_older_entry_takes_waits_for_the_next_term() -> None:
    with replay(StoreMachine) as state:
        state.start(
            size=3,
            seed=173,
            deployment={"unsteady_clock": True, "script_s": 0.004, "weakness": "full_disk"},
            limits={
                "node.compaction.entries": 20,
                "node.compaction.trailing_entries": 0,
                "node.compaction.piece_bytes": 100,
                "node.compaction.slice_s": 0,
                "node.compaction.turn_s": 0.1,
                "node.unchecked_bytes": 0,
                "wal_bytes": 131072,
                "node.batching_s": 0.001,
                "node.unacknowledged_bytes": 300,
                "node.message_bytes": 1,
                "node.answer_bytes": 0,
                "node.max_applied_per_turn": 1,
                "node.grace_bytes": 1,
                "node.full_batch": 2,
                "node.compaction.bytes": 1500,
                "node.compaction.trailing_bytes": 200,
                "node.compaction.pieces": 1,
                "node.compaction.pause_s": 0.3,
                "clients.commands_at_once": 3,
                "clients.in_flight_cost": 1000,
                "clients.write_slice_bytes": 20,
                "clients.tracked_keys": 2,
                "store.quota": 2000,
                "store.history_bytes": 500,
                "store.expired_per_batch": 1,
                "store.sorted_per_step": 1,
                "store.quiet_prefixes": 1,
                "backup_piece_bytes": 1000,
                "snapshot_sync_bytes": 1000,
                "clients.prepared_bytes": 100,
                "clients.unsent_invalidations": 1,
                "store.session_bytes": 300,
                "impl.consensus.node.leadership.apply_grace_period.LATEST": 1,
                "impl.consensus.node.requests.proposing.BYTES_PER_TICK": 20,
                "impl.consensus.node.snapshots.compaction.LARGE": 500,
                "impl.consensus.storage.journal.DELETED_BYTES_PER_APPEND": 1,
            },
            clients=[
                "transactions",
                "scripts",
                "scripts that scan",
                "databases",
                "expiry",
                "large values",
                "flushes",
                "pipelines",
                "sessions",
                "impl.client",
                "watchers",
                "caches",
                "backups",
            ],
            endings=[],
        )
        state.compact(node=3, wait=0.1)
        state.fault_at_file_operation(fault="full_disk", lasts=0.05, wait=0.05)
        state.fail_process(fault="pause", node="leader", lasts=1, then=None, wait=0.1)
        state.fail_process(fault="suspend", node=3, lasts=0.3, then=None, wait=0.01)
        state.fault_at_message(fault="narrow_link", lasts=1, wait=0.05)
        state.write(node=2, command="SET", key="t1", wait=0.003)
        state.change_two_members(node=4, wait=0.01, meets=None)
        state.fault_at_file_operation(fault="full_disk", lasts=1, wait=0.003)
        state.fault_at_message(fault="transfer", lasts=1, wait=0.05)
        state.busy_clients(wait=0.01)
        state.busy_clients(wait=0.1)
        state.fault_at_message(fault="slow_link", lasts=1, wait=0.003)
        state.busy_clients(wait=0.8)
        state.compact(node=5, wait=0.1)
        state.busy_clients(wait=0.01)
        state.write(node=3, command="SET", key="t2", wait=0.05)
        state.fault_at_message(fault="partition", lasts=1, wait=0.05)
        state.compact(node=3, wait=0.01)
        state.compact(node=2, wait=0.1)
