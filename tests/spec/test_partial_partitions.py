"""The rules under real timers: wherever a server could be elected, an entry is soon committed.

The checker lets any timer fire at any moment, so it cannot see a timer that is always reset.
"""

import heapq
from dataclasses import replace
from itertools import compress, count, permutations, product
from random import Random

import pytest

from model_check.raft.mutants import find, load
from spec import raft
from spec.events import (
    CommittedUpTo,
    ElectionTimeout,
    HeartbeatTimeout,
    Receive,
    ResetElectionTimer,
    RetryTimeout,
    Send,
)
from spec.state import Candidate, Configuration, Entry, Log, NoOp
from tests.support.spec.partial_partitions import can_elect, graphs, links_of

OPTIONS = replace(raft.SERVER, streaming=False, parallel_write=False)
TIMEOUT_MS = 150, 300
DELAY_MS = 0.5, 2
INTERVAL_MS = {HeartbeatTimeout(): 37.5, RetryTimeout(): 100}
LIMIT_MS = 1500
GRAPHS = graphs(5)


def servers_with(logs, candidate):
    """Return servers with logs of these lengths, of which one may be a candidate."""
    servers = [
        raft.recover(
            server_id=i,
            configuration=Configuration(old=frozenset(range(len(logs)))),
            current_term=1,
            voted_for=None,
            log=Log(entries=(Entry(term=1, payload=NoOp()),) * length),
        )
        for i, length in enumerate(logs)
    ]
    if candidate is not None:
        role = Candidate(votes_granted=frozenset({candidate}))
        standing = replace(servers[candidate], current_term=2, voted_for=candidate, role=role)
        servers[candidate] = standing
    return servers


def commits_in_time(servers, links, random, step) -> bool:
    """Run the servers in virtual time, and return whether one commits within ``LIMIT_MS``."""
    queue, order, deadlines = [], count(), {}

    def schedule(at, i, event) -> None:
        heapq.heappush(queue, (at, next(order), i, event))

    def reset_timer(now, i) -> None:
        deadlines[i] = now + random.uniform(*TIMEOUT_MS)
        schedule(deadlines[i], i, ElectionTimeout())

    for i in range(len(servers)):
        reset_timer(0, i)
        for event, interval in INTERVAL_MS.items():
            schedule(random.uniform(0, interval), i, event)
    while queue[0][0] < LIMIT_MS:
        now, _, i, event = heapq.heappop(queue)
        if isinstance(event, ElectionTimeout) and now != deadlines[i]:
            continue
        if isinstance(event, HeartbeatTimeout | RetryTimeout):
            schedule(now + INTERVAL_MS[event], i, event)
        servers[i], effects = step(OPTIONS, servers[i], event)
        for effect in effects:
            match effect:
                case CommittedUpTo():
                    return True
                case ResetElectionTimer():
                    reset_timer(now, i)
                case Send(to=to, message=message) if (i, to) in links:
                    arrival = Receive(source=i, message=message)
                    schedule(now + random.uniform(*DELAY_MS), to, arrival)
    return False


def stuck_cases(size, links, step=raft.step):
    """Try all logs of two lengths, with and without a candidate; yield those that do not commit."""
    random = Random(0)
    for logs in product((1, 2), repeat=size):
        if 2 in logs and can_elect(links, logs):
            for candidate in (None, *(i for i in range(size) if logs[i] == 2)):
                if not commits_in_time(servers_with(logs, candidate), links, random, step):
                    yield logs, candidate


def test_there_are_34_graphs_of_five_servers() -> None:
    assert len(GRAPHS) == 34


@pytest.mark.slow
@pytest.mark.parametrize("graph", GRAPHS)
def test_five_servers_commit_in_every_graph(graph) -> None:
    assert not list(stuck_cases(5, links_of(graph)))


def test_three_servers_commit_with_any_one_way_links() -> None:
    for present in product((False, True), repeat=6):
        links = set(compress(permutations(range(3), 2), present))
        assert not list(stuck_cases(3, links)), links


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_five_servers_commit_with_random_one_way_links(seed) -> None:
    links = set(Random(seed).sample(list(permutations(range(5), 2)), 13))
    assert not list(stuck_cases(5, links))


def test_a_repeated_vote_that_resets_the_timer_blocks_a_connected_majority() -> None:
    assert any(stuck_cases(5, links_of("0-1 1-2 1-3 2-3"), load(find("X99")).step))
