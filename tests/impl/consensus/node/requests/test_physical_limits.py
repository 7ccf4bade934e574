"""Requests take little longer than network and disks need; see ``benchmarks.store.latency``."""

import pytest

from benchmarks.store.latency import HARDWARE, KINDS, Hardware, lock_hand_over, store_on
from impl.consensus.transport.wire import Wire
from spec.messages import AppendEntriesSuccess

KIND = {kind.name: kind for kind in KINDS}


@pytest.mark.slow
@pytest.mark.parametrize("hardware", HARDWARE, ids=str)
def test_concurrent_requests_meet_the_target(hardware):
    with store_on(hardware) as measure:
        for name in "`SET`", "`GET`", "`SET` at random times", "`GET` at random times", "watcher":
            for at_leader in (True, False):
                cell = measure(KIND[name], at_leader, 12)
                assert cell.limit_ms <= cell.mean_ms
                assert cell.meets_target, (name, at_leader, cell)


@pytest.mark.slow
def test_a_waiter_at_a_follower_gets_a_released_lock_at_once():
    assert lock_hand_over(Hardware(1, 1), at_leader=False, locks=1).meets_target


@pytest.mark.parametrize("clients", [1, 16])
def test_near_members_exchange_one_message_per_round_of_busy_clients(monkeypatch, clients):
    """Each client writes nine times. Neither a commit nor a part of the clients gets a message."""
    sent, frame = [], Wire.frame

    def record(wire, message, *more):
        sent.append(type(message))
        return frame(wire, message, *more)

    monkeypatch.setattr(Wire, "frame", record)
    with store_on(Hardware(0.2, 0.5)) as measure:
        sent.clear()
        measure(KIND["`SET`"], True, clients)
    assert 9 <= sent.count(AppendEntriesSuccess) / 2 <= 13
