"""Checkpoints: a long search can be stopped or killed, and continue later where it was.

A checkpoint is a directory of three files. ``levels`` grows as the search does. ``tables-N`` holds
the arrays of the tables and of the visited set as they are, and the new states of the unfinished
level. ``manifest.json`` names both with lengths and checksums and is replaced in one step, so there
is always one whole checkpoint, whenever the process dies.

No value of the model is stored, only the questions that the model was asked, in order. A resumed
search asks them again. That gives every state and message the same number as before, and shows at
once if the rules have changed.
"""

from __future__ import annotations

import json
import math
import os
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from io import FileIO
from pathlib import Path
from typing import Any

import numpy as np

from model_check.engine.visited import Words, bytes_of, checksum_of

FORMAT = 4
MANIFEST = "manifest.json"
LEVELS = "levels"
BYTES_AT_ONCE = 1 << 24


class CheckpointError(Exception):
    """A checkpoint cannot be made or used; the message says why and what to do, in one line."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoints:
    """Where a search keeps what it needs to continue after it was stopped or killed."""

    directory: Path
    resume: bool = False
    """Continue from the checkpoint in the directory, instead of beginning one."""
    interval_s: float = 1.0
    """At least this long between two; more if making one takes more than a twentieth of it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Saved:
    """What a checkpoint holds besides the levels."""

    subject: dict[str, Any]
    """What was explored, and how: must be equal to go on."""
    numbers: dict[str, Any]
    """Counters and positions."""
    arrays: list[Words]
    levels_bytes: int
    levels_checksum: int


class Schedule:
    """When the next checkpoint is due."""

    def __init__(self, interval_s: float) -> None:
        """The first one is due at once, the next ones at least ``interval_s`` apart."""
        self._interval_s = interval_s
        self._last = -math.inf

    @property
    def is_due(self) -> bool:
        """Is it time for one?"""
        return time.monotonic() - self._last > self._interval_s

    @contextmanager
    def making(self) -> Iterator[None]:
        """Measure how long making one takes: the interval is at least twenty times as long."""
        began = time.monotonic()
        yield
        self._last = time.monotonic()
        self._interval_s = max(self._interval_s, 20 * (self._last - began))


