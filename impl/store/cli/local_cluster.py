"""``cluster up``: a cluster of real processes on this machine."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import asdict, dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import impl
from impl.consensus.storage.files import lock, replace_file, sign
from impl.store.server.server import PARTITION_SIGNALS

SIZE = 3
PORT = 7001
HOST = "127.0.0.1"
START_S = 60.0
STOP_S = 10.0
POLL_S = 1.0
"""How often the nodes are checked while they run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ports:
    """Where one node listens."""

    clients: int
    peers: int


@dataclass(eq=False)
class LocalCluster:
    """Nodes 1 to n, each with its own directory below ``directory``."""

    directory: Path
    cluster_id: str
    ports: dict[int, Ports]
    _lock: int
    removed: frozenset[int] = frozenset()
    """Nodes that were removed from the cluster: they are not started again."""
    http: dict[int, int] = field(default_factory=dict)
    """The HTTP port of each node, chosen at each start."""
    processes: dict[int, subprocess.Popen[bytes]] = field(default_factory=dict)
    record: bool = False
    """Whether every node records its events for replay."""
    killed: set[int] = field(default_factory=set)
    """The nodes that were stopped from the web page, which can restart them."""

    @property
    def actions(self) -> dict[str, Callable[[int], None]]:
        """The actions that the web page offers for a node, by button name."""
        return {
            "stop": self.kill_node,
            "start": self.restart_node,
            "pause": lambda i: self._signal(i, signal.SIGSTOP),
            "resume": lambda i: self._signal(i, signal.SIGCONT),
            "cut off": lambda i: self._signal(i, signal.SIGUSR1),
            "reconnect": lambda i: self._signal(i, signal.SIGUSR2),
        }

    def _signal(self, i: int, number: int) -> None:
        if i in self.processes:
            self.processes[i].send_signal(number)

    def kill_node(self, i: int) -> None:
        """Kill a node as a crash would."""
        if i in self.processes:
            self.killed.add(i)
            self.processes[i].kill()

    def restart_node(self, i: int) -> None:
        """Start a node unless it is running."""
        process = self.processes.get(i)
        if process is None or process.poll() is not None:
            self.start_node(i)
            self.killed.discard(i)

    @classmethod
    def open(cls, directory: Path, *, size: int | None = None, port: int = PORT) -> LocalCluster:
        """Open the cluster in ``directory``, or create one of ``size`` nodes (default 3).

        Raises ``DirectoryInUse``, ``OSError``, or ``ValueError`` if it has another size or is
        damaged.
        """
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        locked = lock(directory / "lock")
        sign(locked)
        file = directory / "cluster.json"
        if file.exists():
            cluster_id, ports, removed = _read(file)
            if size not in (None, len(ports)):
                raise ValueError(
                    f"{directory} has a cluster of {len(ports)} nodes: "
                    "omit -n, or use another --data-dir"
                )
            return cls(directory, cluster_id, ports, locked, removed)
        if (directory / "n1").exists():
            raise ValueError(
                f"{directory} has nodes, but {file.name} is missing, which lists their ports"
            )
        size = size or SIZE
        ports = dict(zip(range(1, size + 1), choose_ports(size, port), strict=True))
        cluster = cls(directory, uuid.uuid4().hex, ports, locked)
        cluster._save()
        return cluster

    def _save(self) -> None:
        file = self.directory / "cluster.json"
        nodes = {str(i): asdict(p) for i, p in self.ports.items()}
        stored = {"cluster_id": self.cluster_id, "nodes": nodes, "removed": sorted(self.removed)}
        replace_file(file, json.dumps(stored, indent=2).encode() + b"\n")

    def start(self) -> Iterator[str]:
        """Start every member; yield a line for each when it listens."""
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.default_int_handler)
        members = [i for i in self.ports if i not in self.removed]
        for i in members:
            self._require_unused(i)
        for i in members:
            self.start_node(i)
        for i in members:
            try:
                wait_until_listening(self.processes[i], self.ports[i].clients)
            except OSError as error:
                raise OSError(f"n{i} {error}, see {self._path(i, '.log')}") from None
            ports = f"peers {HOST}:{self.ports[i].peers}  http://{HOST}:{self.http[i]}"
            node = f"n{i}  {self._path(i)}  pid {self.processes[i].pid}"
            yield f"{node}  {ports}  redis://{HOST}:{self.ports[i].clients}"

    def _path(self, i: int, suffix: str = "") -> Path:
        return self.directory / f"n{i}{suffix}"

    def _require_unused(self, i: int) -> None:
        """Raise ``DirectoryInUse`` if node ``i`` is running, or ``OSError`` if a port is taken."""
        lock_file = self._path(i) / "lock"
        if lock_file.exists():
            os.close(lock(lock_file))
        for port in asdict(self.ports[i]).values():
            if not is_free(port):
                raise OSError(f"another program listens on port {port}, which n{i} needs")

    def start_node(self, i: int) -> None:
        """Start one node; its log is a file beside its data."""
        members = ",".join(f"{j}={HOST}:{ports.peers}" for j, ports in self.ports.items())
        self.http[i] = choose_http_port(self.ports[i])
        command = [sys.executable, "-m", "impl", "serve", "--member", str(i)]
        command += ["--members", members, "--cluster", self.cluster_id]
        command += ["--data-dir", str(self._path(i))]
        command += ["--listen-clients", f"{HOST}:{self.ports[i].clients}"]
        command += ["--listen-http", f"{HOST}:{self.http[i]}"]
        if self.record:
            command += ["--record", str(self._path(i, ".events"))]
        root = str(Path(impl.__file__).parent.parent)
        path = os.pathsep.join(filter(None, (root, os.environ.get("PYTHONPATH"))))
        with self._path(i, ".log").open("ab") as output:
            self.processes[i] = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**os.environ, "PYTHONPATH": path, PARTITION_SIGNALS: "1"},
                start_new_session=True,  # only this process gets Ctrl-C, and stops the nodes
            )

    def wait(self, report: Callable[[str], None]) -> None:
        """Wait until all nodes have ended; report each that ends by itself or is removed."""
        while self.processes or self.killed:
            time.sleep(POLL_S)
            for i, process in list(self.processes.items()):
                if process.poll() is not None and self.processes.get(i) is process:
                    del self.processes[i]
                    end = describe_end(process.returncode)
                    report(f"n{i} ended ({end}), see {self._path(i, '.log')}")
            for i in sorted(self._removed_nodes()):
                self.removed |= {i}
                self._save()
                del self.http[i]
                self.killed.discard(i)
                self._stop([self.processes.pop(i)] if i in self.processes else [])
                report(f"n{i} was removed from the cluster: it is stopped, and not started again")

    def _removed_nodes(self) -> set[int]:
        """Return the nodes that the leader does not count as members."""
        for i in list(self.processes):
            status = ask_http(self.http[i], "/status")
            if status.get("role") == "leader" and not status["joint"]:
                joining = [peer["member"] for peer in status["peers"]]
                return set(self.http) - {*status["members"], *joining}
        return set()

    def stop(self) -> None:
        """Stop every node and release the directory."""
        self._stop(list(self.processes.values()))
        self.processes.clear()
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1

    def _stop(self, processes: list[subprocess.Popen[bytes]]) -> None:
        """Send SIGTERM to each process, and SIGKILL to those that do not end in time."""
        for process in processes:
            process.terminate()
            process.send_signal(signal.SIGCONT)  # it may have been paused
        deadline = time.monotonic() + STOP_S
        for process in processes:
            try:
                process.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _read(file: Path) -> tuple[str, dict[int, Ports], frozenset[int]]:
    """Read the name of a cluster, where its nodes listen, and which were removed.

    Raises ``ValueError``.
    """
    try:
        stored = json.loads(file.read_bytes())
        ports = {int(i): Ports(**p) for i, p in stored["nodes"].items()}
        return stored["cluster_id"], ports, frozenset(stored.get("removed", ()))
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise ValueError(f"{file.parent} has a damaged {file.name} ({error})") from error


