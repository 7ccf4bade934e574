"""``now()`` follows the wall clocks forward and never goes back; locks keep the log's time."""

import asyncio
from dataclasses import dataclass, field

import pytest

from checked_raft import command, now
from checked_raft.testing import Simulation
from tests.impl.consensus.clock.test_clock_faults import suspend

pytestmark = pytest.mark.slow

HOUR_S, DAY_S = 3600, 86_400


@dataclass
class Diary:
    """The times of all calls."""

    stamps: list[float] = field(default_factory=list)

    @command
    def stamp(self) -> float:
        self.stamps.append(now())
        return now()


def loop_of(cluster):
    return cluster._nodes[1].machine.loop


def errors_s(cluster) -> list[float]:
    """Return how far ``now()`` is behind the wall clocks, in a call and a read at each member."""
    found = []
    for n in cluster._nodes:
        for ask in lambda m: m.call(Diary.stamp), lambda m: m.read(lambda _: now()):
            seen = cluster.run(n, ask)
            found.append(loop_of(cluster).unix_ms() / 1000 - seen)
    return found


@pytest.mark.parametrize("size", [1, 3])
def test_now_follows_a_step_forward_and_ends_no_lock(size):
    held = []

    async def hold(member):
        async with member.lock("job", ttl_s=3) as lease:
            began = asyncio.get_running_loop().time()
            await asyncio.sleep(20)
            lease.check()
            held.append((began, asyncio.get_running_loop().time()))

    with Simulation(Diary, size) as cluster:
        tasks = [cluster.spawn(n, hold) for n in (1, size)]
        cluster.wait(1)
        loop_of(cluster).clock_offset_ms += 1000 * HOUR_S
        cluster.wait(15)
        assert errors_s(cluster) == 2 * size * [pytest.approx(0, abs=0.1)]
        for task in tasks:
            cluster.result(task)
    (_, first_end), (second_start, _) = held
    assert first_end <= second_start


def test_now_is_right_soon_after_a_pause_of_the_leader():
    with Simulation(Diary) as cluster:
        cluster.call(Diary.stamp)
        number = cluster.leader
        leader, down = cluster._nodes[number], number % 3 + 1
        cluster.crash(down)  # so that nobody else is elected
        pausing = loop_of(cluster).create_task(suspend(leader, 60, wall_clock_too=True))
        cluster.wait(61)
        assert pausing.done()
        assert loop_of(cluster).unix_ms() / 1000 - cluster.call(Diary.stamp) > 59
        cluster.start(down)
        cluster.wait(15)
        assert errors_s(cluster) == 6 * [pytest.approx(0, abs=0.1)]


@pytest.mark.parametrize("has_compacted", [False, True], ids=["log", "snapshot"])
def test_a_restart_of_all_members_counts_the_step_once_and_replays_the_same_times(has_compacted):
    with Simulation(Diary) as cluster:
        cluster.call(Diary.stamp)
        loop_of(cluster).clock_offset_ms += 1000 * HOUR_S
        cluster.call(Diary.stamp)
        cluster.wait(15)
        cluster.call(Diary.stamp)
        stamps = cluster.read(lambda diary: diary.stamps)
        assert [stamp > stamps[0] + HOUR_S for stamp in stamps] == [False, False, True]
        for n in cluster._nodes if has_compacted else ():
            cluster.run(n, lambda member: member.compact())
        for n in cluster._nodes:
            cluster.crash(n)
        cluster.wait(100)
        for n in cluster._nodes:
            cluster.start(n)
        assert cluster.read(lambda diary: diary.stamps) == stamps
        assert errors_s(cluster) == 6 * [pytest.approx(0, abs=0.1)]


@pytest.mark.parametrize(
    ("stepped", "step_s"),
    [([1], HOUR_S), ([1, 2, 3], -HOUR_S), ([1, 2, 3], 32 * DAY_S)],
    ids=["one clock", "back", "too far"],
)
def test_now_ignores_a_step_that_it_could_not_undo(stepped, step_s):
    with Simulation(Diary) as cluster:
        cluster.call(Diary.stamp)
        for n in stepped:
            cluster._nodes[n].clock_offset_ms += 1000 * step_s
        cluster.wait(20)
        assert errors_s(cluster) == 6 * [pytest.approx(0, abs=0.1)]


def test_the_reads_of_a_member_never_see_now_go_back():
    """The follower's cluster clock runs on while its leader is paused, and then goes back."""
    seen = []

    async def watch(member):
        for _ in range(300):
            seen.append(await member.read(lambda _: now(), stale=True))
            await asyncio.sleep(0.1)

    with Simulation(Diary) as cluster:
        cluster.call(Diary.stamp)
        number = cluster.leader
        cluster.crash(number % 3 + 1)
        watching = cluster.spawn((number + 1) % 3 + 1, watch)
        loop_of(cluster).create_task(suspend(cluster._nodes[number], 5, wall_clock_too=True))
        cluster.wait(6)
        cluster.call(Diary.stamp)
        cluster.result(watching)
    assert seen == sorted(seen)
