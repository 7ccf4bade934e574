"""Snapshot files: written in chunks, named by their digest, and created atomically (§7).

A file is a header followed by length-prefixed chunks. Its *reference*, which the log and the
messages carry in ``Snapshot.data``, is its digest and its size. A file is written under a temporary
name, fsynced, and renamed to its digest. A referenced file is therefore complete, and reading it
detects corruption. A file is removed once the reference that replaces it is durable.
"""

import logging
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from hashlib import file_digest, sha256
from pathlib import Path
from typing import IO, BinaryIO

from impl.consensus.storage.files import (
    StorageDamaged,
    StorageError,
    disk_errors,
    exists,
    publish,
    sync,
    sync_directory,
)

log = logging.getLogger("impl.storage.snapshots")

_MAGIC = b"checked-raft snapshot 1\n"
_PIECE = 1 << 20
SYNC_BYTES = 4 << 20
"""The bytes between two fsyncs, which bounds how long a snapshot can delay the journal."""
_TAKEN = "taken.part"
_LENGTH = 4
_SIZE = 8


@dataclass(frozen=True, slots=True)
class Reference:
    """Identifies a snapshot file by its digest and size."""

    digest: bytes
    size: int

    def __bytes__(self) -> bytes:
        """Encode the reference for ``Snapshot.data``."""
        return self.digest + self.size.to_bytes(_SIZE, "big")

    @classmethod
    def of(cls, data: bytes) -> Reference:
        """Decode ``Snapshot.data``. Raises ``StorageDamaged`` if it is not a reference."""
        if len(data) != sha256().digest_size + _SIZE:
            raise StorageDamaged(f"{data!r} is not a snapshot reference")
        return cls(data[:-_SIZE], int.from_bytes(data[-_SIZE:], "big"))


class ChunkWriter:
    """Appends length-prefixed chunks to a file, and keeps a running digest."""

    def __init__(self, path: Path, file: IO[bytes], header: bytes = b"") -> None:
        self._path = path
        self._file = file
        self._digest = sha256()
        self._size = 0
        self._put(header)

    def _put(self, data: bytes) -> None:
        self._digest.update(data)
        self._size += len(data)
        with disk_errors(self._path):
            self._file.write(data)

    def write(self, chunk: bytes) -> None:
        """Append one chunk; raises ``DiskFull`` or another ``StorageError``."""
        self._put(len(chunk).to_bytes(_LENGTH, "big"))
        self._put(chunk)

    @property
    def reference(self) -> Reference:
        """The reference of the bytes written so far."""
        return Reference(self._digest.digest(), self._size)


def chunks_in(path: Path, file: IO[bytes], size: int) -> Iterator[bytes]:
    """Yield the chunks in the next ``size`` bytes of a file. Raises ``StorageDamaged``.

    Lengths are checked against ``size``, so a corrupt one cannot cause a huge allocation.
    """
    while size > 0:
        length = int.from_bytes(file.read(_LENGTH), "big")
        size -= _LENGTH + length
        if size < 0:
            raise StorageDamaged(f"{path} is damaged: a chunk goes beyond its end")
        yield file.read(length)


class SnapshotFileWriter(ChunkWriter):
    """Writes a snapshot file, which gets its final name only in ``finish``."""

    def __init__(self, directory: Path, header: bytes, sync_bytes: int) -> None:
        self._directory, self._sync_bytes = directory, sync_bytes
        path = directory / _TAKEN
        with disk_errors(path):
            file = open(path, "wb", buffering=_PIECE)  # noqa: SIM115 (closed below)
        super().__init__(path, file, header)

    def write(self, chunk: bytes) -> None:
        """Append one chunk, and fsync after every ``sync_bytes``."""
        steps = self._size // self._sync_bytes
        super().write(chunk)
        if self._size // self._sync_bytes > steps:
            with disk_errors(self._path):
                self._file.flush()
                sync(self._file.fileno())

    def finish(self) -> bytes:
        """Make the file durable, and return its reference."""
        reference = self.reference
        with disk_errors(self._path):
            publish(self._file, self._directory / reference.digest.hex())
        return bytes(reference)

    def abort(self) -> None:
        """Close and remove the partial file."""
        with suppress(OSError):  # closing flushes the buffer, and the disk may be full
            self._file.close()
        with suppress(OSError):  # if this fails, the next snapshot overwrites the file
            self._path.unlink()


