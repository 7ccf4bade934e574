"""``python -m benchmarks.store.write_outage``: the pause that clients see when a leader fails.

Clients write in a loop, and the leader of three real processes gets a signal. SIGSTOP stands in for
a machine that dies, since it closes no connection. A trial's result is the longest time between
two writes that succeed. etcd runs with the same election timeouts.
"""

import argparse
import os
import random
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import pairwise
from pathlib import Path
from signal import SIGKILL, SIGSTOP, SIGTERM, Signals

import redis

from benchmarks.common import ROOT, NotInstalled, machine, replace_between
from benchmarks.store import etcd_cluster
from benchmarks.store.cluster import PATIENCE_S, crash, leader_of, processes, restart, running
from checked_raft import BlockingClient, Client, ClientError
from impl.store.cli.local_cluster import HOST, LocalCluster, choose_ports

SIGNALS = SIGKILL, SIGSTOP, SIGTERM
PAUSE_S = 0.01
"""The pause between two writes of a client, which is part of each gap."""
SETTLE_S = 1.0
ETCD_TIMERS = "--election-timeout=150", "--heartbeat-interval=15", "--pre-vote=true"

Write = Callable[[], object]
Results = Iterator[tuple[Signals, dict[str, float]]]


def longest_gap_s(write: Write, signal_at: float) -> float:
    """Write until a while after the signal, and return the longest gap that ends after it."""
    done = [time.monotonic()]
    while done[-1] < signal_at + SETTLE_S / 2:
        if time.monotonic() > done[-1] + PATIENCE_S:
            raise TimeoutError("no write succeeds")
        with suppress(OSError, redis.RedisError, ClientError):
            write()
            done.append(time.monotonic())
        time.sleep(PAUSE_S)
    return max(later - earlier for earlier, later in pairwise(done) if later > signal_at)


def trial(clients: Mapping[str, Write], leader_pid: int, signal: Signals) -> dict[str, float]:
    """Return the gap of each client."""
    delay_s = SETTLE_S + random.random() / 10
    measure = partial(longest_gap_s, signal_at=time.monotonic() + delay_s)
    with ThreadPoolExecutor(len(clients)) as pool:
        gaps = pool.map(measure, clients.values())
        time.sleep(delay_s)
        os.kill(leader_pid, signal)
        return dict(zip(clients, gaps, strict=True))


def ours(folder: Path, trials: int) -> Results:
    """Measure this server with its defaults."""
    with running(LocalCluster.open(folder, size=3, port=24001)) as nodes:
        places = [f"{HOST}:{ports.clients}" for ports in nodes.ports.values()]
        for signal in SIGNALS * trials:
            leader = leader_of(nodes)
            follower = nodes.ports[leader % 3 + 1].clients
            with redis.Redis(HOST, follower) as plain, closing(BlockingClient(places)) as own:
                clients: dict[str, Write] = {
                    "this server, redis-py at a follower": partial(plain.incr, "a"),
                    "this server, its Python client": partial(own.call, Client.increment, "b"),
                }
                try:
                    yield signal, trial(clients, nodes.processes[leader].pid, signal)
                finally:
                    crash(nodes, leader)
            restart(nodes, leader)


def etcd(folder: Path, trials: int) -> Results:
    """Measure etcd at a follower, with a patient client and with one that gives up and retries."""
    ports = choose_ports(3, 27000)
    commands, title = etcd_cluster.commands(folder, ports, *ETCD_TIMERS), etcd_cluster.title()
    with ExitStack() as stack:
        owners = [stack.enter_context(ExitStack()) for _ in commands]

        def start(i: int) -> int:
            owners[i].close()
            return owners[i].enter_context(processes([commands[i]], folder))[0]

        pids = [start(i) for i in range(3)]
        for signal in SIGNALS * trials:
            leader = etcd_cluster.leader_among(ports)
            put = partial(etcd_cluster.post, ports[leader - 1].clients, "kv/put", {"key": "YQ=="})
            clients = {
                f"{title}, a client that waits": partial(put, PATIENCE_S),
                f"{title}, a client that retries after 60 ms": partial(put, 0.06),
            }
            yield signal, trial(clients, pids[leader], signal)
            pids[leader] = start(leader)


def rows(results: Results) -> Iterator[str]:
    """Yield a row for each client, with the median and the maximum in milliseconds."""
    gaps: defaultdict[str, dict[Signals, list[float]]] = defaultdict(lambda: defaultdict(list))
    for signal, by_client in results:
        for client, gap_s in by_client.items():
            gaps[client][signal].append(1000 * gap_s)
    for client, by_signal in gaps.items():
        cells = [f"{statistics.median(ms):,.0f} / {max(ms):,.0f}" for ms in by_signal.values()]
        yield f"| {client} | {' | '.join(cells)} |"


def main() -> None:
    """Print the table, and save it with ``--write``."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=7)
    parser.add_argument("--write", action="store_true", help="write the table to BENCHMARKS.md")
    options = parser.parse_args()
    names = " | ".join(f"`{signal.name}`" for signal in SIGNALS)
    lines = [f"{machine()}\n", f"| {options.trials} trials | {names} |", "|---|--:|--:|--:|"]
    for system in ours, etcd:
        with tempfile.TemporaryDirectory(dir=ROOT) as folder:
            try:
                lines += rows(system(Path(folder), options.trials))
            except NotInstalled as missing:
                lines.append(f"| {system.__name__} | {missing} | | |")
    print("\n".join(lines))
    if options.write:
        replace_between("<!-- begin: failover -->", "<!-- end: failover -->", "\n".join(lines))


if __name__ == "__main__":
    main()
