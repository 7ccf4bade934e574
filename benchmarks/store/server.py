"""``python -m benchmarks.store.server``: compare the server with etcd and PySyncObj.

Three nodes and the load share this machine. Every server gets the same closed loop of clients
(``benchmarks.store.load_generator``), sent to its leader; ours also gets redis-benchmark.
``--write`` puts the tables into BENCHMARKS.md. A server that is not installed gets a row
that says so.
"""

from __future__ import annotations

import argparse
import csv
import importlib.util
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.common import ROOT, NotInstalled, machine, replace_between
from benchmarks.store import bulk_load, pauses, write_outage
from benchmarks.store.cluster import ask, leader_of, processes, running, wait_for
from impl.store.cli.local_cluster import HOST, LocalCluster, choose_ports

SCENARIOS = {"failover": write_outage.table, "stalls": pauses.table, "bulk load": bulk_load.table}
"""The further tables of this server, by the names of their markers in BENCHMARKS.md."""
CONNECTIONS = (1, 16, 64, 256)


@dataclass(frozen=True, slots=True)
class Served:
    """A running cluster: its leader's address, its protocol and its processes."""

    leader: str
    protocol: str
    pids: Sequence[int]


@contextmanager
def ours(folder: Path) -> Iterator[Served]:
    """Run three nodes of this server with the default settings."""
    with running(LocalCluster.open(folder, size=3, port=17000)) as nodes:
        address = f"{HOST}:{nodes.ports[leader_of(nodes)].clients}"
        yield Served(address, "resp", [process.pid for process in nodes.processes.values()])


@contextmanager
def etcd(folder: Path) -> Iterator[Served]:
    """Run three nodes of etcd with its defaults."""
    program = shutil.which("etcd")
    if program is None:
        raise NotInstalled("not installed: `apt-get install etcd-server`")
    ports = choose_ports(3, 27000)
    cluster = ",".join(f"n{i}=http://127.0.0.1:{p.peers}" for i, p in enumerate(ports))
    commands = []
    for i, p in enumerate(ports):
        client, peer = f"http://127.0.0.1:{p.clients}", f"http://127.0.0.1:{p.peers}"
        flags = {
            "name": f"n{i}",
            "data-dir": str(folder / f"n{i}"),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": cluster,
            "log-level": "error",
        }
        commands.append([program, *(f"--{name}={value}" for name, value in flags.items())])
    with processes(commands, folder) as pids:

        def leader() -> str | None:
            for p in ports:
                url = f"http://127.0.0.1:{p.clients}/v3/maintenance/status"
                with urllib.request.urlopen(urllib.request.Request(url, b"{}"), timeout=2) as reply:
                    status = json.load(reply)
                if status["leader"] == status["header"]["member_id"]:
                    return f"127.0.0.1:{p.clients}"
            return None

        yield Served(wait_for(leader, "a leader of etcd"), "grpc", pids)


@contextmanager
def pysyncobj(folder: Path, *, has_journal: bool) -> Iterator[Served]:
    """Run three nodes of a dictionary on PySyncObj, in its fastest mode."""
    if importlib.util.find_spec("pysyncobj") is None:
        raise NotInstalled("not installed: `pip install -e '.[bench]'`")
    ports = choose_ports(3, 37000)
    own = [f"127.0.0.1:{p.peers}" for p in ports]
    commands = []
    for i, p in enumerate(ports):
        command = [
            sys.executable,
            "-m",
            "benchmarks.store.pysyncobj_server",
            str(p.clients),
            own[i],
        ]
        command += [address for address in own if address != own[i]]
        commands.append([*command, *(["--journal", str(folder / f"{i}")] if has_journal else [])])
    with processes(commands, folder) as pids:

        def leader() -> str | None:
            found = {ask(p.clients, "LEADER") for p in ports}
            for p, address in zip(ports, own, strict=True):
                if found == {address.encode()}:
                    return f"127.0.0.1:{p.clients}"
            return None

        yield Served(wait_for(leader, "a leader of PySyncObj"), "resp", pids)


# --- Measuring ----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Cell:
    """The result of one load on one server."""

    per_second: float
    p50_ms: float
    p99_ms: float
    servers_us: float
    """The CPU time of all three nodes per operation."""
    load_us: float
    errors: int

    def __str__(self) -> str:
        """Format the cell for the table."""
        latency = f"{self.p50_ms:.1f} / {self.p99_ms:.0f}"
        return f"{self.per_second:,.0f} ({latency})" + (" with errors" if self.errors else "")


def cpu_s(pids: Sequence[int]) -> float:
    """Return the CPU time that the processes have used."""
    ticks = 0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def measure(served: Served, operation: str, connections: int, seconds: float) -> Cell:
    """Run one load."""
    command = [sys.executable, "-m", "benchmarks.store.load_generator", served.leader]
    command += ["--protocol", served.protocol, "--operation", operation]
    command += ["--connections", str(connections), "--seconds", str(seconds)]
    before = cpu_s(served.pids)
    run = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    found = json.loads(run.stdout)
    # The CPU times include the warm-up, so scale the operations to match.
    operations = max(1, found["operations"]) * (seconds + 0.5) / seconds
    return Cell(
        per_second=found["per_second"],
        p50_ms=found["p50_ms"],
        p99_ms=found["p99_ms"],
        servers_us=1e6 * (cpu_s(served.pids) - before) / operations,
        load_us=1e6 * found["cpu_s"] / operations,
        errors=found["errors"],
    )


