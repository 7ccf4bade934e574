"""The journal: batches of persist effects in SQLite, protected by a hash chain and a watermark.

**Rows.** Each batch is one row, ``sequence -> record``, written in one SQLite transaction with
``synchronous=full``. Replaying the rows in order yields the stored state, so a crash leaves the
state after some prefix of the batches. Row 0, the *base*, names the owner and summarises the rows
that a snapshot has made obsolete.

**Corruption.** A record begins with a chain value: the digest of the previous chain value, its own
sequence number and its content. This detects a row that was modified, swapped, lost in the middle
or copied from elsewhere. It does not detect a lost *tail*, and SQLite silently drops the tail of a
corrupt write-ahead log. The *watermark* covers that case: after each durable commit and before
``append`` returns, (sequence, chain value) is written to one of two alternating slots of a small
file. A journal that ends before its watermark, or has another chain value there, is rejected.

The watermark is written after the commit, so it is never ahead of the journal, and a power failure
causes no false alarm. It is fsynced only at each checkpoint: after a *power failure*, later batches
are protected by SQLite's own checksums alone. On a full disk the watermark does not advance, which
weakens the check but loses nothing.

**After a failed fsync**, Linux marks pages as clean that never reached the disk, and serves them
from memory (``fsync(2)``). A process therefore rewrites the write-ahead log that it finds before
relying on it.

**Why SQLite**, given that our own digests detect corruption: it commits a batch atomically, reuses
the space of compacted entries, survives a full disk in the middle of a write, and has a replaceable
file layer (an ``apsw`` VFS, see the tests). A plain append-only file costs about two thirds of the
CPU time per batch, but we would have to implement all of that ourselves. The write-ahead log is
preallocated and then overwritten, because a write that extends a file also pays for the file
system's journal.
"""

import os
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field, fields, replace
from hashlib import blake2b
from itertools import takewhile
from pathlib import Path
from typing import Any, assert_never
from weakref import finalize

import apsw
import msgspec

from impl.consensus.spelling import Assignment
from impl.consensus.storage.files import (
    DISK_FULL_ERRNOS,
    NO_DESCRIPTOR_ERRNOS,
    DiskFull,
    StorageDamaged,
    StorageError,
    WrongOwner,
    disk_errors,
    exists,
    grow,
    ignoring_disk_full,
    lock,
    sync,
)
from spec._util.persistent_sequence import Entries
from spec.events import Persist, PersistEntries, PersistSnapshot, PersistTermAndVote
from spec.raft import recover
from spec.state import (
    Command,
    Configuration,
    Entry,
    Index,
    Log,
    NoOp,
    Server,
    ServerId,
    Snapshot,
    Term,
)

FORMAT = 2
"""The version of the directory format. It changes when ``spec``'s persistent types do.

1: the first format. 2: the watermark begins with the format as text, and its header has a digest,
so that a different format, a different owner and corruption can be distinguished.
"""
FORMAT_WITH_CLUSTER_ID = 3
"""The same records, in a directory that belongs to a cluster with an ID (``store/identity``).

Only the first line of the watermark differs. It locks out earlier releases, which would mistake the
directory for that of another server.
"""
DELETED_BYTES_PER_APPEND = 1 << 18
"""The most bytes of obsolete rows that one ``append`` deletes, so that it stays fast. If it writes
more than half of this, it deletes twice what it writes, so that the file does not grow.
"""

_NO_TERM = Term(0)
_DIGEST = 16
_PAGE = 4096
_PIECE = 1 << 16  # SQLite writes less than 128 KiB at once
_SLOT = 512  # a sector: a torn sector hits one slot only
_WRONG_CONTENTS = apsw.CorruptError, apsw.NotADBError, apsw.SQLError  # the last: no such table
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


# --- What is stored -----------------------------------------------------------------------------


