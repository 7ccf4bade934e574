"""Measure the peak memory of a node under a heavy load within its limits. Linux only.

The arguments are flags of ``serve``: ``python -m benchmarks.memory --memory-budget 1G``.
"""

from __future__ import annotations

import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from impl.cli.local_cluster import is_free, wait_until_listening

LARGEST = 8_000_000
SCRIPT = "for n = 1, 100 do redis.call('SETRANGE', n, 8000000, 'x') end"


def peak_mb(pid: int | str) -> int:
    """Return the sum of the peak resident sizes of a process and its children."""
    own = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10
    return own + sum(map(peak_mb, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def load(port: int, pid: int) -> None:
    """Add one kind of load after the other, and print the peak after each."""
    client = redis.Redis("127.0.0.1", port, socket_timeout=60, retry=Retry(NoBackoff(), 0))

    def overwrite(key: int) -> None:
        with suppress(redis.RedisError):  # the node disconnects clients beyond its limit
            client.set(str(key), bytes(100_000 if key else LARGEST))

    client.set("0", bytes(LARGEST))
    with suppress(redis.OutOfMemoryError):
        for keys in count(1):
            client.set(str(keys), bytes(100_000))
    print(f"filled to the quota: {peak_mb(pid)} MB")
    with ExitStack() as stack, ThreadPoolExecutor(16) as pool:
        list(pool.map(overwrite, range(1, keys)))
        print(f"all keys overwritten: {peak_mb(pid)} MB")
        for _ in range(40):
            reader = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            reader.sendall(b"GET 0\r\n")
            time.sleep(0.02)
        print(f"40 clients that do not read their replies: {peak_mb(pid)} MB")
        list(pool.map(overwrite, [0] * 48))
        print(f"16 writers of the largest value: {peak_mb(pid)} MB")
        client.connection_pool.disconnect()
        with suppress(redis.OutOfMemoryError):
            client.eval(SCRIPT, 0)
        print(f"a script that would add 800 MB: {peak_mb(pid)} MB")


def main() -> None:
    """Start a single node, and load it."""
    ports = filter(is_free, count(23_000))
    port, peers = next(ports), next(ports)
    with TemporaryDirectory() as directory:
        command = [sys.executable, "-m", "impl", "serve", "--member", "1", "--data-dir", directory]
        command += ["--members", f"1=127.0.0.1:{peers}", "--listen-clients", f"127.0.0.1:{port}"]
        command += ["--log-level", "error", "--request-timeout", "30s", *sys.argv[1:]]
        with subprocess.Popen(command) as node:
            try:
                wait_until_listening(node, port)
                load(port, node.pid)
            finally:
                node.kill()


if __name__ == "__main__":
    main()
