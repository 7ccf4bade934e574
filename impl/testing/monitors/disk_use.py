"""Check that a node frees the disk space of all that a snapshot has replaced."""

import shutil
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing

import apsw

from impl.consensus.storage import journal
from impl.consensus.storage.snapshots import Reference
from impl.testing.observation.taps import tap
from impl.testing.simulator.filesystem import BASE_VFS
from impl.testing.simulator.nodes import Node
from spec.events import Persist, PersistEntries, PersistSnapshot
from spec.state import Command, Snapshot

LAG = 6
"""The journal may take so many writes to delete the rows that a snapshot covers."""
SPARE_ROWS = 4
"""The journal's base, and the rows with which a directory is restored."""


class DiskUse:
    """Compares the files of one node with what it has written and not yet compacted."""

    def __init__(self, node: Node, wal_bytes: int) -> None:
        self._node, self._wal_bytes = node, wal_bytes
        self._wal = node.data / "store" / "journal.db-wal"
        self._directory: int | None = None
        self._is_known = True
        """Whether this monitor has seen the journal being written, unlike that of a copy."""
        self._rows: deque[int] = deque()
        """The index after the entries of each batch that the journal may still have."""
        self._covered: deque[int] = deque(maxlen=LAG)
        """The last index of the snapshot, after each of the latest writes."""
        self._snapshot: Snapshot | None = None
        self._max_wal_bytes = 0
        node.on_start.append(self._on_start)

    def _on_start(self, node: Node) -> None:
        if self._directory != node.directory_number:
            self._directory, self._is_known = node.directory_number, not node.is_stale
            self._rows.clear()
            self._covered.extend([0] * LAG)
            self._max_wal_bytes = self._wal.stat().st_size + 3 * self._wal_bytes
        self._max_wal_bytes += 2 * self._wal_bytes  # each process counts its own pages
        self._snapshot = node.raft.server.log.snapshot
        tap(node.process.storage, "write", self._write)

    def _write(self, write: Callable[[Sequence[Persist]], None], batch: Sequence[Persist]) -> None:
        appends = [each for each in batch if isinstance(each, PersistEntries)]
        self._rows.append(max((a.first_index + len(a.entries) for a in appends), default=0))
        self._max_wal_bytes += 3 * sum(map(_size_of, appends))  # one transaction may have them all
        write(batch)
        for each in batch:
            if isinstance(each, PersistSnapshot):
                self._replace_snapshot(each.snapshot)
        self._covered.append(self._snapshot.last_included_index if self._snapshot else 0)
        while self._rows and self._rows[0] < self._covered[0]:
            self._rows.popleft()

    def _replace_snapshot(self, new: Snapshot) -> None:
        node, old, self._snapshot = self._node, self._snapshot, new
        has_failed = node.disk.is_full or node.machine.has_crashed or node.machine.has_failed_calls
        if old is None or old.data == new.data or has_failed:
            return
        if (node.data / "snapshots" / Reference.of(old.data).digest.hex()).exists():
            node.machine.loop.errors.append(f"disk space is not freed: {node} keeps a snapshot")

    def check_journal(self) -> None:
        """Check the size of the journal, while the node is down."""
        if not self._is_known:
            return
        node, size = self._node, self._wal.stat().st_size
        assert size <= self._max_wal_bytes, (
            f"disk space is not freed: the write-ahead log of {node} has {size} bytes"
        )
        copy = shutil.copytree(self._wal.parent, node.place.with_suffix(".counted"))
        with closing(apsw.Connection(str(copy / "journal.db"), vfs=BASE_VFS)) as database:
            rows = database.execute("SELECT count(*) FROM journal").get
        shutil.rmtree(copy)
        deletes_slowly = journal.DELETED_BYTES_PER_APPEND == 1  # see ``small_limits``
        assert deletes_slowly or rows <= len(self._rows) + SPARE_ROWS, (
            f"disk space is not freed: the journal of {node} has {rows} rows, "
            f"and needs {len(self._rows)}"
        )


def _size_of(append: PersistEntries) -> int:
    payloads = [entry.payload for entry in append.entries]
    return sum(len(payload.data) for payload in payloads if isinstance(payload, Command))
