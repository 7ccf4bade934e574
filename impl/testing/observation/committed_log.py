"""Compare replicas with a store that has applied the whole log, and has never used a snapshot.

Comparing the nodes with each other is not enough: after a restart, all have made the same mistake.
"""

from collections.abc import Callable, Iterable, Sequence

from impl.consensus.membership.address_book import WithAddresses
from impl.consensus.node.requests.writes import commands_in
from impl.machine import restore_at_once
from impl.store.data.limits import StoreLimits
from impl.store.data.store import KeyValueStore
from impl.testing.observation.replicas import state_of
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node
from spec.events import RestoreStateMachine
from spec.log import entry_at
from spec.properties.base import Step
from spec.state import Command, Entry, Index


class CommittedLog:
    """All entries that a cluster has committed, including those that its nodes have compacted."""

    def __init__(self, cluster: Operator, limits: StoreLimits) -> None:
        self.cluster, self._limits = cluster, limits
        self._restored: dict[Node, Index] = {}
        """The nodes that have loaded a snapshot since they were compared, with its last index."""
        self._checked_snapshot = 0
        """The last index of the latest snapshot file that was compared."""
        self.on_begin: list[Callable[[int, WithAddresses], None]] = []
        """Called when a cluster is restored, with its first index and a store of the listener's."""
        self.on_entry: list[Callable[[int, int, Sequence[bytes]], None]] = []
        """Called with the index, the time and the commands of each entry, as it commits."""
        self.begin(0, ())
        cluster.observe(self._on_step)

    def begin(self, index: int, chunks: Sequence[bytes]) -> None:
        """Begin the log of a new cluster, whose initial state is a snapshot up to ``index``."""
        self._base_index, self._base_chunks = index, chunks
        self._entries: list[Entry] = []
        self._restored.clear()
        self._checked_snapshot = index
        self._rewind()
        for listener in self.on_begin:
            listener(index, self.load(chunks))

    @property
    def commit_index(self) -> int:
        """The highest commit index that any node has had."""
        return self._base_index + len(self._entries)

    def _on_step(self, node: Node, step: Step) -> None:
        if node.is_stale or node not in self.cluster.nodes:
            return
        for index in range(self.commit_index + 1, step.after.commit_index + 1):
            if (entry := entry_at(step.after.log, Index(index))) is None:
                self.cluster.loop.errors.append(f"{node} has compacted an uncommitted entry")
                return
            self._entries.append(entry)
            if isinstance(entry.payload, Command):
                for listener in self.on_entry:
                    listener(index, *commands_in(entry.payload))
        for effect in step.effects:
            if isinstance(effect, RestoreStateMachine):
                self._restored[node] = effect.snapshot.last_included_index

    def load(self, chunks: Iterable[bytes]) -> WithAddresses:
        """Return a new store with the state in a snapshot, or an empty one for no chunks."""
        machine = WithAddresses(KeyValueStore(self._limits))
        if chunks:
            restore_at_once(machine, chunks)
        return machine

    def _rewind(self) -> None:
        self._reference = self.load(self._base_chunks)
        self._applied = 0
        """How many entries the reference has applied."""
        self._state: dict[str, object] | None = None

    def _state_at(self, index: int) -> dict[str, object]:
        count = index - self._base_index
        if count < self._applied:
            self._rewind()
        for entry in self._entries[self._applied : count]:
            if isinstance(entry.payload, Command):
                self._reference.apply(*commands_in(entry.payload))
        if self._state is None or count != self._applied:
            self._applied, self._state = count, _contents(self._reference)
        return self._state

    def check(self, subject: object, machine: WithAddresses, index: int) -> None:
        """Check that a state is the result of the committed entries up to ``index``."""
        assert index <= self.commit_index, f"an uncommitted entry is applied: {index} by {subject}"
        expected, found = self._state_at(index), _contents(machine)
        paths = sorted(path for path in expected | found if expected.get(path) != found.get(path))
        assert not paths, (
            f"a state differs from the log: {subject} at index {index}, in {paths[:9]}"
        )

    def check_restored_nodes(self) -> None:
        """Check the nodes that have loaded a snapshot, before later writes hide a difference."""
        for node in self.cluster.nodes:
            if node.task and node in self._restored and not node.is_stale:
                if (applied := node.raft.applied_index) < self._restored[node]:
                    continue  # it is still loading
                del self._restored[node]
                self.check(node, node.server.machine, applied)

    def check_new_snapshot(self) -> None:
        """Check one snapshot file that is new, since most are replaced before anyone loads them."""
        for node in self.cluster.nodes:
            if node.task is None or node.may_fail or node.is_stale:
                continue
            snapshot = node.raft.server.log.snapshot
            if snapshot and snapshot.last_included_index > self._checked_snapshot:
                self._checked_snapshot = index = snapshot.last_included_index
                loaded = self.load(list(node.process.storage.snapshot_chunks(snapshot.data)))
                self.check(f"the snapshot of {node}", loaded, index)
                return


def _contents(machine: WithAddresses) -> dict[str, object]:
    return state_of(machine.machine) | {"the address book": dict(machine.book)}