def row(name: str, served: Served, operation: str, seconds: float) -> tuple[str, list[Cell]]:
    """Run all loads of one operation; return the table row and its cells."""
    cells = [measure(served, operation, connections, seconds) for connections in CONNECTIONS]
    cpu = f"{cells[2].servers_us:.0f} + {cells[2].load_us:.0f}"
    return f"| {name} | {' | '.join(map(str, cells))} | {cpu} |", cells


def redis_benchmark(served: Served, cells: dict[str, list[Cell]], seconds: float) -> list[str]:
    """Run redis-benchmark with and without pipelining, for about ``seconds`` each."""
    program = shutil.which("redis-benchmark")
    if program is None:
        return ["| redis-benchmark | not installed: `apt-get install redis-tools` | | | |"]
    port = served.leader.rpartition(":")[2]
    lines = []
    for operation in ("set", "get"):
        for pipeline in (1, 16):
            texts = []
            for connections, cell in zip(CONNECTIONS, cells[operation], strict=True):
                count = max(1000, int(seconds * cell.per_second) * (1 if pipeline == 1 else 4))
                command = [program, "-p", port, "-t", operation, "-d", "128", "-r", "10000"]
                command += ["-c", str(connections), "-P", str(pipeline), "-n", str(count), "--csv"]
                run = subprocess.run(command, capture_output=True, text=True, check=True)
                found = list(csv.DictReader(run.stdout.splitlines()))[-1]
                p50, p99 = float(found["p50_latency_ms"]), float(found["p99_latency_ms"])
                texts.append(f"{float(found['rps']):,.0f} ({p50:.1f} / {p99:.0f})")
            name = operation.upper() + (f" `-P {pipeline}`" if pipeline > 1 else "")
            lines.append(f"| {name} | {' | '.join(texts)} |")
    return lines


def sync_us(folder: Path) -> float:
    """Return the median time to make 4 KiB durable on this disk, in microseconds."""
    times = []
    with (folder / "probe").open("wb") as file:
        file.write(bytes(1 << 20))
        os.fsync(file.fileno())
        for number in range(200):
            os.pwrite(file.fileno(), bytes(4096), 4096 * number)
            started = time.perf_counter()
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - started)
    return 1e6 * statistics.median(times)


def heading(first: str, last: Sequence[str] = ()) -> list[str]:
    """Return a table's header."""
    columns = [first, *(f"{c} connection{'s' * (c > 1)}" for c in CONNECTIONS), *last]
    return [f"| {' | '.join(columns)} |", "|" + "---|" * len(columns)]


def main() -> None:
    """Print the tables, and save them with ``--write``."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.store.server", description=__doc__)
    parser.add_argument("--write", action="store_true", help="write the tables to BENCHMARKS.md")
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each load")
    parser.add_argument("--only", choices=["ours", "etcd", "pysyncobj"], help="one server")
    options = parser.parse_args()
    lines: list[str] = []

    def emit(*new: str) -> None:
        lines.extend(new)
        print("\n".join(new), flush=True)

    systems: list[tuple[str, str, Callable[[Path], AbstractContextManager[Served]]]] = [
        ("ours", "this server", ours),
        ("etcd", "etcd, gRPC", etcd),
        ("pysyncobj", "PySyncObj, no journal", lambda f: pysyncobj(f, has_journal=False)),
        ("pysyncobj", "PySyncObj with its journal", lambda f: pysyncobj(f, has_journal=True)),
    ]
    found: dict[tuple[str, str], list[Cell]] = {}
    redis: list[str] = []
    with tempfile.TemporaryDirectory(dir=ROOT) as name:
        folder = Path(name)
        emit(f"{machine()}; an fsync of 4 KiB takes {sync_us(folder):,.0f} µs\n")
        emit(*heading("128 bytes", ["µs of CPU, nodes + load (64)"]))
        for key, title, start in systems:
            if options.only not in (None, key):
                continue
            place = folder / title.replace(" ", "-").replace(",", "")
            place.mkdir()
            try:
                with ExitStack() as stack:
                    served = stack.enter_context(start(place))
                    for operation in ("set", "get"):
                        line, cells = row(
                            f"{title}: {operation.upper()}", served, operation, options.seconds
                        )
                        found[title, operation] = cells
                        emit(line)
                    if key == "ours":
                        mine = {operation: found[title, operation] for operation in ("set", "get")}
                        redis = redis_benchmark(served, mine, options.seconds)
            except NotInstalled as missing:
                emit(f"| {title} | {missing} | | | | |")
        for operation in ("set", "get"):
            own = found.get(("this server", operation), [])
            others = found.get(("etcd, gRPC", operation), [])
            times = [
                f"{a.per_second / b.per_second:.1f}" for a, b in zip(own, others, strict=False)
            ]
            if times:
                emit(f"| **{operation.upper()}/s relative to etcd** | {' | '.join(times)} | |")
    tables = {"throughput": lines}
    if redis:
        tables["redis-benchmark"] = [*heading("redis-benchmark, this server"), *redis]
        print("", *tables["redis-benchmark"], sep="\n", flush=True)
    if options.only in (None, "ours"):
        for title, table in SCENARIOS.items():
            with tempfile.TemporaryDirectory(dir=ROOT) as name:
                tables[title] = [*table(Path(name))]
            print("", *tables[title], sep="\n", flush=True)
    if options.write:
        for title, rows in tables.items():
            replace_between(f"<!-- begin: {title} -->", f"<!-- end: {title} -->", "\n".join(rows))


if __name__ == "__main__":
    main()
