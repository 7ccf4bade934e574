"""``python -m benchmarks.store.script_rate``: compare the scripts per second with those of Redis.

Clients call a rate limiter in a closed loop: at the leader of three nodes, at a follower, and at
one Redis that makes each write durable before it replies. Others take and release redis-py's lock.
"""

import argparse
import asyncio
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from redis.asyncio import Redis
from redis.asyncio.lock import Lock

from benchmarks.common import ROOT, NotInstalled, machine, replace_between
from benchmarks.store.cluster import ask, leader_of, running, wait_for
from benchmarks.store.load_generator import RATE_LIMITER
from benchmarks.store.server import Served, measure, redis
from impl.store.cli.local_cluster import HOST, LocalCluster

CLIENTS = (16, 128, 512)
WARM_UP_S = 0.5


def row(title: str, port: int, seconds: float) -> str:
    """Run each load at one port, once a first script has succeeded there."""
    wait_for(lambda: isinstance(ask(port, "EVAL", RATE_LIMITER, 1, "first"), int), title)
    served = Served(f"{HOST}:{port}", "resp", pids=())
    cells = (str(measure(served, "script", clients, seconds)) for clients in CLIENTS)
    return f"| rate limiter: {title} | {' | '.join(cells)} |"


def lock_row(title: str, port: int, seconds: float) -> str:
    cells = (asyncio.run(take_locks(port, clients, seconds)) for clients in CLIENTS)
    return f"| redis-py's `Lock`: {title} | {' | '.join(cells)} |"


async def take_locks(port: int, clients: int, seconds: float) -> str:
    """Let each client take and release a lock of its own, in a closed loop; return the cell."""
    latencies: list[float] = []

    async def take(lock: Lock, until: float) -> None:
        while True:  # at least once, also if a busy machine starts this task late
            began = time.monotonic()
            async with lock:
                pass
            latencies.append(time.monotonic() - began)
            if time.monotonic() >= until:
                return

    async with Redis(host=HOST, port=port, max_connections=clients) as client:
        locks = [client.lock(f"lock:{number}", timeout=60) for number in range(clients)]
        for duration_s in WARM_UP_S, seconds:
            latencies.clear()
            began = time.monotonic()
            await asyncio.gather(*(take(lock, began + duration_s) for lock in locks))
            rate = len(latencies) / (time.monotonic() - began)
    percentiles = statistics.quantiles(latencies, n=100)
    return f"{rate:,.0f} ({1000 * percentiles[49]:.1f} / {1000 * percentiles[98]:.0f})"


def table(folder: Path, seconds: float) -> Iterator[str]:
    """Yield each line of the table as soon as it is measured."""
    yield f"{machine()}\n"
    yield f"| per second | {' | '.join(f'{clients} clients' for clients in CLIENTS)} |"
    yield "|---" * (1 + len(CLIENTS)) + "|"
    with running(LocalCluster.open(folder / "ours", size=3, port=17000)) as nodes:
        leader = leader_of(nodes)
        follower = next(member for member in nodes.ports if member != leader)
        yield row("this server, at the leader", nodes.ports[leader].clients, seconds)
        yield row("this server, at a follower", nodes.ports[follower].clients, seconds)
        yield lock_row("this server, at the leader", nodes.ports[leader].clients, seconds)
    try:
        with redis(folder) as served:
            port = int(served.leader.rpartition(":")[2])
            yield row(f"{served.title}, `appendfsync always`", port, seconds)
            yield lock_row("that Redis", port, seconds)
    except NotInstalled as missing:
        yield f"| Redis | {missing} | | |"


def main() -> None:
    """Print the table, and save it with ``--write``."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.store.script_rate", description=__doc__
    )
    parser.add_argument("--write", action="store_true", help="write the table to BENCHMARKS.md")
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of each load")
    options = parser.parse_args()
    lines = []
    with tempfile.TemporaryDirectory(dir=ROOT) as folder:
        for line in table(Path(folder), options.seconds):
            print(line, flush=True)
            lines.append(line)
    if options.write:
        replace_between("<!-- begin: scripts -->", "<!-- end: scripts -->", "\n".join(lines))


if __name__ == "__main__":
    main()