class SnapshotFileReceiver:
    """A snapshot file that arrives in pieces, perhaps over several connections."""

    def __init__(self, directory: Path, reference: Reference) -> None:
        self.reference = reference
        self._target = directory / reference.digest.hex()
        self._path = self._target.with_suffix(".part")
        self.is_complete = exists(self._target)
        """Whether the file already exists, so that there is nothing to receive."""
        self._file: BinaryIO | None = None
        self._has_finished = False
        self.offset = reference.size
        """The number of bytes received; the transfer resumes there."""
        if not self.is_complete:
            with disk_errors(self._path):
                self._file = open(self._path, "ab")  # noqa: SIM115 (closed below)
                self.offset = self._file.tell()

    def write(self, offset: int, chunk: bytes) -> None:
        """Append a piece; one that does not begin where the last one ended is ignored."""
        remaining = self.reference.size - self.offset
        if self._file is None or offset != self.offset or len(chunk) > remaining:
            return
        with disk_errors(self._path):
            self._file.write(chunk)
        self.offset += len(chunk)

    def finish(self) -> None:
        """Verify the file and make it durable. On ``StorageError``, it must be received again.

        After a failed fsync the partial file may only appear to be intact: see
        ``impl/consensus/storage/journal.py``.
        """
        self._has_finished = True
        if self._file is None:
            _require_exists(self._target)  # it may have been removed before it was announced
            with disk_errors(self._target):  # the fsync after its rename may have failed
                sync_directory(self._target.parent)
            return
        try:
            with disk_errors(self._path):
                self._file.flush()
                _verify(self._path, self.reference)
                publish(self._file, self._target)
        except StorageError:
            self.close()
            with disk_errors(self._path):  # a full disk may even fail an unlink
                self._path.unlink(missing_ok=True)
            raise

    def leaves_resumable(self, path: Path) -> bool:
        """Return whether this is its partial file, and no fsync of that can have failed."""
        return path == self._path and not self._has_finished

    def close(self) -> None:
        """Close the file, keeping the received part so that the transfer can resume."""
        if self._file is not None:
            with suppress(OSError):  # closing writes what is buffered
                self._file.close()


@dataclass(eq=False)
class Announcement:
    """A file that is about to be finished."""

    data: bytes | None

    def withdraw(self) -> None:
        """Note that it was not finished. It stays in its list, which another thread shortens."""
        self.data = None


