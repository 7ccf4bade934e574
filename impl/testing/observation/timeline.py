"""What has happened in an example: the situations that it has reached, and a failure's report."""

from collections.abc import Callable, Iterable
from itertools import groupby

from impl.testing.observation.situations import Situation
from impl.testing.simulator.nodes import Node
from impl.testing.simulator.virtual_time_loop import Loop
from spec.log import base_index
from spec.state import Log

NOTED = {
    Situation.ELECTION: "is elected",
    Situation.TRUNCATION: "truncates its log",
    Situation.COMPACTION: "compacts its log",
    Situation.INSTALLATION: "installs a snapshot",
}


class Timeline:
    """The faults, the operator's actions, and the elections and snapshots, each with its time."""

    def __init__(self, loop: Loop) -> None:
        self._loop, self._began = loop, loop.now
        self._lines: list[str] = []
        self.reached: set[Situation] = set()
        self.listeners: list[Callable[[Situation, Node], None]] = []
        """Called whenever a node gets into a situation."""
        self.is_disturbed: Callable[[], bool] = lambda: False
        """Tells whether a fault or a procedure is in progress."""
        self.disturbed_at = self.now()
        """When the last of them was noted: its start, a part of it, or its end."""

    def now(self) -> float:
        """Return the seconds since the example began."""
        return self._loop.now - self._began

    def note(self, text: str) -> None:
        """Add a line about a fault, or about what the operator does."""
        self.disturbed_at = self.now()
        self._add_line(text)

    def _add_line(self, text: str) -> None:
        self._lines.append(f"{self.now():8.3f} s  {text}")

    def reach(self, situation: Situation, node: Node | None = None) -> None:
        """Record that a node, or a client, is in a situation now."""
        self.reached.add(situation)
        if node is None:
            return
        if situation in NOTED:
            server = node.raft.server
            state = f"term {server.current_term}, {describe_log(server.log)}"
            self._add_line(f"{node} {NOTED[situation]}: {state}")
        for listener in list(self.listeners):
            listener(situation, node)

    def report(self, nodes: Iterable[Node]) -> str:
        """Return all lines, and then the state and the log of each node."""
        return "\n".join(["", "Timeline:", *self._lines, "", "Nodes:", *map(_describe, nodes)])


def describe_log(log: Log) -> str:
    """Describe a log, as in "log [snapshot to 4 (term 1), 5-9 (term 1), 10 (term 3)]"."""
    first, parts = base_index(log) + 1, []
    if log.snapshot is not None:
        parts.append(f"snapshot to {first - 1} (term {log.snapshot.last_included_term})")
    for term, entries in groupby(log.entries, key=lambda entry: entry.term):
        last = first + len(list(entries)) - 1
        parts.append(f"{first}-{last} (term {term})" if first < last else f"{first} (term {term})")
        first = last + 1
    return f"log [{', '.join(parts)}]"


def _describe(node: Node) -> str:
    if not hasattr(node, "process"):
        return f"  {node}: has not started"
    server = node.raft.server
    role = type(server.role).__name__.lower() if node.task else "down"
    progress = f"commit {server.commit_index}, applied {node.raft.applied_index}"
    lines = [
        f"  {node}: {role}, term {server.current_term}, {progress}, {describe_log(server.log)}"
    ]
    if node.task:
        lines += [f"      reports: {problem.text}" for problem in node.problems().values()]
    elif node.reason:
        lines.append(f"      last exited with: {node.reason}")
    return "\n".join(lines)
