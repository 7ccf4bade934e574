"""Receives the snapshot that a leader has sent to this node (§7). No I/O.

A snapshot in ``spec`` is a small reference to a file. The file is fetched first, in pieces; only
then is the message passed to Raft. As many pieces are in flight as the link carries without
queueing, because heartbeats and other messages use the same connection.

The leader may take a newer snapshot during a transfer. The older one is still useful, because
entries follow it, so the transfer continues as long as the sender has the file.
"""

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from impl.consensus.clock.local import LoopClock
from impl.consensus.node.snapshots.compaction import CompactionLimits
from impl.consensus.storage.files import StorageError
from impl.consensus.storage.snapshots import Reference, SnapshotFileReceiver
from impl.consensus.transport.wire import FetchSnapshot, SnapshotPiece
from spec._util.fast_replace import replace
from spec.messages import InstallSnapshot
from spec.recovery.identity import member_of
from spec.state import Index, Server, ServerId, Snapshot

log = logging.getLogger("impl.node.fetching")

QUEUE_S = 0.020
"""A piece that takes this much longer than the fastest one is assumed to have been queued."""

DECAY = 0.8
"""Each loss doubles the time after which a piece counts as lost, and each arrival lowers it."""


@dataclass(slots=True, eq=False)
class Fetch:
    """A snapshot transfer in progress."""

    source: ServerId
    snapshot: Snapshot
    message: InstallSnapshot
    """The latest message from a leader, which may refer to a newer snapshot."""
    receiver: SnapshotFileReceiver
    size: int
    heard_at: float
    lost_after_s: float
    """If no piece arrives within this time, the outstanding requests are assumed lost."""
    piece_bytes: int = 0
    """The sender's piece size, learned from the first piece."""
    in_flight: deque[tuple[int, float]] = field(default_factory=deque)
    """The offset and request time of each piece in flight."""
    window: int = 1
    fastest_s: float = float("inf")
    is_finishing: bool = False