@dataclass(slots=True, kw_only=True)
class PersistentState:
    """A server's persistent state; ``entries`` are those after the snapshot."""

    current_term: Term = _NO_TERM
    voted_for: ServerId | None = None
    configuration: Configuration
    """The initial configuration, in effect before the first entry."""
    snapshot: Snapshot | None = None
    entries: list[Entry] = field(default_factory=list)

    @property
    def first_index(self) -> Index:
        """Index of the first entry, or of the one that comes next if there is none."""
        return Index(1 if self.snapshot is None else self.snapshot.last_included_index + 1)

    def recovered(self, server_id: ServerId) -> Server:
        """Return the server that restarts from this state."""
        return recover(
            server_id=server_id,
            configuration=self.configuration,
            current_term=self.current_term,
            voted_for=self.voted_for,
            log=Log(snapshot=self.snapshot, entries=Entries(self.entries)),
        )

    def apply(self, effect: Persist) -> None:
        """Update this state to what is stored once ``effect`` is durable.

        Entries that a snapshot covers are ignored: the journal may still have some of them.
        """
        match effect:
            case PersistTermAndVote(current_term=current_term, voted_for=voted_for):
                self.current_term, self.voted_for = current_term, voted_for
            case PersistEntries(first_index=first_index, entries=entries):
                offset = first_index - self.first_index
                assert offset <= len(self.entries), "entries are stored without a gap"
                del self.entries[max(offset, 0) :]
                self.entries += entries[max(-offset, 0) :]
            case PersistSnapshot(snapshot=snapshot):
                covered = snapshot.last_included_index + 1 - self.first_index
                if covered >= 0:
                    del self.entries[:covered]
                    self.snapshot = snapshot
            case _:
                assert_never(effect)


# --- Records ------------------------------------------------------------------------------------


def _digest(*parts: bytes) -> bytes:
    state = blake2b(digest_size=_DIGEST)
    for part in parts:
        state.update(part)
    return state.digest()


def _chain(previous: bytes, sequence: int, body: bytes) -> bytes:
    """Return a record's hash in the journal's hash chain, which covers all earlier records too."""
    return _digest(previous, sequence.to_bytes(8, "big"), body)


def _pack_configuration(configuration: Configuration) -> list[list[int] | None]:
    values = (getattr(configuration, f.name) for f in fields(configuration))
    return [None if value is None else sorted(value) for value in values]


def _unpack_configuration(values: list[list[int] | None]) -> Configuration:
    names = (f.name for f in fields(Configuration))
    sets = [None if value is None else frozenset(map(ServerId, value)) for value in values]
    return Configuration(**dict(zip(names, sets, strict=True)))  # type: ignore[arg-type]


def _pack_entry(entry: Entry) -> tuple[int, object]:
    """Pack term and payload: the bytes of a command, nothing for a no-op, a list otherwise."""
    match entry.payload:
        case Command(data=data):
            return entry.term, data
        case NoOp():
            return entry.term, None
        case Configuration() as configuration:
            return entry.term, _pack_configuration(configuration)
        case _:
            assert_never(entry.payload)


def _unpack_entry(term: Term, payload: Any) -> Entry:
    if isinstance(payload, bytes):
        return Entry(term=term, payload=Command(data=payload))
    if payload is None:
        return Entry(term=term, payload=NoOp())
    return Entry(term=term, payload=_unpack_configuration(payload))


def _pack_snapshot(snapshot: Snapshot) -> tuple[object, ...]:
    return (
        snapshot.last_included_index,
        snapshot.last_included_term,
        _pack_configuration(snapshot.configuration),
        snapshot.data,
    )


def _unpack_snapshot(index: Index, term: Term, configuration: Any, data: bytes) -> Snapshot:
    return Snapshot(
        last_included_index=index,
        last_included_term=term,
        configuration=_unpack_configuration(configuration),
        data=data,
    )


def _pack(effect: Persist) -> tuple[object, ...]:
    match effect:
        case PersistTermAndVote(current_term=term, voted_for=voted_for):
            return "vote", term, voted_for
        case PersistEntries(first_index=first_index, entries=entries):
            return "entries", first_index, [_pack_entry(entry) for entry in entries]
        case PersistSnapshot(snapshot=snapshot):
            return "snapshot", *_pack_snapshot(snapshot)
        case _:
            assert_never(effect)


