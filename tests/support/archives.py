"""Extract the tar archives that the tests keep or make."""

import tarfile
from functools import cache
from pathlib import Path
from typing import BinaryIO


def extract(archive: Path | BinaryIO, directory: Path, only: tuple[str, ...] = ("",)) -> Path:
    """Extract the files whose paths begin with one of ``only``, and return the directory.

    Unlike ``extractall``, it decompresses an archive once for all tests, and writes sparse files.
    """
    for member, content in _cached(archive) if isinstance(archive, Path) else _read(archive):
        if not member.name.startswith(only):
            continue
        path = directory / member.name
        if member.isdir():
            path.mkdir(parents=True, exist_ok=True)
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("wb") as file:
                file.write(content)
                file.truncate(member.size)
            path.chmod(member.mode)
    return directory


@cache
def _cached(archive: Path) -> list[tuple[tarfile.TarInfo, bytes]]:
    with archive.open("rb") as file:
        return _read(file)


def _read(file: BinaryIO) -> list[tuple[tarfile.TarInfo, bytes]]:
    """Return the members without their final zeros, which are most of a write-ahead log."""
    with tarfile.open(fileobj=file) as archive:
        return [
            (member, b"" if member.isdir() else archive.extractfile(member).read().rstrip(b"\0"))
            for member in archive
        ]
