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
