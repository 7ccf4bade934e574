"""``python -m benchmarks.store.bulk_load``: load a million values of 1 kB into three nodes.

The values go to the leader in pipelines of 500. Then one node is killed and restarted, a new
member is added while a client keeps writing, and all keys are deleted. The bytes that a node writes
to disk are as reported by the operating system.
"""

import argparse
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.common import ROOT
from benchmarks.store.cluster import Connection, ask, crash, leader_of, processes, running, wait_for
from impl.store.cli.local_cluster import HOST, LocalCluster

VALUES = 1_000_000
PIPELINE = 500
VALUE = b"x" * 1000
KEY = b"key:%012d"
PATIENCE_S = 300.0
RESTS_S = 60.0
"""The delay between removing all keys and measuring memory."""


def megabytes(pid: int, name: str) -> float:
    """Return a memory field of ``/proc/PID/status``, in megabytes."""
    lines = Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(name)) / 1000


def written(pid: int) -> float:
    """Return the megabytes that a process has written to disk."""
    fields = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(fields["write_bytes"]) / 1e6


def on_disk(folder: Path) -> float:
    """Return the disk usage of a directory, in megabytes."""
    return int(subprocess.check_output(["du", "-sk", folder]).split()[0]) / 1000


def load(connection: Connection, first: int, count: int) -> int:
    """Write ``count`` values, and return the number of error replies."""
    errors = 0
    for start in range(first, first + count, PIPELINE):
        keys = range(start, min(start + PIPELINE, first + count))
        replies = connection.pipeline([(b"SET", KEY % number, VALUE) for number in keys])
        errors += sum(reply != b"OK" for reply in replies)
    return errors


@contextmanager
def writing(port: int) -> Iterator[list[float]]:
    """Write 5 MB a second in the background; yield a list of each pipeline's duration."""
    ended, took = threading.Event(), list[float]()

    def write_repeatedly() -> None:
        connection = Connection(port)
        while not ended.wait(0.1):
            began = time.monotonic()
            assert not load(connection, 0, PIPELINE), "a write was rejected"
            took.append(time.monotonic() - began)

    thread = threading.Thread(target=write_repeatedly)
    thread.start()
    try:
        yield took
    finally:
        ended.set()
        thread.join()


def measure(nodes: LocalCluster, values: int) -> Iterator[str]:
    """Yield each table row as soon as it is measured."""
    ports = {i: ports.clients for i, ports in nodes.ports.items()}
    pids = {i: process.pid for i, process in nodes.processes.items()}
    port = ports[leader_of(nodes)]
    connection = Connection(port)
    tenth, seconds, errors = values // 10, [], 0
    for first in range(0, values, tenth):
        began = time.monotonic()
        errors += load(connection, first, tenth)
        seconds.append(time.monotonic() - began)
        print(f"{seconds[-1]:.1f} s", file=sys.stderr)
    sent = values * (len(VALUE) + len(KEY % 0)) / 1e6
    wrote = max(map(written, pids.values())) / sent
    yield f"| load time | {sum(seconds):.0f} s, {errors} errors |"
    yield f"| time of the last tenth / of the second tenth | {seconds[-1] / seconds[1]:.2f} |"
    yield f"| write amplification of a node | {wrote:.1f} times |"
    yield f"| node peak memory | {max(megabytes(i, 'VmHWM') for i in pids.values()):,.0f} MB |"
    yield f"| node disk usage | {max(on_disk(nodes.directory / f'n{i}') for i in pids):,.0f} MB |"

    away = next(i for i in ports if ports[i] != port)
    crash(nodes, away)
    began = time.monotonic()
    nodes.restart_node(away)
    last = KEY % (values - 1)
    wait_for(lambda: ask(ports[away], "GET", last) == VALUE, "the restarted node", PATIENCE_S)
    yield f"| restart of a killed node, until it serves reads | {time.monotonic() - began:.1f} s |"

    new, free = 4, 30104
    flags = ["--member", f"{new}", "--join", "true", "--cluster", nodes.cluster_id]
    flags += ["--members", f"1={HOST}:{nodes.ports[1].peers},{new}={HOST}:{free + 1000}"]
    flags += ["--data-dir", str(nodes.directory / "n4"), "--listen-clients", f"{HOST}:{free}"]
    command = [sys.executable, "-m", "impl"]
    with writing(port) as waits, processes([[*command, "serve", *flags]], nodes.directory):
        wait_for(lambda: ask(free, "PING"), "the new node to listen")
        began = time.monotonic()
        add = [*command, "member", "add", f"{new}={HOST}:{free + 1000}"]
        add += ["--endpoints", f"{HOST}:{port}", "--timeout", f"{PATIENCE_S}"]
        subprocess.run(add, cwd=ROOT, stdout=subprocess.DEVNULL, check=True)
        wait_for(lambda: ask(free, "GET", last) == VALUE, "the new member", PATIENCE_S)
        took_s = time.monotonic() - began
    yield f"| adding a member, until it serves reads | {took_s:.1f} s |"
    yield f"| longest latency of a write pipeline meanwhile | {max(waits):.1f} s |"
    assert ask(port, "FLUSHALL") == b"OK"
    time.sleep(RESTS_S)
    pids = {i: process.pid for i, process in nodes.processes.items()}
    left = max(megabytes(pid, "VmRSS") for pid in pids.values())
    yield f"| memory of a node {RESTS_S:.0f} s after `FLUSHALL` | {left:,.0f} MB |"


def table(folder: Path, values: int = VALUES) -> list[str]:
    """Run the benchmark, and return the lines of its table."""
    lines = [f"| {values:,} values of 1 kB in three nodes | |", "|---|---|"]
    with running(LocalCluster.open(folder, size=3, port=30100)) as nodes:
        for line in measure(nodes, values):
            print(line, file=sys.stderr)
            lines.append(line)
    return lines


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.store.bulk_load", description=__doc__
    )
    parser.add_argument("--values", type=int, default=VALUES, help="number of values")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=ROOT) as folder:
        print("\n".join(table(Path(folder), options.values)))


if __name__ == "__main__":
    main()
