"""``make profile-server`` lists every stage of a command with a non-zero time."""

import re
import subprocess
import sys

import pytest

AS_USUAL = ["-m", "benchmarks.store.profile_server", "--rounds", "5"]
WITHOUT_PAUSES = """
from benchmarks.store.profile_server import Member, main
Member.now = staticmethod(lambda: 0.0)  # so the followers learn of a commit only in the next round
main()
"""
ON_A_BUSY_MACHINE = """
from benchmarks.store.profile_server import main
from impl.store.redis.network import connection
connection.SLICE_S = -1  # so each connection yields after each reply
main()
"""


@pytest.mark.parametrize(
    "how",
    [AS_USUAL, ["-c", WITHOUT_PAUSES, "--rounds", "1"], ["-c", ON_A_BUSY_MACHINE, "--rounds", "5"]],
)
def test_profiler_attributes_time_to_each_stage_of_set_and_get(how: list[str]) -> None:
    command = [sys.executable, *how, "--clients", "3"]
    printed = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
    rows = re.findall(r"^(\D+?) +([\d.]+) +([\d.]+) +([\d.]+) +([\d.]+)$", printed, re.MULTILINE)
    *stages, together = [(name, *map(float, cells)) for name, *cells in rows]
    assert len(stages) == 7
    for name, set_by_leader, set_by_followers, get_by_leader, _ in stages:
        assert set_by_leader > 0, name
        assert set_by_followers > 0 or name.startswith(("command parsing", "connection")), name
        assert get_by_leader > 0 or name == "journal record encoding", name
    for column in (1, 2, 3, 4):
        assert abs(together[column] - sum(row[column] for row in stages)) < 1