class SnapshotFiles:
    """The snapshot files of one server."""

    def __init__(self, directory: Path, *, cluster_id: str) -> None:
        self._directory = directory
        self._header = (_MAGIC + cluster_id.encode() + b"\n").ljust(128, b"\0")
        self._verified_mtime: dict[bytes, int] = {}
        self._suspect: bytes | None = None
        self._announced: list[Announcement] = []
        """The files that may yet become the node's snapshot, oldest first."""
        self._receiver: SnapshotFileReceiver | None = None
        self._sent, self._sent_digest = (b"", 0), sha256()
        """The file that was last read from its start, how far, and the digest of that part."""
        self._make_directory()

    def _make_directory(self) -> None:
        """Create the directory if it is missing, but not its parent."""
        with disk_errors(self._directory):
            if not exists(self._directory):
                self._directory.mkdir(mode=0o700)
                sync_directory(self._directory.parent)

    def begin(self, sync_bytes: int = SYNC_BYTES) -> SnapshotFileWriter:
        """Begin a new file; only one may be written at a time."""
        self._make_directory()
        return SnapshotFileWriter(self._directory, self._header, sync_bytes)

    def receive(self, data: bytes) -> SnapshotFileReceiver:
        """Open a receiver for a file from another server, and discard other partial downloads.

        Only a download of this process resumes. An earlier one may have ended in a failed fsync.
        """
        reference, last = Reference.of(data), self._receiver
        self._make_directory()
        with disk_errors(self._directory):
            for path in self._directory.glob("*.part"):
                is_wanted = path.stem == reference.digest.hex()
                resumes = is_wanted and last is not None and last.leaves_resumable(path)
                if not resumes and path.name != _TAKEN:
                    path.unlink()
        self._receiver = SnapshotFileReceiver(self._directory, reference)
        return self._receiver

    def read(self, data: bytes, offset: int, size: int) -> bytes:
        """Return a piece of a file, to be sent to another server, which verifies it.

        A disk can corrupt a file without changing its time stamp. So the pieces are hashed here,
        and a file that turns out wrong or unreadable is verified by the next call of ``has``.
        """
        reference = Reference.of(data)
        path = self._path(reference)
        try:
            with disk_errors(path), open(path, "rb") as file:
                file.seek(offset)
                piece = file.read(size)
        except StorageError:
            self._suspect = data
            raise
        if offset == 0:
            self._sent, self._sent_digest = (data, 0), sha256()
        if self._sent == (data, offset):
            self._sent = data, offset + len(piece)
            self._sent_digest.update(piece)
        is_short = len(piece) < min(size, reference.size - offset)
        is_complete = self._sent == (data, reference.size)
        if is_short or (is_complete and self._sent_digest.digest() != reference.digest):
            self._suspect = data
        return piece

    def has(self, data: bytes) -> bool:
        """Return whether the file is intact. It is read only if it was written to or is suspect."""
        try:
            changed_at = self._path(Reference.of(data)).stat().st_mtime_ns
            if self._verified_mtime.get(data, changed_at) != changed_at or self._suspect == data:
                self.verify(data)
                self._suspect = None
        except FileNotFoundError, StorageError:
            return False
        self._verified_mtime = {data: changed_at}
        return True

    def verify(self, data: bytes) -> None:
        """Read a whole file; raises ``StorageDamaged`` if it is missing or changed."""
        reference = Reference.of(data)
        _verify(self._path(reference), reference)

    def chunks(self, data: bytes) -> Iterator[bytes]:
        """Yield the chunks of a file that was verified."""
        reference = Reference.of(data)
        path = self._path(reference)
        _require_exists(path)
        with disk_errors(path), open(path, "rb") as file:
            if file.read(len(self._header)) != self._header:
                raise StorageDamaged(
                    f"snapshot {path} belongs to another cluster or has another format"
                )
            yield from chunks_in(path, file, reference.size - len(self._header))

    def announce(self, data: bytes) -> Announcement:
        """Note that a file is about to be finished, so that ``remove_before`` spares it."""
        self._announced.append(announcement := Announcement(data))
        return announcement

    def remove_before(self, data: bytes | None) -> None:
        """Remove all complete files but this one, which is durable, and those announced after it.

        Raft never adopts a snapshot after one that was finished later. So this also removes a
        node's own snapshot that its leader's has overtaken, and a download that came too late.
        """
        if data is not None and data in (announced := self._announced_data()):
            del self._announced[: announced.index(data) + 1]
        try:
            for path in [*self._directory.iterdir()]:
                # Another thread may announce a file at any time.
                spared = filter(None, (data, *self._announced_data()))
                kept = [self._path(Reference.of(each)) for each in spared]
                if path not in kept and len(path.name) == 2 * sha256().digest_size:
                    path.unlink(missing_ok=True)
        except OSError as error:
            log.warning("cannot delete an old snapshot, which stays until the next one: %s", error)

    def _announced_data(self) -> list[bytes | None]:
        return [announcement.data for announcement in self._announced]

    def _path(self, reference: Reference) -> Path:
        return self._directory / reference.digest.hex()


def _require_exists(path: Path) -> None:
    if not exists(path):
        raise StorageDamaged(f"snapshot {path} is missing")


def _verify(path: Path, reference: Reference) -> None:
    """Raise ``StorageDamaged`` unless the file is the one that ``reference`` names."""
    _require_exists(path)
    with disk_errors(path), open(path, "rb") as file:
        actual = Reference(file_digest(file, sha256).digest(), file.tell())
    if actual != reference:
        raise StorageDamaged(f"snapshot {path} is damaged")
