"""Stories of clusters, each with the figure that must not get worse.

Real nodes run on links of 1 ms, unless a story says otherwise; figures are milliseconds.
"""

from __future__ import annotations

from statistics import median

from impl.clock.local import Timing
from spec.log import last_index
from spec.membership import is_outside
from tests.support import simulation
from tests.support.story import Story


def led(story: Story) -> int:
    """Who leads, once somebody does and has committed."""
    story.until(lambda: story.leader and story.server(story.leader).commit_index)
    story.run(100)
    assert story.leader is not None
    return story.leader


def test_clients_far_from_the_followers_do_not_wait_for_each_other() -> None:
    """Members 25 ms apart: sixteen clients write almost as fast as one. Source: D10.2.2"""
    story = Story(distant={1: 25, 2: 25, 3: 25})
    leader = led(story)
    story.clients(16, at=leader)
    story.run(1000)
    assert median(story.answered) <= 62
    assert len(story.answered) >= 250


def test_reads_far_from_the_followers_do_not_wait_for_each_other() -> None:
    """Members 25 ms apart: many clients read almost as fast as one. Source: D6.4"""
    story = Story(distant={1: 25, 2: 25, 3: 25})
    leader = led(story)
    for at, most_ms in ((leader, 60), (min({1, 2, 3} - {leader}), 125)):
        story.clients(4, at, b"GET", b"a")
        story.run(200)
        story.answered.clear()
        story.run(800)
        assert median(story.answered) <= most_ms


def test_a_distant_server_becomes_a_member_while_clients_write() -> None:
    """It is 20 ms away, the others 1 ms, and the log grows all the time. Source: D4.2.1"""
    story = Story(outside=1, distant={4: 20})
    leader = led(story)
    story.clients(4, at=leader)
    story.run(100)
    assert not story.nodes[leader].change_membership(frozenset({1, 2, 3, 4}))
    assert story.until(lambda: story.server(leader).configuration.old == {1, 2, 3, 4}) <= 200


def test_a_leader_that_removes_itself_leaves_no_gap() -> None:
    """It asks the member with most of the log to stand for election. Source: D3.10, D4.2.2"""
    story = Story()
    leader = led(story)
    rest = frozenset({1, 2, 3}) - {leader}
    assert not story.nodes[leader].change_membership(rest)
    story.until(lambda: story.leader != leader)
    assert story.until(lambda: story.leader in rest) <= 6


def test_a_new_member_that_dies_keeps_nobody_out() -> None:
    """It never catches up; another one takes its place. Source: D4.2.1"""
    story = Story(outside=2)
    leader = led(story)
    story.crash(4)
    assert not story.nodes[leader].change_membership(frozenset({1, 2, 3, 4}))
    story.run(1000)
    assert not story.nodes[leader].change_membership(frozenset({1, 2, 3, 5}))
    assert story.until(lambda: story.server(leader).configuration.old == {1, 2, 3, 5}) <= 20


def test_the_first_to_miss_a_dead_leader_takes_over() -> None:
    """The others believe in it for the shortest election timeout, 150 ms. Source: §6, D4.2.3"""
    times = []
    for seed in range(15):
        story = Story(seed=seed)
        story.crash(led(story))
        times.append(story.until(lambda story=story: story.leader))
    assert median(times) < 200


def test_a_leader_that_hears_nobody_is_soon_replaced() -> None:
    """It sends, so the others keep to it until it gives up. Source: D6.2"""
    times = []
    for seed in range(15):
        story = Story(seed=seed)
        leader = led(story)
        story.blocked = {(other, leader) for other in (1, 2, 3)}
        times.append(story.until(lambda s=story, was=leader: s.leader not in (None, was)))
    assert median(times) < 370


def test_a_leader_waits_for_answers_as_long_as_timeouts_say(monkeypatch) -> None:
    """Heartbeats may be many times as frequent as answers are late. Source: §5.6, D6.2"""
    slow = Timing(election_timeout_s=(1.0, 2.0))
    monkeypatch.setattr(simulation, "TIMING", slow)
    story = Story(distant={1: 150, 2: 150, 3: 150})
    leader = led(story)
    story.run(3000)
    assert story.server(leader).current_term == story.server(story.leader).current_term


def test_a_removed_server_is_told_so_and_gets_nothing_more() -> None:
    """It knows that it is out, and stands for no election. Source: §6"""
    story = Story()
    leader = led(story)
    removed = min({1, 2, 3} - {leader})
    assert not story.nodes[leader].change_membership(frozenset({1, 2, 3} - {removed}))
    story.run(50)
    known = story.server(removed)
    assert is_outside(known)
    story.clients(2, at=leader)
    story.run(500)
    assert story.server(removed).log == known.log
    assert story.server(removed).current_term == known.current_term


def test_reads_on_a_follower_go_on_soon_after_a_transfer() -> None:
    """Nobody answers what was asked of the former leader: the next one is asked. Source: D6.4"""
    times = []
    for seed in range(8):
        story = Story(seed=seed)
        leader = led(story)
        heir, follower = sorted({1, 2, 3} - {leader})
        story.nodes[leader].transfer_leadership(heir)
        story.run(2)
        read = story.read(follower, b"GET", b"a")
        times.append(story.until(lambda read=read: read.returned < float("inf")))
    assert max(times) <= 60


def write_without(story: Story, leader: int, follower: int) -> None:
    """A client writes, and what the leader sends to one follower is lost."""
    story.write(leader, b"SET", b"a", b"1")
    sent = [packet for packet in story.packets if packet.to != follower]
    assert len(sent) < len(story.packets)
    story.packets = sent


def test_a_lost_message_is_noticed_by_what_comes_next() -> None:
    """The follower refuses the next entry, or else a heartbeat. Source: §5.3, D10.2.2"""
    for writes_on, most_ms in ((True, 10), (False, 45)):
        story = Story()
        leader = led(story)
        follower = min({1, 2, 3} - {leader})
        write_without(story, leader, follower)
        end = last_index(story.server(leader).log)
        story.run(2)
        if writes_on:
            story.write(leader, b"SET", b"a", b"2")
        took = story.until(lambda s=story, f=follower, e=end: last_index(s.server(f).log) >= e)
        assert took <= most_ms


def test_followers_soon_know_that_a_single_write_is_committed() -> None:
    """The leader tells them at once after a pause: no other entry may come. Source: §5.3"""
    story = Story()
    leader = led(story)
    story.write(leader, b"SET", b"a", b"1")
    end = last_index(story.server(leader).log)
    assert story.until(lambda: all(story.server(i).commit_index >= end for i in (1, 2, 3))) <= 6
