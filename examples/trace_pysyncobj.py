"""Trace three nodes of PySyncObj under faults, for ``python -m model_check check-trace``.

python -m examples.trace_pysyncobj run.jsonl [SEED]

The nodes run in one thread, in virtual time, so a seed always gives the same run. The faults are
those of real life: a connection delivers in order, like TCP, but may stall or break, and a node
restarts with all its files. PySyncObj has no public view of its log, so ``state_of`` reads a
private field of version 0.3.17.
"""

import argparse
import json
import logging
import pickle
import random
from collections import deque
from itertools import permutations
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, TextIO
from unittest.mock import patch

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated
from pysyncobj.node import Node
from pysyncobj.transport import Transport

NAMES = "abc"
LINKS = list(permutations(NAMES, 2))
TICK_S, READING_S = 0.05, 0.0005
FAULTY_TICKS, HEALING_TICKS = 1000, 200
USER_COMMAND = 0
"""The first byte of an entry that holds a call of a replicated method."""
SEED = 26


class Store(SyncObj):  # type: ignore[misc]
    """A replicated list."""

    def __init__(self, name: str, conf: SyncObjConf, transport: Transport) -> None:
        others = [Node(other) for other in NAMES if other != name]
        super().__init__(Node(name), others, conf, transport=transport)
        self.values: list[str] = []

    @replicated  # type: ignore[untyped-decorator]
    def add(self, value: str) -> None:
        self.values.append(value)


# --- The trace: all that check-trace needs ------------------------------------------------------


def state_of(node: Store) -> dict[str, Any]:
    """Return the whole state of a node, in the fields of a trace."""
    (_, index, term), *entries = node._SyncObj__raftLog[:]  # the first stands for the snapshot
    return {
        "term": node.raftCurrentTerm,
        "role": "leader" if node._isLeader() else "follower",
        "commit": node.raftLastApplied,
        "snapshot": [index, term],
        "from": index + 1,
        "entries": [[term, value_in(command)] for command, _, term in entries],
    }


def value_in(command: bytes) -> str:
    """Return the value that an entry adds. A checksum of the bytes would do as well."""
    return str(pickle.loads(command[1:])[1][0]) if command[0] == USER_COMMAND else "no-op"


def changed(old: dict[str, Any], new: dict[str, Any]) -> dict[str, Any]:
    """Return the fields that differ. The whole state is a valid line too, but a longer one."""
    keys = ("term", "role", "commit", "snapshot")
    line = {key: new[key] for key in keys if old.get(key) != new[key]}
    if "snapshot" in line:
        return line | {"from": new["from"], "entries": new["entries"]}
    if old["entries"] == new["entries"]:
        return line
    pairs = [*zip(old["entries"], new["entries"], strict=False)]
    kept = next((i for i, (one, other) in enumerate(pairs) if one != other), len(pairs))
    return line | {"from": new["from"] + kept, "entries": new["entries"][kept:]}


# --- The cluster and its faults -----------------------------------------------------------------


class Wire(Transport):  # type: ignore[misc]
    """A node's end of the simulated network."""

    def __init__(self, name: str, queues: dict[tuple[str, str], deque[Any]]) -> None:
        super().__init__(None, None, None)
        self.name, self.queues = name, queues

    def send(self, node: Node, message: Any) -> bool:
        """Queue a message, and return whether the connection is up."""
        if (queue := self.queues.get((self.name, node.id))) is not None:
            queue.append(message)
        return queue is not None