def _unpack(packed: list[Any]) -> Persist:
    match packed:
        case ["vote", term, voted_for]:
            return PersistTermAndVote(current_term=term, voted_for=voted_for)
        case ["entries", first_index, entries]:
            unpacked = tuple(_unpack_entry(*entry) for entry in entries)
            return PersistEntries(first_index=first_index, entries=unpacked)
        case ["snapshot", *values]:
            return PersistSnapshot(snapshot=_unpack_snapshot(*values))
    raise StorageError(f"the journal has a record of an unknown kind: {packed[:1]}")


# --- Ownership ----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Owner:
    """The cluster and the server that a data directory belongs to."""

    cluster_id: str
    server_id: ServerId

    def __bytes__(self) -> bytes:
        """Encode the owner with the format, as every file stores it."""
        return _encode((FORMAT, self.cluster_id, self.server_id))

    def __str__(self) -> str:
        """Describe the owner for messages."""
        return f"n{self.server_id} of cluster {self.cluster_id!r}"


# --- The watermark ------------------------------------------------------------------------------


_WATERMARK = b"checked-raft watermark"


def read_owner(path: Path) -> Owner:
    """Read the cluster and server that own a data directory from its watermark file.

    Raises ``StorageDamaged``, also for an unsupported format.

    The first line gives the format as text, so that every version can identify every other.
    """
    if not exists(path):
        raise StorageDamaged(f"{path} is missing")
    with disk_errors(path), open(path, "rb") as file:
        header = file.read(_SLOT)
    first_line, _, rest = header.partition(b"\n")
    magic, number = first_line[: len(_WATERMARK)], first_line[len(_WATERMARK) :].strip() or b"1"
    if magic != _WATERMARK or not number.isdigit():
        raise StorageDamaged(f"{path} is damaged: it lacks the watermark header")
    if int(number) not in (FORMAT, FORMAT_WITH_CLUSTER_ID):
        raise StorageDamaged(
            f"{path}: the directory was written in format {int(number)}, and this version reads "
            f"formats {FORMAT} and {FORMAT_WITH_CLUSTER_ID}: run the version that wrote it, or "
            "restore from a snapshot"
        )
    size = int.from_bytes(rest[:2], "big")
    digest, body = rest[2 : 2 + _DIGEST], rest[2 + _DIGEST : 2 + _DIGEST + size]
    if digest != _digest(body) or rest[2 + _DIGEST + size :].strip(b"\0"):
        raise StorageDamaged(f"{path} is damaged: its header has the wrong checksum")
    _, cluster_id, server_id = _decode(body)
    return Owner(cluster_id=cluster_id, server_id=server_id)


def requires_identity(path: Path) -> bool:
    """Return whether the watermark says that its directory has a cluster ID."""
    with disk_errors(path), open(path, "rb") as file:
        return file.readline(_SLOT) == b"%b %d\n" % (_WATERMARK, FORMAT_WITH_CLUSTER_ID)


def require_identity(path: Path) -> None:
    """Record in the watermark that its directory has a cluster ID; this changes a single byte."""
    with disk_errors(path), open(path, "r+b", buffering=0) as file:
        file.write(b"%b %d\n" % (_WATERMARK, FORMAT_WITH_CLUSTER_ID))
        sync(file.fileno())


