"""``python -m benchmarks.store.pauses``: measure event loop stalls and restart time.

Three nodes with a store of 100 MB, under load: the longest stall of a node's event loop
while snapshots are taken, and while one is installed on a node that was down. Then how
long a node with 10^6 entries takes to start, and what a step costs as the log grows.

Twice a second, each node reports the worst lateness of a callback that is due every millisecond
(``--node``). Lateness counts whatever keeps the loop waiting, other processes on the same cores
included; the second number is the CPU time that the loop's own thread used between two calls.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path

import msgspec
import uvloop

from benchmarks.common import ROOT
from benchmarks.store.cluster import (
    Connection,
    ask,
    crash,
    leader_of,
    processes,
    restart,
    running,
    wait_for,
)
from impl.consensus.membership.address_book import WithAddresses
from impl.consensus.node.requests.writes import command_of
from impl.consensus.storage.storage import SqliteStorage, open_storage
from impl.store.cli.host_commands import prepare_process
from impl.store.cli.local_cluster import HOST, LocalCluster, choose_http_port, choose_ports
from impl.store.config.settings import StoreSettings
from impl.store.config.sources import configure
from impl.store.data.store import KeyValueStore
from impl.store.server.server import serve
from spec._util.persistent_sequence import Entries
from spec.events import (
    ClientRequest,
    DurableUpTo,
    PersistEntries,
    PersistSnapshot,
    PersistTermAndVote,
    Receive,
)
from spec.messages import AppendEntriesSuccess
from spec.raft import SERVER, recover, step
from spec.state import (
    NO_ROUND,
    Configuration,
    Entry,
    Index,
    IndexOf,
    Leader,
    Log,
    ServerId,
    Snapshot,
    Term,
)

KEYS = 700_000
VALUE = b"x" * 128
ENTRIES = 1_000_000
TRAILING = 50_000
ALONE = ServerId(1)
ONE = Configuration(old=frozenset({ALONE}))


# --- One node that reports its delays -----------------------------------------------------------


async def log_loop_delays(file: Path) -> None:
    """Every half second, log the time, and the loop's longest delay and longest CPU use (ms)."""
    with file.open("a", encoding="ascii") as output:
        while True:
            late = worked = 0.0
            end = time.monotonic() + 0.5
            while (before := time.monotonic()) < end:
                busy = time.thread_time()
                await asyncio.sleep(0.001)
                late = max(late, time.monotonic() - before - 0.001)
                worked = max(worked, time.thread_time() - busy)
            print(f"{time.time():.3f} {1000 * late:.2f} {1000 * worked:.2f}", file=output)
            output.flush()


def run_node(flags: dict[str, str], file: Path) -> None:
    """Run a node as ``python -m impl serve`` does, and monitor its event loop."""

    def settings() -> StoreSettings:
        return configure(flags, {}, None).settings

    async def both() -> str | None:
        logging_task = asyncio.create_task(log_loop_delays(file))
        failure = await serve(settings(), settings)
        logging_task.cancel()
        return failure

    prepare_process()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        sys.exit(runner.run(both()))


# --- The cluster and its load -------------------------------------------------------------------


class MonitoredCluster(LocalCluster):
    """A cluster whose nodes are processes of ``run_node``, and take snapshots often."""

    def start_node(self, i: int) -> None:
        self.http[i] = choose_http_port(self.ports[i])
        flags = {
            "member": str(i),
            "members": ",".join(f"{j}={HOST}:{ports.peers}" for j, ports in self.ports.items()),
            "cluster": self.cluster_id,
            "data_dir": str(self.directory / f"n{i}"),
            "listen_clients": f"{HOST}:{self.ports[i].clients}",
            "listen_http": f"{HOST}:{self.http[i]}",
            "snapshot_entries": "300",
        }
        command = [sys.executable, "-m", "benchmarks.store.pauses", "--node", json.dumps(flags)]
        command += ["--delays", str(self.directory / f"n{i}.txt")]
        with (self.directory / f"n{i}.log").open("ab") as log:
            self.processes[i] = subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log)


def index_of(nodes: LocalCluster, member: int, name: str) -> int:
    """Return one of the indices in a node's ``RAFT STATUS``."""
    text = ask(nodes.ports[member].clients, "RAFT", "STATUS")
    assert isinstance(text, bytes)
    return int(json.loads(text)[name])