class Cluster:
    """The nodes, their connections, and a client."""

    def __init__(self, directory: Path, trace: TextIO) -> None:
        self.directory, self.trace = directory, trace
        self.now = 0.0
        self.nodes: dict[str, Store] = {}
        self.wires: dict[str, Wire] = {}
        self.queues: dict[tuple[str, str], deque[Any]] = {}
        """The messages in flight on each connection that is up."""
        self.stalled_until = dict.fromkeys(LINKS, 0.0)
        self.traced: dict[str, dict[str, Any]] = {name: {} for name in NAMES}
        self.acknowledged: list[str] = []

    def clock(self) -> float:
        """Return the virtual time. Reading it takes time, or a loop of PySyncObj never ends."""
        self.now += READING_S
        return self.now

    def start(self, name: str) -> None:
        """Start a node from its files."""
        journal, dump = (str(self.directory / f"{name}.{kind}") for kind in ("journal", "dump"))
        conf = SyncObjConf(autoTick=False, useFork=False, journalFile=journal, fullDumpFile=dump)
        self.wires[name] = Wire(name, self.queues)
        self.nodes[name] = Store(name, conf, self.wires[name])

    def observe(self, name: str) -> None:
        """Write a line if the node has changed. Call this after each of its steps."""
        state = state_of(self.nodes[name])
        if line := changed(self.traced[name], state):
            print(json.dumps({"node": name, **line}), file=self.trace)
        self.traced[name] = state

    def connect_all(self) -> None:
        for source, target in LINKS:
            if (source, target) not in self.queues:
                self.queues[source, target] = deque()
                self.wires[source]._onNodeConnected(Node(target))

    def isolate(self, name: str) -> None:
        for source, target in [link for link in self.queues if name in link]:
            del self.queues[source, target]
            self.wires[source]._onNodeDisconnected(Node(target))

    def inject_fault(self) -> None:
        name = random.choice(NAMES)
        match random.choice(["partition", "restart", "stall", "compaction"]):
            case "partition":
                self.isolate(name)
            case "restart":
                self.isolate(name)
                self.nodes[name].destroy()
                self.start(name)
            case "stall":
                self.stalled_until[random.choice(LINKS)] = self.now + random.uniform(0, 4)
            case "compaction":
                self.nodes[name].forceLogCompaction()

    def write(self, value: str) -> None:
        """Send a write to any node, and remember it if it is acknowledged."""

        def on_reply(_: object, error: int) -> None:
            if error == FAIL_REASON.SUCCESS:
                self.acknowledged.append(value)

        self.nodes[random.choice(NAMES)].add(value, callback=on_reply)

    def tick(self) -> None:
        """Run the timers of each node, and deliver most of the messages that are due."""
        self.now += TICK_S
        for name, node in self.nodes.items():
            node.doTick(0)
            self.observe(name)
        for (source, target), queue in self.queues.items():
            is_stalled = self.now < self.stalled_until[source, target]
            while queue and not is_stalled and random.random() < 0.7:
                self.wires[target]._onMessageReceived(Node(source), queue.popleft())
                self.observe(target)

    def run(self) -> None:
        """Write under faults, and then let the cluster heal."""
        for name in NAMES:
            self.start(name)
        for tick in range(FAULTY_TICKS):
            if tick == 0 or random.random() < 0.02:
                self.connect_all()
            if random.random() < 0.08:
                self.inject_fault()
            if random.random() < 0.3:
                self.write(f"w{tick}")
            self.tick()
        self.connect_all()
        for _ in range(HEALING_TICKS):
            self.tick()
        for node in self.nodes.values():
            node.destroy()


def lost_writes(path: Path, seed: int) -> list[str]:
    """Write the trace of one run, and return the acknowledged writes that no node keeps."""
    random.seed(seed)  # PySyncObj draws its timeouts from the same generator
    with TemporaryDirectory() as directory, path.open("w", encoding="utf-8") as trace:
        cluster = Cluster(Path(directory), trace)
        with patch("pysyncobj.syncobj.monotonicTime", cluster.clock):
            cluster.run()
    kept = {value for node in cluster.nodes.values() for value in node.values}
    return [value for value in cluster.acknowledged if value not in kept]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m examples.trace_pysyncobj")
    parser.add_argument("trace", type=Path, help="the file to write")
    parser.add_argument("seed", type=int, nargs="?", default=SEED)
    options = parser.parse_args()
    logging.disable()  # PySyncObj logs each fault
    print("acknowledged, and then lost:", *lost_writes(options.trace, options.seed) or ["nothing"])