class Directory:
    """The directory of one checkpoint."""

    def __init__(self, path: Path) -> None:
        """Use ``path``, which need not exist."""
        self.path = path

    def is_used(self) -> bool:
        """Is there a checkpoint?"""
        return (self.path / MANIFEST).exists()

    def open_levels(self) -> FileIO:
        """The file of levels, for reading and writing; made if it is not there."""
        try:
            self.path.mkdir(parents=True, exist_ok=True)
            return FileIO(self.path / LEVELS, "r+" if (self.path / LEVELS).exists() else "w+")
        except OSError as error:
            raise CheckpointError(f"checkpoint {self.path}: {error.strerror}") from None

    def save(self, saved: Saved) -> None:
        """Replace the checkpoint in one step. The levels must have been written before."""
        try:
            self._save(saved)
        except OSError as error:
            raise CheckpointError(f"checkpoint {self.path}: {error.strerror}") from None

    def _save(self, saved: Saved) -> None:
        number = self._last_number() + 1
        name = f"tables-{number}"
        with (self.path / LEVELS).open("rb") as levels:
            os.fsync(levels.fileno())
        with (self.path / name).open("wb") as file:
            for array in saved.arrays:
                file.write(bytes_of(array))
            file.flush()
            os.fsync(file.fileno())
        manifest = {
            "format": FORMAT,
            "subject": saved.subject,
            "numbers": saved.numbers,
            "tables": name,
            "arrays": [[str(array.dtype), array.size] for array in saved.arrays],
            "tables_checksum": checksum_of(saved.arrays),
            "levels_bytes": saved.levels_bytes,
            "levels_checksum": saved.levels_checksum,
        }
        text = json.dumps(manifest)
        whole = json.dumps({"checksum": zlib.crc32(text.encode()), "manifest": text})
        new = self.path / f"{MANIFEST}.new"
        with new.open("w", encoding="utf-8") as out:
            out.write(whole)
            out.flush()
            os.fsync(out.fileno())
        new.replace(self.path / MANIFEST)
        folder = os.open(self.path, os.O_RDONLY)
        os.fsync(folder)
        os.close(folder)
        self._remove(but=name)

    def _last_number(self) -> int:
        numbers = [p.name.removeprefix("tables-") for p in self.path.glob("tables-*")]
        return max((int(n) for n in numbers if n.isdecimal()), default=0)

    def _remove(self, *, but: str) -> None:
        for path in self.path.glob("tables-*"):
            if path.name != but:
                path.unlink()

    def clear(self) -> None:
        """Remove the checkpoint: it is not needed any more."""
        for name in (MANIFEST, f"{MANIFEST}.new", LEVELS):
            (self.path / name).unlink(missing_ok=True)
        self._remove(but="")

    def load(self, subject: dict[str, Any]) -> Saved:
        """The checkpoint, if it is whole and about ``subject``; raises ``CheckpointError``."""
        try:
            manifest = self._manifest()
            self._compare(manifest["subject"], subject)
            arrays = self._arrays(manifest)
            self._verify_levels(manifest)
            return Saved(
                subject=subject,
                numbers=manifest["numbers"],
                arrays=arrays,
                levels_bytes=manifest["levels_bytes"],
                levels_checksum=manifest["levels_checksum"],
            )
        except FileNotFoundError as error:
            name = Path(str(error.filename)).name
            if name == MANIFEST:
                raise CheckpointError(f"there is no checkpoint in {self.path}") from None
            raise self._damaged(name) from None
        except OSError as error:
            raise CheckpointError(f"checkpoint {self.path}: {error.strerror}") from None

    def _damaged(self, name: str) -> CheckpointError:
        return CheckpointError(f"checkpoint {self.path}: {name} is damaged; begin again without it")

    def _manifest(self) -> dict[str, Any]:
        try:
            whole = json.loads((self.path / MANIFEST).read_text(encoding="utf-8"))
            text = whole["manifest"]
            if zlib.crc32(text.encode()) != whole["checksum"]:
                raise self._damaged(MANIFEST)
            manifest: dict[str, Any] = json.loads(text)
        except (ValueError, KeyError, TypeError, AttributeError):
            raise self._damaged(MANIFEST) from None
        if manifest["format"] != FORMAT:
            raise CheckpointError(
                f"checkpoint {self.path}: it has format {manifest['format']}, this program writes "
                f"and reads {FORMAT}; begin again without it"
            )
        return manifest

    def _compare(self, theirs: dict[str, Any], ours: dict[str, Any]) -> None:
        for name in ours:
            if theirs.get(name) != ours[name]:
                raise CheckpointError(
                    f"checkpoint {self.path}: it has {name} {theirs.get(name)!r}, this run "
                    f"{ours[name]!r}; give the same arguments as then"
                )

    def _arrays(self, manifest: dict[str, Any]) -> list[Words]:
        arrays = [np.empty(size, kind) for kind, size in manifest["arrays"]]
        with (self.path / manifest["tables"]).open("rb") as file:
            is_whole = all(file.readinto(bytes_of(array)) == array.nbytes for array in arrays)
            if not is_whole or file.read(1) or checksum_of(arrays) != manifest["tables_checksum"]:
                raise self._damaged(manifest["tables"])
        return arrays

    def _verify_levels(self, manifest: dict[str, Any]) -> None:
        checksum, left = 0, manifest["levels_bytes"]
        with (self.path / LEVELS).open("rb") as file:
            while left and (block := file.read(min(left, BYTES_AT_ONCE))):
                checksum = zlib.crc32(block, checksum)
                left -= len(block)
        if left or checksum != manifest["levels_checksum"]:
            raise self._damaged(LEVELS)