def longest(nodes: LocalCluster, members: Sequence[int], since: float) -> tuple[float, float]:
    """Return the longest delay and the longest CPU use of these nodes' loops (ms)."""
    late = worked = 0.0
    for i in members:
        for line in (nodes.directory / f"n{i}.txt").read_text(encoding="ascii").splitlines():
            at, *found = map(float, line.split())
            if at > since + 0.5:
                late, worked = max(late, found[0]), max(worked, found[1])
    return late, worked


def fill(connection: Connection) -> None:
    """Write about 100 MB."""
    for first in range(0, KEYS, 10_000):
        batches = []
        for start in range(first, first + 10_000, 200):
            words = [b"MSET"]
            for number in range(start, start + 200):
                words += [b"key:%012d" % number, VALUE]
            batches.append(words)
        assert set(connection.pipeline(batches)) == {b"OK"}


def load(port: int, logs: Path) -> AbstractContextManager[object]:
    """Write on 64 connections in the background."""
    command = [sys.executable, "-m", "benchmarks.store.load_generator", f"{HOST}:{port}"]
    command += ["--protocol", "resp", "--operation", "set", "--connections", "64"]
    return processes([[*command, "--seconds", "300"]], logs)


def pauses(folder: Path) -> Iterator[str]:
    """Measure the longest pauses, and yield them as table rows."""

    def wait_beyond(index: int, member: int, name: str) -> None:
        wait_for(lambda: index_of(nodes, member, name) > index, f"the {name} of n{member}")

    def is_applied_everywhere() -> bool:
        return len({index_of(nodes, i, "applied_index") for i in nodes.ports}) == 1

    with running(MonitoredCluster.open(folder, size=3, port=18100)) as nodes:
        leader, everyone = leader_of(nodes), list(nodes.ports)
        away, port = next(i for i in everyone if i != leader), nodes.ports[leader].clients
        fill(Connection(port))
        wait_for(is_applied_everywhere, "all nodes to apply the keys")
        with load(port, folder):
            time.sleep(1.5)
            began = time.time()
            for _ in range(2):
                wait_beyond(index_of(nodes, leader, "snapshot_index"), leader, "snapshot_index")
            yield row("while snapshots of 100 MB are taken", *longest(nodes, everyone, began))

            end = index_of(nodes, leader, "last_index")
            crash(nodes, away)
            wait_beyond(end, leader, "snapshot_index")
            restart(nodes, away)
            began = time.time()
            wait_beyond(end, away, "snapshot_index")
            wait_beyond(end, away, "applied_index")
            time.sleep(1.0)
            yield row("while a snapshot is sent", *longest(nodes, [leader], began))
            yield row("while a snapshot is received and installed", *longest(nodes, [away], began))


def row(what: str, late: float, worked: float) -> str:
    """Format one table row."""
    return f"| event loop stall {what} | {late:.0f} ms | {worked:.0f} ms |"


# --- Starting with a long log -------------------------------------------------------------------


def write_log(folder: Path, *, has_snapshot: bool) -> None:
    """Create the data directory of a single node with 10^6 entries of one command each.

    If there is a snapshot, the last 50,000 entries follow it: half the default snapshot threshold.
    """
    storage = open_storage(folder, cluster_id="pauses", server_id=ALONE, configuration=ONE)
    storage.load()
    storage.write([PersistTermAndVote(current_term=Term(1), voted_for=ALONE)])
    machine = WithAddresses(KeyValueStore())
    for first in range(1, ENTRIES + 1, 200):
        if has_snapshot and first == ENTRIES - TRAILING + 1:
            save(storage, machine, Index(first - 1))
        commands = [
            msgspec.msgpack.encode(("set", b"key:%012d" % (number % KEYS), VALUE))
            for number in range(first, first + 200)
        ]
        entries = tuple(Entry(term=Term(1), payload=command_of(1, [c])) for c in commands)
        storage.write([PersistEntries(first_index=Index(first), entries=entries)])
        if has_snapshot and first <= ENTRIES - TRAILING:
            machine.apply(1, commands)
    for _ in range(1000):  # each write deletes some of the compacted entries
        storage.write([PersistTermAndVote(current_term=Term(1), voted_for=ALONE)])
    storage.close()


