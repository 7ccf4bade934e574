"""The monitor of deadlines reports a stranded request, and none that a fault explains."""

import asyncio
import sys
from contextlib import nullcontext

import pytest

from impl.consensus.node.requests.forwarding import Forwarding
from impl.consensus.node.requests.reads import Reads
from impl.consensus.transport.wire import Forward
from impl.testing import Operator, simulate
from impl.testing.faults.catalog import Nemesis
from impl.testing.monitors.deadlines import DeadlineMonitor
from impl.testing.observation.taps import tap
from impl.testing.simulator.network import Endpoint
from impl.testing.stateful import StoreMachine, replay

READ, WRITE = ("GET", "k"), ("SET", "k", "1")


def ask_a_follower(words, disturb):
    """Send a command again and again for longer than its timeout, and return the first reply."""

    async def run(operator):
        DeadlineMonitor(operator)
        await operator.start()
        await asyncio.sleep(1)
        follower, asking = operator.by_role()[-1], []
        with disturb(operator, follower):
            for _ in range(25):
                asking.append(asyncio.create_task(follower.ask(*words)))
                await asyncio.sleep(0.1)
        return (await asyncio.gather(*asking))[0]

    with simulate() as simulation:
        return simulation.run(run(Operator(simulation.loop, simulation.disks, 3)))


@pytest.mark.parametrize(
    ("words", "owner", "name_of"),
    [(READ, Reads, "read_id"), (WRITE, Forwarding, "request_id")],
    ids=["read", "write"],
)
def test_a_request_whose_response_is_ignored_is_reported(words, owner, name_of):
    on_answer, answered, first = owner.on_answer, [], sys.maxsize

    def ignore_first(self, answer):
        answered.append(getattr(answer, name_of))
        if answered[-1] not in answered[first:][:1]:
            on_answer(self, answer)

    def disturb(*_):
        nonlocal first
        first = len(answered)
        return nullcontext()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, "on_answer", ignore_first)  # before the monitor wraps it
        with pytest.raises(AssertionError, match="no fault explains a timeout"):
            ask_a_follower(words, disturb)


@pytest.mark.parametrize("words", [READ, WRITE], ids=["read", "write"])
def test_a_partition_explains_timeouts(words):
    def cut_off(operator, node):
        return Nemesis(operator).separate([node], operator.others(node))

    assert ask_a_follower(words, cut_off).startswith(("NOLEADER", "UNKNOWN", "TRYAGAIN"))


def test_a_lost_message_explains_the_timeout_of_its_write():
    lost = []

    def lose_first(deliver, peer, message):
        if isinstance(message, Forward) and not lost:
            lost.append(message)
        else:
            deliver(peer, message)

    def disturb(operator, _):
        tap(operator.by_role()[0].process.peers, "deliver", lose_first)
        return nullcontext()

    assert ask_a_follower(WRITE, disturb).startswith("UNKNOWN")


def test_a_message_that_the_router_drops_counts_as_lost():
    """After a connection is reset, the router drops messages until their sender is admitted."""
    dropped = []

    def disturb(operator, _):
        leader = operator.by_role()[0].process

        def drop_first(deliver, peer, message):
            if not isinstance(message, Forward) or dropped:
                return deliver(peer, message)
            dropped.append(message)
            with pytest.MonkeyPatch.context() as patch:
                patch.delitem(leader.admission.sources, peer)
                return deliver(peer, message)

        tap(leader.peers, "deliver", drop_first)
        return nullcontext()

    assert ask_a_follower(WRITE, disturb).startswith("UNKNOWN")


def test_a_reply_that_a_fault_has_lost_for_good_is_missed_once_all_faults_end(monkeypatch):
    def example():
        with replay(StoreMachine) as state:
            state.start(size=3, seed=0, deployment={}, limits={}, clients=[], endings=[])
            state.fail_process(fault="pause", node=1, lasts=1, then=None, wait=0.1)

    write, lost = Endpoint.write, []

    def lose_first_reply(end, data):
        if not lost and end.other.machine is None and end.machine.pauses:
            end.write = lost.append
        else:
            write(end, data)

    example()
    monkeypatch.setattr(Endpoint, "write", lose_first_reply)
    with pytest.raises(AssertionError, match="a request hangs: n1 has not replied"):
        example()