class _Watermark:
    """A file with the number and hash of the last acknowledged batch, to detect a lost tail.

    It is written to two slots in turn.
    """

    def __init__(self, path: Path, owner: Owner) -> None:
        self._identity = bytes(owner)
        self._path = path
        actual = read_owner(path)
        if actual != owner:
            remedy = Assignment({"cluster": actual.cluster_id, "member": actual.server_id})
            text = f"{path} belongs to {actual}, not to {owner}"
            raise WrongOwner(f"{text}: if it is the right directory, give ", remedy)
        with disk_errors(path):
            size = path.stat().st_size
            self._file = lock(path)  # the directory's own lock may have been removed
        self.close = finalize(self, os.close, self._file)
        if size != 3 * _SLOT:
            self.close()
            raise StorageDamaged(f"{path} is damaged: it has the wrong size for a watermark file")

    @classmethod
    def create(cls, path: Path, identity: bytes, chain: bytes) -> None:
        """Create the watermark file, which records the last acknowledged batch of a journal."""
        first_line = b"%b %d\n" % (_WATERMARK, FORMAT)
        header = first_line + len(identity).to_bytes(2, "big") + _digest(identity) + identity
        assert len(header) <= _SLOT, "the name of a cluster is short"
        slot = cls._slot(identity, 0, chain).ljust(_SLOT, b"\0")
        with open(path, "xb") as file:
            file.write(header.ljust(_SLOT, b"\0") + slot + slot)
            file.flush()
            sync(file.fileno())

    @staticmethod
    def _slot(identity: bytes, sequence: int, chain: bytes) -> bytes:
        content = sequence.to_bytes(8, "big") + chain
        return content + _digest(identity, content)

    def get(self) -> tuple[int, bytes]:
        """Return the sequence number and chain hash of the last acknowledged batch.

        They come from the newest readable of two slots: at most the last can be torn or damaged.
        """
        slots = []
        for start in (_SLOT, 2 * _SLOT):
            with disk_errors(self._path):
                slot = os.pread(self._file, _SLOT, start)
            sequence, chain = int.from_bytes(slot[:8], "big"), slot[8 : 8 + _DIGEST]
            if slot.startswith(self._slot(self._identity, sequence, chain)):
                slots.append((sequence, chain))
        if not slots:
            raise StorageDamaged(
                f"{self._path}: both slots are damaged, so the last acknowledged write is unknown"
            )
        return max(slots)

    def put(self, sequence: int, chain: bytes) -> None:
        """Record that batches up to ``sequence`` are durable and may be acknowledged."""
        slot = self._slot(self._identity, sequence, chain)
        with ignoring_disk_full():
            os.pwrite(self._file, slot, _SLOT * (1 + sequence % 2))

    def sync(self) -> None:
        """Fsync the watermark, so that it also survives a power failure."""
        with ignoring_disk_full():
            sync(self._file)


# --- The journal --------------------------------------------------------------------------------


def _connect(path: Path, *, is_new: bool = False) -> apsw.Connection:
    flags = apsw.SQLITE_OPEN_READWRITE | (apsw.SQLITE_OPEN_CREATE if is_new else 0)
    db = apsw.Connection(str(path), flags=flags)
    try:
        # A clean stop leaves the same files as a crash, and rejected files stay unmodified. This
        # comes before any read, or closing after a failed one would delete the write-ahead log.
        db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, int(not is_new))
        db.pragma("locking_mode", "exclusive")  # no shared memory file, no locks per transaction
        db.pragma("journal_mode", "wal")
        db.pragma("synchronous", "full")
        db.pragma("fullfsync", True)  # for macOS; see ``files.sync``
        db.pragma("wal_autocheckpoint", 0)  # an automatic checkpoint would hide an fsync error
    except BaseException:
        db.close()
        raise
    return db


def _rewrite(path: Path) -> None:
    """Rewrite and fsync a file, if it exists, in case an earlier fsync failed.

    The database file does not need this: its missing pages stay in the write-ahead log until a
    checkpoint succeeds.
    """
    if exists(path):
        file = apsw.VFSFile("", str(path), [apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_WAL, 0])
        try:
            for start in range(0, file.xFileSize(), _PIECE):
                file.xWrite(file.xRead(min(_PIECE, file.xFileSize() - start), start), start)
            file.xSync(apsw.SQLITE_SYNC_FULL)
        finally:
            file.xClose()


def _was_emptied(wal: Path) -> bool:
    """Return whether a write-ahead log is known to begin with the hole that an append leaves."""
    try:
        with wal.open("rb", buffering=0) as file:  # SQLite holds no lock on this one
            return not any(file.read(4))
    except OSError as error:
        if error.errno in NO_DESCRIPTOR_ERRNOS:
            return False
        raise


@contextmanager
def _sqlite_errors(path: Path, *, is_new: bool = False) -> Iterator[None]:
    """Convert SQLite's errors. Only wrong contents or a missing file are reported as corruption.

    The remedy for that is an empty directory, so any other error must not look like it.
    """
    try:
        yield
    except apsw.FullError as error:
        raise DiskFull(f"{path}: {error}") from error
    except apsw.BusyError as error:
        raise StorageError(f"{path} is open in another program: end that one") from error
    except apsw.Error as error:
        is_corrupt = not is_new and (isinstance(error, _WRONG_CONTENTS) or not exists(path))
        kind = StorageDamaged if is_corrupt else StorageError
        raise kind(f"{path} (with its -wal): {error}") from error


