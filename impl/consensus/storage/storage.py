"""The persistent state of one server: term, vote, log and snapshots.

A directory (mode 0700) contains ``lock``, ``store/`` (the journal:
``impl/consensus/storage/journal.py``) and ``snapshots/`` (``impl/consensus/storage/snapshots.py``).
Every file in these names the cluster, the server that it belongs to (a snapshot may come from
another one) and the format. A missing, corrupt or foreign file causes an error that names it; a
write interrupted by a crash is rolled back. ``lock`` holds a process ID once a store exists, so a
deleted store is detected.
"""

import logging
import os
import shutil
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from stat import S_ISDIR
from zlib import crc32

from impl.consensus.storage.application_marker import bind_directory
from impl.consensus.storage.files import (
    DiskFull,
    StorageDamaged,
    StorageError,
    disk_errors,
    exists,
    is_signed,
    lock,
    make_directory,
    replace_file,
    sign,
    sync,
    sync_directory,
)
from impl.consensus.storage.journal import (
    Journal,
    Owner,
    PersistentState,
    require_identity,
    requires_identity,
)
from impl.consensus.storage.snapshots import SnapshotFiles
from spec.events import Persist, PersistSnapshot
from spec.state import Configuration, ServerId

log = logging.getLogger("impl.storage.storage")

WAL_BYTES = 4 << 20
"""The journal's write-ahead log is checkpointed when it reaches about this size."""


def open_storage(
    directory: Path,
    *,
    cluster_id: str,
    server_id: ServerId,
    configuration: Configuration,
    wal_bytes: int = WAL_BYTES,
    application: str | None = None,
) -> SqliteStorage:
    """Open the storage in ``directory``, and create it first if there is none.

    ``configuration`` is the initial one, and is used only for a new directory. ``application``,
    if given, is the kind of state machine that the directory has to be for. Raises
    ``DirectoryInUse`` if another process has locked the directory, or ``StorageDamaged``.
    """
    with disk_errors(directory):
        if exists(directory) and not S_ISDIR(directory.stat().st_mode):
            raise StorageError(f"{directory} is not a directory")
        make_directory(directory, 0o700)
        with suppress(PermissionError):  # another user's volume; the subfolders have this mode
            directory.chmod(0o700)
    with disk_errors(directory / "lock"):
        locked = lock(directory / "lock")
    try:
        if application is not None:
            bind_directory(directory, application)
        identity = Owner(cluster_id=cluster_id, server_id=server_id)
        store = directory / "store"
        snapshots = SnapshotFiles(directory / "snapshots", cluster_id=cluster_id)
        with disk_errors(directory):
            if not exists(store):
                if is_signed(locked) or any(directory.glob("snapshots/*")):
                    raise StorageDamaged(f"{store} is missing, though a node has used {directory}")
                log.info("%s has no data yet", directory.absolute())
                _create(store, identity, configuration)
            sync_directory(directory)  # an earlier process may have failed to fsync it
            journal = Journal(store, identity, wal_bytes=wal_bytes)
            try:
                sign(locked)
            except OSError:
                journal.close()
                raise
        return SqliteStorage(directory, locked, journal, snapshots)
    except BaseException:
        os.close(locked)
        raise


def _create(store: Path, identity: Owner, configuration: Configuration) -> None:
    """Create an empty journal atomically."""
    new = store.with_suffix(".new")
    with disk_errors(store):
        if exists(new):
            shutil.rmtree(new)
        new.mkdir(mode=0o700)
        Journal.create(new, identity, configuration)
        sync_directory(new)
        new.rename(store)


def _line(content: bytes) -> bytes:
    return b"%08x %b\n" % (crc32(content), content)


def _read_line(path: Path) -> bytes | None:
    """Return the content of a one-line file with a CRC; ``None`` if it is missing or corrupt."""
    if not exists(path):
        return None
    with disk_errors(path):
        checksum, _, content = path.read_bytes().partition(b"\n")[0].partition(b" ")
    return content if checksum == b"%08x" % crc32(content) else None