@dataclass(eq=False, kw_only=True)
class SnapshotFetcher:
    """Downloads the snapshot file that an InstallSnapshot names, one file at a time."""

    receive: Callable[[bytes], SnapshotFileReceiver]
    finish: Callable[[SnapshotFileReceiver, Callable[[bool], None]], None]
    clock: LoopClock
    limits: CompactionLimits
    send: Callable[[ServerId, FetchSnapshot], object]
    install: Callable[[ServerId, InstallSnapshot], None]

    def __post_init__(self) -> None:
        self._fetch: Fetch | None = None
        self._failure = ""
        self._failed_index = Index(0)
        """The last entry that the failed download covers."""
        self._not_before = 0.0

    def failure(self, commit_index: Index) -> str:
        """Return why a snapshot that this node needs cannot be stored, or the empty string.

        The need ends once the node has those entries, which another leader may send from its log.
        """
        is_needed = commit_index < self._failed_index
        is_recent = self.clock.now() < self._not_before + self.limits.refetch_s
        return self._failure if is_needed and is_recent else ""

    def _fail(self, error: StorageError, index: Index) -> None:
        self._failure = str(error)
        self._failed_index = index
        self._not_before = self.clock.now() + self.limits.refetch_s

    def on_install(self, source: ServerId, message: InstallSnapshot, server: Server) -> None:
        """Handle ``InstallSnapshot``: fetch the file first, unless the snapshot is obsolete."""
        snapshot = message.snapshot
        is_late = message.term < server.current_term
        if is_late or snapshot.last_included_index <= server.commit_index:
            self.install(source, message)  # Raft responds to it without reading the file
            return
        fetch = self._fetch
        if fetch is not None and message.term >= fetch.message.term:
            is_same = snapshot.data == fetch.snapshot.data
            fetch.message = message
            fetch.source = source if is_same else fetch.source  # whoever has this very file
            if fetch.is_finishing or self.clock.now() - fetch.heard_at <= fetch.lost_after_s:
                return  # the transfer makes progress
            if is_same:  # a stalled transfer has no timer: the leader's repeated message resumes it
                self._retry(fetch)
                return
        self._abort()
        if self.clock.now() < self._not_before:
            return  # the last download has failed; see ``refetch_s``
        try:
            size = Reference.of(snapshot.data).size
            receiver = self.receive(snapshot.data)
        except StorageError as error:
            self._fail(error, snapshot.last_included_index)
            return
        now = self.clock.now()
        self._fetch = Fetch(
            source, snapshot, message, receiver, size, now, self.limits.lost_after_s
        )
        self._request_more(self._fetch)

    def on_piece(self, piece: SnapshotPiece) -> None:
        """Store a piece; ignore it if it is stale or out of order."""
        fetch = self._fetch
        if fetch is None or fetch.snapshot.data != piece.reference or fetch.is_finishing:
            return
        if not piece.data:
            self._abort()  # the sender has a newer snapshot, which it will send
            return
        if piece.offset != fetch.receiver.offset:
            return
        try:
            fetch.receiver.write(piece.offset, piece.data)
        except StorageError as error:
            self._fail(error, fetch.snapshot.last_included_index)
            self._abort()
            return
        self._adapt(fetch, piece)
        self._request_more(fetch)

    def forget_timing(self, peer: ServerId) -> None:
        """Handle a change of the connections to a peer. A piece that hung there is no measure."""
        if (fetch := self._fetch) is not None and fetch.source == peer:
            fetch.in_flight.clear()
            fetch.lost_after_s = self.limits.lost_after_s

    def _adapt(self, fetch: Fetch, piece: SnapshotPiece) -> None:
        """Allow more snapshot pieces in flight while latency stays low, and fewer otherwise."""
        now = fetch.heard_at = self.clock.now()
        fetch.piece_bytes = fetch.piece_bytes or len(piece.data)
        while fetch.in_flight and fetch.in_flight[0][0] <= piece.offset:
            _, asked_at = fetch.in_flight.popleft()
            took_s = now - asked_at
            fetch.fastest_s = min(fetch.fastest_s, took_s)
            fetch.lost_after_s = max(
                self.limits.lost_after_s, DECAY * fetch.lost_after_s, 4 * took_s
            )
            if took_s <= fetch.fastest_s + QUEUE_S:
                fetch.window = min(fetch.window + 1, self.limits.pieces)
            elif fetch.window > 1:
                fetch.window -= 1

    def _request_more(self, fetch: Fetch) -> None:
        """Request the next pieces, or finish the file if it is complete."""
        if fetch.receiver.offset >= fetch.size:
            if not fetch.is_finishing:
                fetch.is_finishing = True
                self.finish(fetch.receiver, lambda is_intact: self._on_finished(fetch, is_intact))
            return
        while len(fetch.in_flight) < fetch.window:
            offset = fetch.receiver.offset
            if fetch.in_flight:
                offset = fetch.in_flight[-1][0] + fetch.piece_bytes
            if offset >= fetch.size:
                return
            fetch.in_flight.append((offset, self.clock.now()))
            self.send(fetch.source, FetchSnapshot(reference=fetch.snapshot.data, offset=offset))

    def _retry(self, fetch: Fetch) -> None:
        """Repeat the requests after a timeout, with a window of one piece."""
        fetch.in_flight.clear()
        fetch.window = 1
        fetch.lost_after_s *= 2
        fetch.heard_at = self.clock.now()
        self._request_more(fetch)

    def _on_finished(self, fetch: Fetch, is_intact: bool) -> None:
        """Install a downloaded snapshot if it is intact; otherwise record the failure.

        It counts as sent by the latest leader, whose log has the same committed prefix.
        """
        if self._fetch is not fetch:
            return
        self._fetch = None
        if is_intact:
            log.info("received a snapshot from n%d", member_of(fetch.source))
            message = replace(fetch.message, snapshot=fetch.snapshot)
            self.install(message.leader_id, message)
        else:
            sender = f"n{member_of(fetch.source)}"
            error = StorageError(f"the snapshot of {sender} arrived damaged or was not stored")
            self._fail(error, fetch.snapshot.last_included_index)

    def _abort(self) -> None:
        if self._fetch is not None:
            self._fetch.receiver.close()
            self._fetch = None