def ask_http(port: int, path: str) -> dict[str, Any]:
    """Return a node's JSON response, or an empty dict if the request fails."""
    try:
        with closing(HTTPConnection(HOST, port, timeout=0.5)) as connection:
            connection.request("GET", path)
            response: dict[str, Any] = json.load(connection.getresponse())
    except OSError, HTTPException, ValueError:
        return {}
    return response


def choose_ports(size: int, first: int) -> list[Ports]:
    """Choose free ports: from ``first`` on for clients, and 1000 higher for peers."""
    chosen: list[Ports] = []
    candidate = first
    while len(chosen) < size:
        if candidate + 1000 > 65535:
            raise OSError(
                f"cannot find {size} free ports from {first} upwards: give a lower --port"
            )
        if is_free(candidate) and is_free(candidate + 1000):
            chosen.append(Ports(clients=candidate, peers=candidate + 1000))
        candidate += 1
    return chosen


def choose_http_port(ports: Ports, above: int = 2000) -> int:
    """Choose the port at this offset from the client port if it is free, or else any other."""
    wanted = ports.clients + above
    if wanted <= 65535 and is_free(wanted):
        return wanted
    with socket.socket() as probe:
        probe.bind((HOST, 0))
        free: int = probe.getsockname()[1]
        return free


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
        return True


def wait_until_listening(process: subprocess.Popen[bytes], port: int) -> None:
    """Wait until the node accepts clients. Raises ``OSError`` if it ends before."""
    deadline = time.monotonic() + START_S
    while time.monotonic() < deadline:
        if process.poll() is not None:
            raise OSError(f"{describe_end(process.returncode)} during startup")
        with suppress(OSError), socket.create_connection((HOST, port), timeout=1.0):
            return
        time.sleep(0.02)
    raise OSError(f"does not listen on port {port} after {START_S:.0f} s")


def describe_end(code: int) -> str:
    """Describe how a process ended."""
    return f"killed by {signal.Signals(-code).name}" if code < 0 else f"exited with {code}"