class SqliteStorage:
    """The disk of one server, in a directory; made by ``open_storage``."""

    def __init__(
        self, directory: Path, locked: int, journal: Journal, snapshots: SnapshotFiles
    ) -> None:
        self._marks = directory / "store" / "marks"
        self._identity = directory / "store" / "identity"
        self._identity_content: bytes | None = None
        self._identity_lock = threading.RLock()
        self.gone: Path | None = None
        """The part of the journal that was removed or corrupted while it was open, if any."""
        self.lacks_snapshot = False
        """Whether the snapshot file was removed or modified."""
        self._lock: int | None = locked
        self._journal = journal
        self._snapshots = snapshots
        self._snapshot: bytes | None = None
        self.snapshot_index = 0
        """The last entry that the durable snapshot covers."""
        self.begin_snapshot = snapshots.begin
        self.announce_snapshot = snapshots.announce
        self.read_snapshot = snapshots.read
        self.receive_snapshot = snapshots.receive
        self.snapshot_chunks = snapshots.chunks

    def load(self) -> PersistentState:
        """Load and verify everything that was persisted; call this once, before ``write``."""
        stored = self._journal.load()
        self._snapshot = None if stored.snapshot is None else stored.snapshot.data
        self.snapshot_index = stored.first_index - 1
        if self._snapshot is not None:
            self._snapshots.verify(self._snapshot)
        self._snapshots.remove_before(self._snapshot)
        return stored

    def write(self, batch: Sequence[Persist]) -> None:
        """Make a batch durable, atomically and in order; call it from one worker thread.

        Raises ``DiskFull`` if nothing was written and the batch may be retried. After any other
        ``StorageError`` the server must stop, since the state of the disk is unknown.
        """
        if self.gone is not None:
            raise DiskFull(f"{self.gone} is gone, so the node cannot write to its data directory")
        self._journal.append(batch)
        for effect in batch:
            if isinstance(effect, PersistSnapshot):
                self.snapshot_index = effect.snapshot.last_included_index
                self._snapshot = effect.snapshot.data
        if any(isinstance(effect, PersistSnapshot) for effect in batch):
            self._snapshots.remove_before(self._snapshot)

    @property
    def journal_bytes(self) -> int:
        """The size of the journal's files."""
        with suppress(OSError):
            return sum(file.stat().st_size for file in self._marks.parent.glob("*.db*"))
        return 0

    def check_files(self) -> None:
        """Check that a restart would find all written data; call this on the writing thread.

        Raises ``StorageError`` if a restart could not open the files.
        """
        with disk_errors(self._marks.parent):
            for path in (self._marks.parent, *self._journal.last_stamps):
                with suppress(FileNotFoundError, NotADirectoryError):
                    if path.stat() and not os.access(path, os.R_OK | os.W_OK):
                        raise StorageError(f"{path} cannot be written")
            with suppress(FileNotFoundError, NotADirectoryError):
                os.close(os.open(self._marks, os.O_WRONLY))  # a failed disk reports an error here
            if (stamps := self._journal.file_stamps()) != self._journal.last_stamps:
                self._examine(stamps)
            if self._identity_content and not self.gone:
                self._repair_identity(self._identity_content)
            has_snapshot = self.gone or not self._snapshot or self._snapshots.has(self._snapshot)
            self.lacks_snapshot = not has_snapshot

    def _examine(self, found: dict[Path, tuple[int, int] | None]) -> None:
        """Reopen a journal that was modified externally, and stop writing unless it is intact."""
        missing = [path for path, stamp in found.items() if stamp is None]
        self._journal.last_stamps = found
        try:
            if not missing:
                self._journal = self._journal.reopen()
            self.gone = missing[0] if missing else None
        except StorageError as error:
            was_gone, self.gone = self.gone, self._marks.parent
            if not isinstance(error, StorageDamaged):
                self._journal.last_stamps = {}  # examine it again next time: the disk may recover
                raise
            if was_gone is None:
                log.error("the journal was modified externally and cannot be reopened: %s", error)

    def read_identity(self) -> bytes | None:
        """Return the content last passed to ``write_identity``, or ``None`` if there is none.

        Raises ``StorageDamaged`` if the directory has a cluster ID and the file is not intact.
        """
        with disk_errors(self._identity):
            sync_directory(self._identity.parent)  # its writer may have failed to fsync
        self._identity_content = _read_line(self._identity)
        if not self._identity_content and requires_identity(self._identity.with_name("watermark")):
            raise StorageDamaged(f"{self._identity} is missing or damaged")
        return self._identity_content

    def write_identity(self, content: bytes, *, has_cluster: bool) -> None:
        """Replace the file ``identity`` atomically and durably; see ``identity_files``."""
        with self._identity_lock, disk_errors(self._identity):
            replace_file(self._identity, _line(content))
            self._identity_content = content
            if has_cluster:
                require_identity(self._identity.with_name("watermark"))

    def _repair_identity(self, content: bytes) -> None:
        """Rewrite the identity file if it was removed or modified."""
        with self._identity_lock:
            if content is self._identity_content and _read_line(self._identity) != content:
                self.write_identity(content, has_cluster=False)

    def read_marks(self) -> bytes | None:
        """Read the file of records that detect data loss; ``None`` if missing or corrupt."""
        content = _read_line(self._marks)
        if content is None and exists(self._marks):
            log.warning("%s is damaged, and is replaced by an empty one", self._marks)
        return content

    def write_marks(self, content: bytes, *, is_durable: bool) -> None:
        """Overwrite the file of records that detect data loss, in place so as to need no space."""
        if self.gone is not None:
            return
        with disk_errors(self._marks):
            is_new = not exists(self._marks)
            with open(self._marks, "wb" if is_new else "r+b") as file:
                file.write(_line(content))
                file.flush()
                if is_durable:
                    sync(file.fileno())
            if is_new:
                sync_directory(self._marks.parent)

    def close(self) -> None:
        """Close all files; what was written stays durable."""
        self._journal.close()
        locked, self._lock = self._lock, None
        if locked is not None:
            os.close(locked)
