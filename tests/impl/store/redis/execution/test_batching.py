"""Concurrent client requests are batched into one request to the node."""

from functools import partial
from types import SimpleNamespace

from impl.consensus.node.commit_notices import CommitNotices
from impl.consensus.node.limits import Limits
from impl.consensus.node.requests.pacing import Pacer
from impl.consensus.node.requests.pending import Done, NotDone
from impl.store.redis.execution.batching import Batcher
from impl.store.redis.limits import ClientLimits
from spec.log import last_index
from tests.support.scripted_cluster import ScriptedCluster, command

LONG_AGO = float("inf")

LARGE, FULL_BATCH = ClientLimits().large_cost, Limits().full_batch


class Client:
    """A client that records its results and failures."""

    def __init__(self):
        self.results = []
        self.failures = []

    def answer(self, results):
        self.results += results

    def fail(self, outcome):
        self.failures.append(outcome)


class BatchingLeader:
    """A leader whose clients write through a ``Batcher``."""

    def __init__(self):
        self.cluster = ScriptedCluster(limits=Limits())
        self.leader, self.node = next((i, n) for i, n in self.cluster.nodes.items() if n.leads)
        self.writes = Batcher(self.node.write, self.node.write_pacer, self.node.clock, LARGE)

    @property
    def entries(self):
        return last_index(self.node.server.log)

    def write(self, client, value, idle_s=0.0):
        add = partial(self.writes.add, client, [command(b"SET", b"a", value)], idle_s=idle_s)
        self.cluster.call(self.leader, add)


def test_a_batch_waits_for_clients_that_were_just_answered():
    leader = BatchingLeader()
    first, second = Client(), Client()
    for node in leader.cluster.operator.nodes:
        node.disk.takes_s = 0.007, 0.007  # so the network is a small part of a round
    leader.write(Client(), b"0", idle_s=LONG_AGO)  # measures the service time
    leader.cluster.run(0.02)
    before = leader.entries
    leader.write(first, b"1")
    leader.write(second, b"1")
    while not first.results:
        leader.cluster.run(0.0002)
    assert leader.entries == before + 1, "the second waits while the first is served"
    leader.write(first, b"2")
    assert leader.entries == before + 2, "the first writes again: one entry holds both"
    leader.cluster.run(0.01)
    assert (first.results, second.results) == (["OK", "OK"], ["OK"])

    leader.write(first, b"3")
    assert leader.entries == before + 2
    leader.cluster.run(0.02)
    assert first.results == ["OK"] * 3, "the batch is sent although no other client writes"


def test_a_batch_does_not_wait_for_slow_clients():
    leader = BatchingLeader()
    client = Client()
    leader.write(client, b"1", idle_s=1.0)
    leader.cluster.run(0.02)
    before = leader.entries
    leader.write(Client(), b"2")
    assert leader.entries == before + 1


def test_an_unanswered_request_delays_no_other():
    leader = BatchingLeader()
    others = set(leader.cluster.nodes) - {leader.leader}
    leader.cluster.lost = {(leader.leader, other) for other in others}
    leader.write(Client(), b"1")
    taken = leader.entries
    leader.write(Client(), b"2")
    assert leader.entries == taken
    leader.cluster.run(0.02)
    assert leader.entries == taken + 1, "though the first is not answered"


def test_a_batch_does_not_wait_for_mostly_idle_clients():
    leader = BatchingLeader()
    leader.write(Client(), b"1", idle_s=LONG_AGO)
    leader.write(Client(), b"2", idle_s=LONG_AGO)
    assert leader.node.queued == 1, "queued for the next entry while the first is in flight"


def test_large_request_flushes_the_batch_immediately():
    requests = []
    leader = BatchingLeader()
    writes = Batcher(
        lambda commands, answer: requests.append(commands),
        leader.node.write_pacer,
        leader.node.clock,
        LARGE,
    )
    writes.add(Client(), [b"a"], cost=1, idle_s=0.0)
    assert requests == []
    writes.add(Client(), [b"b"], cost=LARGE, idle_s=0.0)
    assert requests == [[b"a", b"b"]]


def test_each_client_gets_its_own_results():
    requests = []
    leader = BatchingLeader()
    writes = Batcher(
        lambda commands, answer: requests.append(answer),
        leader.node.write_pacer,
        leader.node.clock,
        LARGE,
    )
    clients = [Client() for _ in range(FULL_BATCH)]
    for number, client in enumerate(clients):
        writes.add(client, [b"%d" % number] * (number % 3), idle_s=0.0)
    leader.cluster.run(1e-9)
    (answer,) = requests
    answer(Done([n for n in range(FULL_BATCH) for _ in range(n % 3)], 1))
    assert [client.results for client in clients] == [[n] * (n % 3) for n in range(FULL_BATCH)]

    writes.add(clients[0], [b"a"], idle_s=LONG_AGO)
    leader.cluster.run(0.02)
    requests[1](NotDone("nobody leads"))
    assert clients[0].failures == [NotDone("nobody leads")]


def test_time_spent_on_replies_counts_as_service_time():
    clock = SimpleNamespace(now=lambda: 0.0)
    pacer = Pacer(clock, SimpleNamespace(network_s=0.0), Limits(), lambda: None)
    sent_at = pacer.on_sent()
    clock.now = lambda: 0.002
    pacer.on_answered(sent_at)
    clock.now = lambda: 0.006
    pacer.expect(200)
    assert pacer.service_s == 0.006


def test_a_commit_waits_for_the_next_entry_although_replying_took_long():
    timers, replication = [], SimpleNamespace(announced=0)
    clock = SimpleNamespace(now=lambda: 0.0, call_later=lambda _, call: timers.append(call))
    pacer = Pacer(clock, SimpleNamespace(network_s=0.0), Limits(), lambda: None)
    notices = CommitNotices(clock, pacer, replication, lambda: None)
    notices.on_committed(1)
    notices.on_committed(2)
    clock.now = lambda: 0.004
    pacer.expect(200)
    timers.pop()()
    assert replication.announced == 1
    clock.now = lambda: 0.008
    timers.pop()()
    assert replication.announced == 2, "no client has returned"
