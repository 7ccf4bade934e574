"""A graceful stop leaves nothing to replay, and a replay that differs stops the member."""

from dataclasses import dataclass

import pytest

from checked_raft import StorageError, backup_directory, command
from checked_raft.testing import Simulation


def version(step):
    @dataclass
    class Counter:
        value: int = 0

        @command
        def add(self) -> int:
            self.value += step
            return self.value

    return Counter


OLD, NEW = version(1), version(10)


def simulation(size):
    return Simulation(OLD, size, strict=False, snapshot_entries=1000)


@pytest.mark.parametrize("is_rolling", [False, True])
def test_a_command_is_corrected_by_a_graceful_restart(is_rolling):
    with simulation(3) as cluster:
        cluster.call(OLD.add)
        for group in [[1], [2], [3]] if is_rolling else [[1, 2, 3]]:
            for member in group:
                cluster.stop(member)
            for member in group:
                cluster.start(member, NEW)
            cluster.wait(3)
        assert cluster.call(NEW.add) == 11
        cluster.wait(3)


def test_a_stop_takes_a_snapshot_only_if_something_was_called():
    with simulation(1) as cluster:
        indexes = []
        for calls in 1, 0, 1:
            for _ in range(calls):
                cluster.call(OLD.add)
            cluster.wait(3)
            cluster.stop(1)
            cluster.start(1)
            indexes.append(cluster._nodes[1].process.storage.snapshot_index)
        assert 0 < indexes[0] == indexes[1] < indexes[2]


@pytest.mark.parametrize("has_snapshot", [False, True])
@pytest.mark.parametrize("pause_s", [0, 3], ids=["before a checksum", "after one"])
def test_after_a_kill_other_code_is_refused_and_the_advice_works(pause_s, has_snapshot, tmp_path):
    with simulation(1) as cluster:
        node = cluster._nodes[1]
        cluster.wait(3)
        cluster.call(OLD.add)
        cluster.wait(0.3)  # the next checksum is due in less than a second
        if has_snapshot:
            cluster.run(1, lambda own: own.compact())
        assert cluster.call(OLD.add) == 2
        cluster.wait(pause_s)
        node.kill()

        with pytest.raises(StorageError, match="does not reproduce"):
            backup_directory(NEW, node.data, tmp_path / "wrong")
        backup_directory(OLD, node.data, tmp_path / "right")

        node.may_fail = True
        cluster.start(1, NEW)
        cluster.wait(5)
        assert "start the previous code" in node.reason
        assert "delet" not in node.reason.lower()
        node.kill()
        cluster.start(1, OLD)
        cluster.wait(5)
        cluster.stop(1)
        cluster.start(1, NEW)
        assert cluster.call(NEW.add) == 12
