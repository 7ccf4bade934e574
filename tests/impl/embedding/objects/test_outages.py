"""An outage costs no more than its requests, and a change of members reports what has happened."""

import asyncio
import gc
from contextlib import suppress
from dataclasses import dataclass
from itertools import cycle

import pytest

from checked_raft import ClientError, OutcomeUnknown, command
from checked_raft.testing import Simulation

pytestmark = pytest.mark.slow


@dataclass
class Counter:
    """A replicated number."""

    count: int = 0

    @command
    def add(self) -> None:
        self.count += 1


async def hold(block):
    async with block:
        await asyncio.sleep(0.01)


OPERATIONS = {
    "call": lambda own, n, _: own.call(Counter.add),
    "read": lambda own, n, _: own.read(lambda state: state.count),
    "until": lambda own, n, _: own.until(lambda state: state.count < 0, timeout_s=2),
    "lock": lambda own, n, _: hold(own.lock(f"lock {n}", timeout_s=0.5)),
    "one lock": lambda own, n, _: hold(own.lock("lock", timeout_s=0.5)),
    "semaphore": lambda own, n, _: hold(own.semaphore("semaphore", 3, timeout_s=0.5)),
    "leader": lambda own, n, _: own.leader("election"),
    "change of members": lambda own, n, _: own.add_member(10 + n, f"127.0.0.1:{9000 + n}"),
    "backup": lambda own, n, folder: own.backup(folder / f"{n}.backup"),
    "compaction": lambda own, n, _: own.compact(),
}
OUTAGE_S, REQUEST_S = 8, 3
FEW_PER_S = 4


def resources(loop) -> dict[str, int]:
    """Count the tasks, the callbacks that wait for them or for a time, and all objects."""
    gc.collect()
    tasks = asyncio.all_tasks(loop)
    timers = sum(not call.cancelled() for *_, call in loop._timers)
    callbacks = sum(len(task._callbacks or ()) for task in tasks) + timers
    return {"tasks": len(tasks), "callbacks": callbacks, "objects": len(gc.get_objects())}


def growth(before, now):
    return {name: now[name] - before[name] for name in now}


def outage(operation, per_s, folder, *, ends_with_a_stop):
    """Return the growth during an outage, and then what is left, or how long a stop has taken."""
    requests = set()

    async def ask(own, number, patience_s):
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(patience_s):
                await OPERATIONS[operation](own, number, folder)

    async def keep_asking(own):
        for number, patience_s in zip(range(per_s * OUTAGE_S), cycle([None, 0.3, 0])):
            requests.add(task := asyncio.create_task(ask(own, number, patience_s)))
            task.add_done_callback(requests.discard)
            await asyncio.sleep(1 / per_s)

    folder.mkdir()
    with Simulation(Counter, strict=False, request_timeout=REQUEST_S) as cluster:
        loop = cluster._simulation.loop
        cluster.run(1, lambda own: own.call(Counter.add))
        cluster.partition(1)
        cluster.wait(2)
        before = resources(loop)
        cluster.run(1, keep_asking)
        during = growth(before, resources(loop))
        if ends_with_a_stop:
            began_at = loop.now
            cluster.stop(1)
            return during, loop.now - began_at
        cluster.wait(20)  # every request ends, although the outage goes on
        assert not requests
        return during, growth(before, resources(loop))


@pytest.mark.parametrize("operation", OPERATIONS)
def test_resources_grow_in_proportion_to_the_requests_and_return(operation, tmp_path):
    few, stop_s = outage(operation, FEW_PER_S, tmp_path / "few", ends_with_a_stop=True)
    many, left = outage(operation, 10 * FEW_PER_S, tmp_path / "many", ends_with_a_stop=False)
    _, slower_stop_s = outage(operation, 10 * FEW_PER_S, tmp_path / "stop", ends_with_a_stop=True)
    noise = {"tasks": 5, "callbacks": 20, "objects": 500}
    for name in noise:
        assert many[name] <= 12 * max(few[name], 0) + noise[name], (name, few, many)
        assert left[name] <= noise[name], (name, left)
    assert max(stop_s, slower_stop_s) < 6


@pytest.mark.parametrize("seed", range(3))
def test_a_change_is_in_doubt_if_another_one_removes_its_caller_first(seed):
    with Simulation(Counter, seed=seed) as cluster:
        asker, other = sorted({1, 2, 3} - {cluster.leader})
        cluster.start(5)
        cluster.wait(3)
        removing = cluster.spawn(other, lambda own: own.remove_member(asker))
        cluster.wait(0.005)
        change = {"add": {5: cluster.address(5)}, "remove": [asker]}
        with pytest.raises(OutcomeUnknown):
            cluster.run(asker, lambda own: own.change_members(**change))
        cluster.result(removing)
