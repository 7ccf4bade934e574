"""Run the processes of a benchmark, talk to them, and wait for them."""

import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import hiredis

from benchmarks.common import ROOT
from impl.client.connection import Word, encode
from impl.store.cli.local_cluster import HOST, LocalCluster, wait_until_listening

PATIENCE_S = 60.0
POLL_S = 0.05


class Connection:
    """A blocking Redis client, which costs little more than its system calls."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection((HOST, port), timeout=PATIENCE_S)
        self._reader = hiredis.Reader()

    def pipeline(self, commands: Sequence[Sequence[Word]]) -> list[object]:
        """Send commands in one write, and return their replies."""
        self._socket.sendall(b"".join(map(encode, commands)))
        replies: list[object] = []
        while len(replies) < len(commands):
            if (reply := self._reader.gets()) is not False:
                replies.append(reply)
            elif received := self._socket.recv(1 << 16):
                self._reader.feed(received)
            else:
                raise ConnectionError("the server has closed the connection")
        return replies

    def close(self) -> None:
        self._socket.close()


def ask(port: int, *words: Word) -> object:
    """Send one command on a connection of its own, and return the reply."""
    with closing(Connection(port)) as connection:
        return connection.pipeline([words])[0]


def wait_for[T](poll: Callable[[], T | None], what: str, patience_s: float = PATIENCE_S) -> T:
    """Return the first true result of ``poll``, which may fail while a server is starting."""
    deadline, failure = time.monotonic() + patience_s, None
    while time.monotonic() < deadline:
        try:
            if found := poll():
                return found
        except (OSError, ValueError, LookupError) as error:
            failure = error
        time.sleep(POLL_S)
    raise TimeoutError(f"waited {patience_s:.0f} s for {what}") from failure


@contextmanager
def processes(commands: Sequence[Sequence[str]], logs: Path) -> Iterator[list[int]]:
    """Start processes with their output in the folder ``logs``; yield their IDs, then kill them."""
    started: list[subprocess.Popen[bytes]] = []
    try:
        for number, command in enumerate(commands):
            with (logs / f"{number}.log").open("ab") as log:
                started.append(subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log))
        yield [process.pid for process in started]
    finally:
        for process in started:
            process.kill()
        for process in started:
            process.wait()


@contextmanager
def running(nodes: LocalCluster) -> Iterator[LocalCluster]:
    """Start all nodes, and stop them on exit."""
    try:
        for _ in nodes.start():
            pass
        yield nodes
    finally:
        nodes.stop()


def leader_of(nodes: LocalCluster) -> int:
    """Wait until all nodes name the same leader, and return its number."""
    numbers = {f"{HOST}:{ports.clients}".encode(): i for i, ports in nodes.ports.items()}

    def agreed() -> int | None:
        first, *others = (ask(ports.clients, "RAFT", "LEADER") for ports in nodes.ports.values())
        is_agreed = all(other == first for other in others)
        return numbers[first] if is_agreed and isinstance(first, bytes) else None

    return wait_for(agreed, "a leader")


def cpu_s(pids: Sequence[int]) -> float:
    """Return the CPU time that the processes have used."""
    ticks = 0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def crash(nodes: LocalCluster, member: int) -> None:
    """Kill a node with SIGKILL, and wait until it has ended."""
    nodes.kill_node(member)
    nodes.processes[member].wait()


def restart(nodes: LocalCluster, member: int) -> None:
    """Restart a node, and wait until it listens."""
    nodes.restart_node(member)
    wait_until_listening(nodes.processes[member], nodes.ports[member].clients)
