"""Whole servers keep the time bounds that are proved, and the monitors notice if they do not."""

import asyncio
from dataclasses import replace
from itertools import permutations

import pytest

from impl.consensus.node.leadership import timers
from impl.testing.simulator.network import LATENCY_S
from spec.extensions import check_quorum, pre_vote

TIMERS = {"election_timeout_min": "150ms", "election_timeout_max": "300ms", "heartbeat": "40ms"}


def set_longest_delay(cluster, delay_s: float) -> None:
    for link in permutations(map(str, cluster.nodes), 2):
        cluster.loop.slow_s[link] = max(0, delay_s - LATENCY_S[1])


def test_a_leader_stays_while_delays_jump_up_to_the_proved_limit(run_scenario) -> None:
    async def scenario(cluster, *_):
        leader = cluster.by_role()[0]
        term, limit_s = leader.raft.server.current_term, leader.raft.timing.tolerated_round_trip_s
        assert limit_s == pytest.approx(0.0725)
        for delay_s in [0, limit_s / 2] * 10:
            set_longest_delay(cluster, delay_s)
            await asyncio.sleep(cluster.loop.random.uniform(0.1, 0.3))
        assert (leader.leads, leader.raft.server.current_term) == (True, term)

    run_scenario(scenario, **TIMERS)


def test_a_single_write_commits_within_a_round_trip_and_a_disk_write(run_scenario) -> None:
    async def scenario(cluster, *nodes):
        leader, times = cluster.by_role()[0], {}
        set_longest_delay(cluster, 0.030)
        for node in nodes:
            node.disk.takes_s = 0.020, 0.020
        await asyncio.sleep(1)

        def note_effects(node, step) -> None:
            for effect in step.effects:
                times.setdefault(type(effect).__name__, cluster.loop.now)

        cluster.observe(note_effects)
        await leader.ask("SET", "key", "value")
        assert times["CommittedUpTo"] - times["ClientRequestAccepted"] <= 2 * 0.030 + 0.020

    run_scenario(scenario, **TIMERS)


@pytest.mark.parametrize(("heartbeat", "is_reported"), [("40ms", False), ("75ms", True)])
def test_a_round_trip_that_violates_the_rule_is_reported(run_scenario, heartbeat, is_reported):
    async def scenario(cluster, node, *_):
        set_longest_delay(cluster, 0.025)
        await asyncio.sleep(6)
        assert ("slow-link" in node.problems()) == is_reported

    run_scenario(scenario, 2, **TIMERS | {"heartbeat": heartbeat})


async def cut_off_a_follower(cluster, *_) -> None:
    await asyncio.sleep(0.5)
    leader, follower, _ = cluster.by_role()
    cluster.loop.cut.add((str(leader), str(follower)))
    await asyncio.sleep(1)


@pytest.mark.parametrize(
    ("timeout_s", "violation"), [(0.12, "fires after only"), (0.4, "has not fired")]
)
def test_the_monitor_notices_a_wrong_election_timer(
    run_scenario, monkeypatch, timeout_s, violation
):
    def wrong_timer(clock, timing, *more):
        return timer(clock, replace(timing, election_timeout_s=(timeout_s, 1.2 * timeout_s)), *more)

    timer = timers.ElectionTimer
    monkeypatch.setattr(timers, "ElectionTimer", wrong_timer)
    with pytest.raises(AssertionError, match=violation):
        run_scenario(cut_off_a_follower, **TIMERS)


@pytest.mark.parametrize(
    ("place", "changes", "violation"),
    [
        (0, {"heartbeat_s": 0.06}, "was sent no heartbeat"),
        (1, {"election_timeout_s": (0.1, 0.3)}, "counts as missed after only"),
        (1, {"election_timeout_s": (0.3, 0.3)}, "no heartbeat timeout"),
    ],
)
def test_the_monitor_notices_a_wrong_heartbeat_timer(run_scenario, place, changes, violation):
    async def scenario(cluster, *_):
        raft = cluster.by_role()[place].raft
        raft.timers.timing = replace(raft.timing, **changes)
        await cut_off_a_follower(cluster)

    with pytest.raises(AssertionError, match=violation):
        run_scenario(scenario, **TIMERS)


def test_the_monitor_notices_an_election_under_a_timely_leader(run_scenario, monkeypatch) -> None:
    monkeypatch.setattr(pre_vote, "would_vote", lambda server, request: True)
    with pytest.raises(AssertionError, match="starts an election, although"):
        run_scenario(cut_off_a_follower, **TIMERS)


def test_the_monitor_notices_a_timely_leader_that_steps_down(run_scenario, monkeypatch) -> None:
    monkeypatch.setattr(check_quorum, "is_quorum", lambda _, servers: len(servers) == 3)
    with pytest.raises(AssertionError, match="steps down, although"):
        run_scenario(cut_off_a_follower, **TIMERS)
