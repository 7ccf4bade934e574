"""Measure the peak memory of three nodes under a heavy load within their limits. Linux only.

The arguments are flags of ``serve``: ``python -m benchmarks.store.memory --memory-budget 1G``.
"""

import argparse
import resource
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count, islice
from pathlib import Path
from tempfile import TemporaryDirectory

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from impl.consensus.config.values import parse_size
from impl.store.cli.local_cluster import is_free, wait_until_listening

HOST = "127.0.0.1"
NODES, READERS, WRITERS = 3, 40, 16
USUAL_BYTES = 100_000
PATIENT = "--request-timeout=30s", "--election-timeout-min=3s", "--election-timeout-max=5s"
SCRIPT = "for n = 1, 1000 do redis.call('SETRANGE', n, ARGV[1] - 1, 'x') end"


def peak_mb(pid: int | str) -> int:
    """Return the sum of the peak resident sizes of a process and its children.

    Mapped files are left out: under a container's limit, the kernel reclaims their pages.
    """
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    kb = {line.split(":")[0]: int(line.split()[1]) for line in lines if line.endswith(" kB")}
    own = (kb["VmHWM"] - kb["RssFile"]) >> 10
    return own + sum(map(peak_mb, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def connect(port: int) -> redis.Redis:
    """Return a client that does not retry."""
    return redis.Redis(HOST, port, socket_timeout=60, retry=Retry(NoBackoff(), 0))


def load(port: int, largest: int) -> Iterator[str]:
    """Add one kind of load after the other, and yield the description of each."""
    client = connect(port)

    def overwrite(key: int) -> None:
        # Beyond its limit the node sends a client an error, and then closes the connection. A pool
        # would use that connection again, so each write has its own.
        with connect(port) as writer, suppress(redis.RedisError):
            writer.set(str(key), bytes(USUAL_BYTES if key else largest))

    yield "idle"
    with ExitStack() as stack, ThreadPoolExecutor(WRITERS) as pool:
        idle = client.info("clients")["maxclients"] - READERS - 2 * WRITERS
        for _ in range(idle):
            stack.enter_context(socket.create_connection((HOST, port))).sendall(b"PING\r\n")
        client.ping()
        yield f"{idle} idle clients"
        client.set("0", bytes(largest))
        with suppress(redis.OutOfMemoryError):
            for keys in count(1):
                client.set(str(keys), bytes(USUAL_BYTES))
        yield "filled to the quota"
        list(pool.map(overwrite, range(1, keys)))
        yield "all keys overwritten"
        for _ in range(READERS):
            stack.enter_context(socket.create_connection((HOST, port))).sendall(16 * b"GET 0\r\n")
            time.sleep(0.02)
        yield f"{READERS} clients that do not read their replies"
        list(pool.map(overwrite, [0] * 2 * WRITERS))
        yield f"{WRITERS} writers of the largest value"
        for _ in range(WRITERS):
            overwrite(0)
        yield "one writer of the largest value"
        with connect(port) as scripting, suppress(redis.OutOfMemoryError):
            scripting.eval(SCRIPT, 0, largest)
        yield "a script that would add it 1,000 times"


def main() -> None:
    """Start the nodes, load the leader, and print each node's peak after each kind of load."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--max-value", type=parse_size, default="8M")
    largest = parser.parse_known_args()[0].max_value
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    free = filter(is_free, count(23_000))
    ports = list(islice(free, NODES))
    members = ",".join(f"{n}={HOST}:{next(free)}" for n in range(1, NODES + 1))
    serve = [sys.executable, "-m", "impl", "serve", f"--members={members}", "--log-level=error"]
    with TemporaryDirectory() as directory, ExitStack() as stack:
        nodes = []
        for n, port in enumerate(ports, 1):
            own = f"--member={n}", f"--data-dir={directory}/{n}", f"--listen-clients={HOST}:{port}"
            node = stack.enter_context(subprocess.Popen([*serve, *own, *PATIENT, *sys.argv[1:]]))
            stack.callback(node.kill)
            wait_until_listening(node, port)
            nodes.append(node)
        connect(ports[0]).dbsize()  # it waits for the election
        leader = connect(ports[0]).info("raft")["leader"]
        for stage in load(ports[leader - 1], largest):
            print(f"{stage}: {', '.join(str(peak_mb(node.pid)) for node in nodes)} MB")


if __name__ == "__main__":
    main()
