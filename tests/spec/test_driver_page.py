"""A driver that does only what docs/raft/driving.md says makes progress when messages are lost."""

import random
import re

import pytest

from spec import events
from spec.raft import PAPER, recover, step
from spec.state import Command, Configuration, Leader, Log
from tests.support.doc_runner import ROOT

PAGE = (ROOT / "docs/raft/driving.md").read_text(encoding="utf-8")
TIMERS = {getattr(events, name) for name in re.findall(r"(?m)^\| `(\w+)` \|", PAGE)}
HEARTBEAT_TICKS = 4
WRITE = Command(data=b"x=1")


class Cluster:
    """Three servers. A message takes one tick, or is lost."""

    def __init__(self, timers, seed):
        self.timers, self.random = timers, random.Random(seed)
        self.now, self.loss = 0, 0.2
        self.servers, self.election_at, self.in_flight = {}, {}, []
        members = Configuration(old=frozenset({1, 2, 3}))
        for n in sorted(members.old):
            self.servers[n] = recover(
                server_id=n, configuration=members, current_term=0, voted_for=None, log=Log()
            )
            self.give(n, events.Restart())

    def give(self, n, event):
        self.servers[n], effects = step(PAPER, self.servers[n], event)
        for effect in effects:
            if isinstance(effect, events.ResetElectionTimer):
                self.election_at[n] = self.now + HEARTBEAT_TICKS * self.random.randint(4, 8)
            elif isinstance(effect, events.Send) and self.random.random() >= self.loss:
                self.in_flight.append((effect.to, events.Receive(source=n, message=effect.message)))

    def run(self, ticks):
        for _ in range(ticks):
            self.now += 1
            due, self.in_flight = self.in_flight, []
            for n in self.servers:
                if self.election_at[n] == self.now and events.ElectionTimeout in self.timers:
                    due.append((n, events.ElectionTimeout()))
                for periodic in events.HeartbeatTimeout, events.RetryTimeout:
                    if self.now % HEARTBEAT_TICKS == 0 and periodic in self.timers:
                        due.append((n, periodic()))
            for n, event in due:
                self.give(n, event)

    def leaders(self):
        return [n for n, server in self.servers.items() if isinstance(server.role, Leader)]


def serves(timers, seed) -> bool:
    """Return whether one leader stays, and all commit a write whose first messages are lost."""
    cluster = Cluster(timers, seed)
    cluster.run(200)
    cluster.loss = 0
    cluster.run(100)
    if not cluster.leaders():
        return False
    leader = cluster.leaders()[0]
    term = cluster.servers[leader].current_term
    cluster.loss = 1
    cluster.give(leader, events.ClientRequest(commands=(WRITE,)))
    cluster.loss = 0
    cluster.run(100)
    return all((s.current_term, s.commit_index) == (term, 1) for s in cluster.servers.values())


@pytest.mark.parametrize("seed", range(5))
def test_the_timers_of_the_page_are_enough_and_each_is_needed(seed):
    assert serves(TIMERS, seed)
    assert [timer for timer in TIMERS if serves(TIMERS - {timer}, seed)] == []