def save(storage: SqliteStorage, machine: WithAddresses, index: Index) -> None:
    """Save a snapshot of the state up to ``index``."""
    writer = storage.begin_snapshot()
    for chunk in machine.snapshot():
        writer.write(chunk)
    snapshot = Snapshot(
        last_included_index=index,
        last_included_term=Term(1),
        configuration=ONE,
        data=writer.finish(),
    )
    storage.write([PersistSnapshot(snapshot=snapshot)])


def start_s(folder: Path) -> float:
    """Return the seconds from starting a node until it answers a read of the last key."""
    ports = choose_ports(1, 18400)[0]
    command = [sys.executable, "-m", "impl", "serve", "--member", "1", "--cluster", "pauses"]
    command += ["--members", f"1=127.0.0.1:{ports.peers}", "--data-dir", str(folder)]
    command += ["--listen-clients", f"127.0.0.1:{ports.clients}"]
    began = time.monotonic()
    with processes([command], folder.parent):
        last = b"key:%012d" % (ENTRIES % KEYS)
        wait_for(lambda: ask(ports.clients, "GET", last) == VALUE, "the node to serve reads")
        return time.monotonic() - began


def starts(folder: Path) -> list[str]:
    """Measure startup times, and return them as table rows."""
    rows = []
    for name, has_snapshot in (("950,000 of them in a snapshot", True), ("no snapshot", False)):
        place = folder / f"start-{has_snapshot}"
        write_log(place, has_snapshot=has_snapshot)
        rows.append(f"| startup with 10^6 entries, {name} | {start_s(place):.1f} s | |")
    return rows


# --- A step -------------------------------------------------------------------------------------


def step_us(length: int) -> float:
    """Return a leader's microseconds to append and commit one command, given a log ``length``."""
    three = Configuration(old=frozenset(map(ServerId, (1, 2, 3))))
    entry = Entry(term=Term(1), payload=command_of(1, [b"x" * 150]))
    server = recover(
        server_id=ALONE,
        configuration=three,
        current_term=Term(1),
        voted_for=ALONE,
        log=Log(entries=Entries([entry] * length)),
    )
    end = Index(length)
    others = {ServerId(2): end, ServerId(3): end}
    leader = Leader(
        next_index=IndexOf.of({i: Index(end + 1) for i in others}), match_index=IndexOf.of(others)
    )
    server = replace(server, role=leader, commit_index=end)
    request = ClientRequest(commands=(command_of(1, [b"x" * 150]),))
    times = []
    for index in range(length + 1, length + 2001):
        success = AppendEntriesSuccess(term=Term(1), match_index=Index(index), round=NO_ROUND)
        began = time.perf_counter()
        server, _ = step(SERVER, server, request)
        server, _ = step(SERVER, server, DurableUpTo(term=Term(1), index=Index(index)))
        server, _ = step(SERVER, server, Receive(source=ServerId(2), message=success))
        times.append(time.perf_counter() - began)
        assert server.commit_index == index
    return 1e6 * statistics.median(times)


def steps() -> list[str]:
    """Measure the cost of steps, and return it as a table row."""
    short, long = step_us(1000), step_us(1_000_000)
    return [
        f"| append, persist and commit an entry (3 steps) | {short:.0f} µs after 10^3 entries "
        f"| {long:.0f} µs after 10^6 |"
    ]


def table(folder: Path) -> list[str]:
    """Run all measurements, and return the lines of the table."""
    place = folder / "pauses"
    place.mkdir()
    heading = ["| | longest wall time | longest CPU time |", "|---|---|---|"]
    return [*heading, *pauses(place), *starts(place), *steps()]


def main() -> None:
    """Print the table, or run one node."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.store.pauses", description=__doc__)
    parser.add_argument("--node", help="settings of a node to run, as JSON")
    parser.add_argument("--delays", type=Path, help="file for the node's loop lateness")
    options = parser.parse_args()
    if options.node is not None:
        run_node(json.loads(options.node), options.delays)
    with tempfile.TemporaryDirectory(dir=ROOT) as folder:
        print("\n".join(table(Path(folder))))


if __name__ == "__main__":
    main()
