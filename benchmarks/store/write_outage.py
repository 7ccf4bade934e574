"""Measures the write outage after the leader is killed under load, and checks for lost writes.

Three nodes run with their defaults. Each client increments its own counter in a closed loop,
through the library's client, which retries failed attempts. Each trial kills the leader (kill -9)
and times a write that begins right afterwards. The killed node restarts before the next trial. At
the end, each counter must match the last value acknowledged to its client.
"""

from __future__ import annotations

import asyncio
import random
import statistics
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.store.cluster import crash, leader_of, restart, running
from impl.client import Client, OutcomeUnknown
from impl.store.cli.local_cluster import LocalCluster

TRIALS = 15
CLIENTS = 16


class CounterClient:
    """One client that increments a counter until it is stopped."""

    def __init__(self, client: Client, number: int) -> None:
        self._client = client
        self._key = f"count:{number}"
        self.acknowledged = self.unknown = 0

    async def run(self, ended: asyncio.Event) -> None:
        """Increment until ``ended`` is set, counting the writes with an unknown outcome."""
        while not ended.is_set():
            try:
                self.acknowledged = await self._client.increment(self._key)
            except OutcomeUnknown:
                self.unknown += 1

    async def lost(self) -> bool:
        """Return whether an acknowledged write was lost or applied twice."""
        value = int(await self._client.get(self._key) or b"0")
        return not self.acknowledged <= value <= self.acknowledged + self.unknown


def kill_leader(nodes: LocalCluster) -> int:
    """Kill the leader, and return its number."""
    leader = leader_of(nodes)
    crash(nodes, leader)
    return leader


async def outages(nodes: LocalCluster) -> tuple[list[float], int]:
    """Return the outage of each trial in seconds, and the number of incorrect counters."""
    places = [f"127.0.0.1:{ports.clients}" for ports in nodes.ports.values()]
    found = []
    async with Client(places, timeout_s=20) as probe, Client(places, timeout_s=20) as client:
        await probe.set("probe", "ready")  # a new cluster takes a while to elect its first leader
        counting = [CounterClient(client, number) for number in range(CLIENTS)]
        ended = asyncio.Event()
        running = [asyncio.ensure_future(each.run(ended)) for each in counting]
        for trial in range(TRIALS):
            await asyncio.sleep(1 + random.random())
            killed = await asyncio.to_thread(kill_leader, nodes)
            began = time.perf_counter()
            await probe.set("probe", trial)
            found.append(time.perf_counter() - began)
            await asyncio.to_thread(restart, nodes, killed)
        ended.set()
        await asyncio.gather(*running)
        wrong = sum([await each.lost() for each in counting])
    return found, wrong


def table(folder: Path) -> list[str]:
    """Run the benchmark, and return the lines of its table, in milliseconds."""
    with running(LocalCluster.open(folder, size=3, port=24001)) as nodes:
        found, wrong = asyncio.run(outages(nodes))
    return [
        f"| kill -9 of the leader, {CLIENTS} clients | trials | min | median | max (ms) "
        "| clients with a lost or duplicated write |",
        "|---|---|---|---|---|---|",
        row("time until a new write succeeds", found, wrong),
    ]


def row(what: str, seconds: Sequence[float], wrong: int) -> str:
    """Format one table row."""
    ordered = sorted(1000 * s for s in seconds)
    cells = [ordered[0], statistics.median(ordered), ordered[-1]]
    return f"| {what} | {len(ordered)} | {' | '.join(f'{c:,.0f}' for c in cells)} | {wrong} |"