def _base_record(identity: bytes, stored: PersistentState, sequence: int, chain: bytes) -> bytes:
    """Encode the journal's row 0, which replaces the compacted rows up to ``sequence``.

    It holds the journal's owner, and the term, vote and snapshot as of that row.
    """
    body = _encode(
        (
            identity,
            _pack_configuration(stored.configuration),
            stored.current_term,
            stored.voted_for,
            None if stored.snapshot is None else _pack_snapshot(stored.snapshot),
            sequence,
            chain,
        )
    )
    return _digest(body) + body


@dataclass(frozen=True, slots=True)
class _Row:
    """The metadata of a journal row, kept in order to delete it once a snapshot covers it."""

    sequence: int
    chain: bytes
    last_index: int
    size: int


class Journal:
    """One server's journal; the module docstring describes the design."""

    def __init__(self, directory: Path, identity: Owner, *, wal_bytes: int) -> None:
        self._path = directory / "journal.db"
        self._owner, self._identity = identity, bytes(identity)
        self._wal_bytes = wal_bytes
        self._rows: deque[_Row] = deque()
        self._garbage: deque[tuple[int, int]] = deque()
        self._end = 0
        """The index of the last entry."""
        self._failure: StorageError | None = None
        self._has_appended = False
        self._watermark = _Watermark(directory / "watermark", identity)
        with ExitStack() as on_failure:  # or the exception would keep the files locked
            on_failure.callback(self._watermark.close)
            with disk_errors(directory / "journal.db-wal"):
                grow(directory / "journal.db-wal", wal_bytes)
            with _sqlite_errors(self._path):
                _rewrite(directory / "journal.db-wal")
                self._db = _connect(self._path)
                on_failure.callback(self._db.close)
            with disk_errors(directory):
                self.last_stamps = self.file_stamps()
                """The result of ``file_stamps`` when the files were last known to be intact."""
            on_failure.pop_all()

    @classmethod
    def create(cls, directory: Path, identity: Owner, configuration: Configuration) -> None:
        """Create the files of an empty journal, durably, in an empty directory."""
        start = _digest(bytes(identity))
        _Watermark.create(directory / "watermark", bytes(identity), start)
        base = _base_record(bytes(identity), PersistentState(configuration=configuration), 0, start)
        path = directory / "journal.db"
        with _sqlite_errors(path, is_new=True), closing(_connect(path, is_new=True)) as db:
            db.execute("CREATE TABLE journal (sequence INTEGER PRIMARY KEY, record BLOB NOT NULL)")
            db.execute("INSERT INTO journal VALUES (0, ?)", (base,))

    def _read_base(self) -> tuple[PersistentState, int, bytes]:
        """Read row 0, the summary of compacted rows: their state, last number and chain hash."""
        row = self._db.execute("SELECT record FROM journal WHERE sequence = 0").fetchone()
        record = row[0] if row else None
        if not isinstance(record, bytes) or record[:_DIGEST] != _digest(record[_DIGEST:]):
            raise StorageDamaged(f"{self._path}: the journal's base (row 0) is damaged")
        identity, configuration, term, voted_for, snapshot, sequence, chain = _decode(
            record[_DIGEST:]
        )
        if identity != self._identity:
            raise StorageDamaged(
                f"{self._path} belongs to [format, cluster, server] {_decode(identity)}, "
                f"not to {_decode(self._identity)}"
            )
        outcome = PersistentState(
            configuration=_unpack_configuration(configuration),
            current_term=term,
            voted_for=voted_for,
            snapshot=None if snapshot is None else _unpack_snapshot(*snapshot),
        )
        return outcome, sequence, chain

    def load(self) -> PersistentState:
        """Replay and verify everything, once. Raises ``StorageDamaged``."""
        acknowledged = self._watermark.get()
        with _sqlite_errors(self._path):
            self._outcome, self.sequence, self._chain = self._read_base()
            base, stored = self.sequence, replace(self._outcome, entries=[])
            matches_watermark = acknowledged[0] < base or acknowledged == (base, self._chain)
            for (verdict,) in self._db.execute("PRAGMA quick_check(1)"):
                if verdict != "ok":
                    raise StorageDamaged(f"{self._path}: {verdict}")
            for sequence, record in self._db.execute(
                "SELECT sequence, record FROM journal WHERE sequence > ? ORDER BY sequence",
                (base,),
            ):
                batch = self._verify(sequence, record)
                self._track_row(batch, len(record))
                for effect in batch:
                    stored.apply(effect)
                matches_watermark = matches_watermark or acknowledged == (sequence, self._chain)
            self._garbage.extend(
                self._db.execute(
                    "SELECT sequence, length(record) FROM journal WHERE sequence BETWEEN 1 AND ?",
                    (base,),
                )
            )
        if not matches_watermark:
            raise StorageDamaged(
                f"{self._path} (with its -wal) lost acknowledged batches: it ends at number "
                f"{self.sequence}, or differs at {acknowledged[0]}, the watermark's position"
            )
        with disk_errors(self._path):
            self._watermark.put(self.sequence, self._chain)
        self._end = stored.first_index + len(stored.entries) - 1
        return stored

    def _verify(self, sequence: int, record: object) -> list[Persist]:
        """Return the batch in a row, which must be the next one in the chain."""
        if sequence != self.sequence + 1:
            raise StorageDamaged(
                f"{self._path}: batch {self.sequence + 1} is missing from the journal"
            )
        if not isinstance(record, bytes) or record[:_DIGEST] != _chain(
            self._chain, sequence, record[_DIGEST:]
        ):
            raise StorageDamaged(f"{self._path}: journal batch {sequence} is damaged")
        self.sequence, self._chain = sequence, record[:_DIGEST]
        return [_unpack(packed) for packed in _decode(record[_DIGEST:])]

    def _track_row(self, batch: Sequence[Persist], size: int) -> None:
        """Update the bookkeeping for a row that was just read or written."""
        last_index = 0
        for effect in batch:
            if isinstance(effect, PersistEntries):
                last_index = max(last_index, effect.first_index + len(effect.entries) - 1)
            else:
                self._outcome.apply(effect)
        self._rows.append(_Row(self.sequence, self._chain, last_index, size))

    def append(self, batch: Sequence[Persist]) -> None:
        """Make a batch durable atomically; see ``SqliteStorage.write`` for the exceptions."""
        if self._failure is not None:
            raise self._failure
        end = self._end_after(batch)
        sequence = self.sequence + 1
        body = _encode([_pack(effect) for effect in batch])
        chain = _chain(self._chain, sequence, body)
        try:
            self._checkpoint_if_due()
            self._commit(sequence, chain + body)
            self._has_appended = True
            self._watermark.put(sequence, chain)
        except (apsw.Error, OSError) as error:
            raise self._failed(error) from error
        self.sequence, self._chain, self._end = sequence, chain, end
        self._track_row(batch, _DIGEST + len(body))

    def _end_after(self, batch: Sequence[Persist]) -> int:
        """Return the index of the last entry once the batch is written.

        Raises ``StorageError`` if entries would follow a gap: the log could not be loaded again.
        """
        end = self._end
        for effect in batch:
            if isinstance(effect, PersistSnapshot):
                end = max(end, effect.snapshot.last_included_index)
            elif isinstance(effect, PersistEntries):
                if effect.first_index > end + 1:
                    raise StorageError(
                        f"{self._path}: a gap in the log: entries from {effect.first_index} on "
                        f"cannot follow after {end}; nothing was written"
                    )
                end = effect.first_index + len(effect.entries) - 1
        return end

    def _commit(self, sequence: int, record: bytes) -> None:
        """Insert a row, and delete some of the rows that the snapshot has made obsolete."""
        insert = "INSERT INTO journal VALUES (?, ?)"
        covered = self._covered_rows()
        if not covered and not self._garbage:
            # With a single statement, the whole transaction including its fsync is one call that
            # releases the GIL.
            self._db.execute(insert, (sequence, record))
            return
        with self._transaction():
            self._db.execute(insert, (sequence, record))
            if covered:
                last = covered[-1]
                base = _base_record(self._identity, self._outcome, last.sequence, last.chain)
                self._db.execute("UPDATE journal SET record = ? WHERE sequence = 0", (base,))
            upto = self._last_row_to_delete(max(DELETED_BYTES_PER_APPEND, 2 * len(record)))
            self._db.execute("DELETE FROM journal WHERE sequence BETWEEN 1 AND ?", (upto,))
        while self._garbage and self._garbage[0][0] <= upto:
            self._garbage.popleft()
        for row in covered:
            self._rows.popleft()
            self._garbage.append((row.sequence, row.size))

    def _covered_rows(self) -> list[_Row]:
        """Find the leading rows that the durable snapshot covers entirely."""
        index = self._outcome.first_index
        return list(takewhile(lambda row: row.last_index < index, self._rows)) if index > 1 else []

    def _last_row_to_delete(self, max_bytes: int) -> int:
        """Return the last obsolete row to delete now, so that about ``max_bytes`` are freed."""
        size = upto = 0
        for upto, row_size in self._garbage:  # noqa: B007 (the last one is used)
            size += row_size
            if size >= max_bytes:
                break
        return upto

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        self._db.execute("BEGIN IMMEDIATE")
        try:
            yield
            self._db.execute("COMMIT")
        except BaseException:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            raise

    def _checkpoint_if_due(self) -> None:
        """Checkpoint the write-ahead log once it is full; the next commit restarts it."""
        if self._db.status(apsw.SQLITE_DBSTATUS_CACHE_WRITE)[0] < self._wal_bytes // _PAGE:
            return
        if self._known_stamps() != self.last_stamps or not self.last_stamps:
            return  # modified externally: it could copy damaged pages before check_files has run
        try:
            self._db.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
        finally:
            self.last_stamps = self._known_stamps()
        self._watermark.sync()
        self._db.status(apsw.SQLITE_DBSTATUS_CACHE_WRITE, reset=True)

    def _failed(self, error: apsw.Error | OSError) -> StorageError:
        """Classify a failed write: a full disk can be retried, all else is fatal (``fsync(2)``)."""
        number = error.errno if isinstance(error, OSError) else self._db.system_errno
        is_write = getattr(error, "extendedresult", 0) == apsw.SQLITE_IOERR_WRITE
        if isinstance(error, apsw.FullError) or (is_write and number in DISK_FULL_ERRNOS):
            return DiskFull(f"{self._path}: {error}")
        self._failure = StorageError(f"{self._path}: {error}")
        return self._failure

    def _known_stamps(self) -> dict[Path, tuple[int, int] | None]:
        """Return ``file_stamps``, or none at all. ``check_files`` then examines the journal."""
        try:
            return self.file_stamps()
        except OSError:
            return {}

    def file_stamps(self) -> dict[Path, tuple[int, int] | None]:
        """Return for each file a stamp that changes if it is tampered with; ``None`` if missing.

        Raises ``OSError`` if that is unknown: a failed call does not show that data is lost.
        """
        stamps: dict[Path, tuple[int, int] | None] = {}
        for path in map(self._path.with_name, ("watermark", "journal.db", "journal.db-wal")):
            stamps[path] = None
            with suppress(FileNotFoundError, NotADirectoryError):
                stat = path.stat()
                size = min(stat.st_size, self._wal_bytes)
                if self._has_appended and path.name.endswith("-wal"):
                    size = 0 if _was_emptied(path) else size
                stamps[path] = stat.st_ino, stat.st_ctime_ns if path == self._path else size
        return stamps

    def reopen(self) -> Journal:
        """Reopen the journal as the next start would, and verify that it is exactly as written."""
        self.close()
        reopened = Journal(self._path.parent, self._owner, wal_bytes=self._wal_bytes)
        try:
            reopened.load()
            if reopened._chain != self._chain:
                raise StorageDamaged(f"{self._path} differs from what this node wrote")
        except BaseException:
            reopened.close()
            raise
        return reopened

    def close(self) -> None:
        """Close the files; appended batches are already durable."""
        self._db.close()
        self._watermark.close()
