"""The backup file format: the state of a cluster in one file, outside any data directory.

A file is two lines of text, a line of JSON, and the contents:

    checked-raft saved snapshot 1
    <sha256 of the next line>
    {"cluster": ..., "index": ..., "size": ..., "sha256": ..., ...}
    <the chunks of the state machine, each after its length>

So ``head -3`` identifies a file, a digest covers every byte, and an error can name the corrupt
part. The digests detect corruption, not tampering: anyone who can write the file can forge them. So
no length in it is trusted beyond the file's size, and it is loaded into a scratch state machine
before anything is created from it (``impl/consensus/backup/restore.py``).
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from pathlib import Path
from stat import S_ISDIR
from tempfile import NamedTemporaryFile
from typing import IO, Annotated

import msgspec

from impl.consensus.storage.files import (
    StorageDamaged,
    StorageError,
    disk_errors,
    is_present,
    publish,
)
from impl.consensus.storage.snapshots import chunks_in

FORMAT = 1
MAX_LINE = 1 << 16
"""The maximum size of a header line, which also bounds the number of members."""

_MAGIC = b"checked-raft saved snapshot "
_COMPRESSED = {
    b"\x1f\x8b": "gzip",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\xfd7zXZ": "xz",
    b"BZh": "bzip2",
    b"PK\x03\x04": "zip",
}
"""The first bytes of the files that the usual compression programs write."""
_PIECE = 1 << 20
_Natural = Annotated[int, msgspec.Meta(ge=0, le=2**62)]
_Positive = Annotated[int, msgspec.Meta(ge=1, le=2**62)]


class SnapshotMetadata(
    msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """The metadata of a saved snapshot."""

    cluster: str
    member: _Positive
    """The member whose state was saved."""
    index: _Positive
    """The index of the last log entry that the snapshot covers."""
    term: _Positive
    """The term of that entry."""
    members: list[_Positive]
    """The members at that entry (C_old during joint consensus)."""
    joining: list[_Positive] | None
    """The members of C_new during joint consensus, otherwise ``None``."""
    keys: _Natural
    saved_at: str
    """The time of saving in ISO 8601, with the UTC offset."""
    version: str
    size: _Natural
    """The size of the contents, in bytes."""
    sha256: str
    """The digest of the contents."""
    application: str = ""
    """The application name of an embedded member; empty for the key-value store."""

    @property
    def saved_at_ms(self) -> int:
        """``saved_at`` in Unix milliseconds. Raises ``ValueError`` if it is malformed."""
        return int(1000 * datetime.fromisoformat(self.saved_at).timestamp())


@dataclass(frozen=True, slots=True)
class VerifiedSnapshot:
    """A saved snapshot whose size and digests have been verified."""

    path: Path
    about: SnapshotMetadata
    size: int
    """The size of the whole file, in bytes."""
    sha256: str
    """The digest of the whole file, as ``sha256sum`` prints it."""

    def chunks(self) -> Iterator[bytes]:
        """Yield the chunks of the state machine."""
        with disk_errors(self.path), open(self.path, "rb") as file:
            file.seek(self.size - self.about.size)
            yield from chunks_in(self.path, file, self.about.size)


def head(about: SnapshotMetadata) -> bytes:
    """Return the header of a backup file: the format version, a digest, and the metadata."""
    line = msgspec.json.encode(about)
    return b"%b%d\n%b\n%b\n" % (_MAGIC, FORMAT, sha256(line).hexdigest().encode(), line)


def verify(path: Path) -> VerifiedSnapshot:
    """Check a file's size and digests. Raises ``StorageDamaged``, naming the corrupt part."""
    whole, contents, size = sha256(), sha256(), 0
    with disk_errors(path), open(path, "rb") as file:
        if not file.seekable():
            raise StorageError(f"{path} is a pipe, and cannot be read twice: write it to a file")
        about = _read_head(path, file)
        start = file.tell()
        file.seek(0)
        whole.update(file.read(start))
        while piece := file.read(_PIECE):
            size += len(piece)
            whole.update(piece)
            contents.update(piece)
    if size < about.size:
        raise StorageDamaged(f"{path} is truncated: {size} of {about.size} bytes of contents")
    if size > about.size:
        raise StorageDamaged(f"{path} is damaged: {size - about.size} bytes follow its contents")
    if contents.hexdigest() != about.sha256:
        raise StorageDamaged(f"{path}: the contents are damaged, their sha256 does not match")
    return VerifiedSnapshot(path, about, start + size, whole.hexdigest())


def _read_head(path: Path, file: IO[bytes]) -> SnapshotMetadata:
    first, digest, line = (file.readline(MAX_LINE) for _ in range(3))
    for magic, program in _COMPRESSED.items():
        if first.startswith(magic):
            raise StorageDamaged(f"{path} is compressed with {program}: decompress it first")
    if not first.startswith(_MAGIC):
        raise StorageDamaged(f"{path} is not a saved snapshot, or its first line is damaged")
    if first.endswith(b"\r\n"):
        raise StorageDamaged(f"{path} is damaged: its line ends became CRLF; copy it as binary")
    number = first.removeprefix(_MAGIC).removesuffix(b"\n")
    if number != b"%d" % FORMAT:
        written = number[:20].decode(errors="backslashreplace")
        raise StorageDamaged(
            f"{path} has format {written!r}, and this version reads format {FORMAT}: it is "
            "damaged, or another version saved it"
        )
    if digest != sha256(line.removesuffix(b"\n")).hexdigest().encode() + b"\n":
        raise StorageDamaged(f"{path}: the saved snapshot's header (lines 2 and 3) is damaged")
    try:
        return msgspec.json.decode(line, type=SnapshotMetadata)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise StorageDamaged(
            f"{path}: the saved snapshot's header cannot be read: {error}"
        ) from None


@contextmanager
def new_file(path: Path) -> Iterator[IO[bytes]]:
    """Create a file of mode 0600 atomically, without overwriting an existing one.

    Raises ``OSError``.
    """
    if is_present(path):
        raise FileExistsError(f"{path} exists already")
    if not (is_present(path.parent) and S_ISDIR(path.parent.stat().st_mode)):
        raise FileNotFoundError(f"{path}: there is no directory {path.parent}")
    with NamedTemporaryFile(prefix=f".{path.name}.", dir=path.parent, delete=False) as file:
        draft = Path(file.name)
        try:
            yield file
            publish(file, path)
        finally:
            draft.unlink(missing_ok=True)
