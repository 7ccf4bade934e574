"""A model of what a power loss or a failed fsync leaves of real files on Linux.

It is the strictest model that POSIX allows: a file has the contents of its last fsync, and a
directory has the names of its last fsync. So a rename, a removal or a new file is lost unless the
directory was fsynced afterwards. With ``write_back``, some other pages survive too.

After a failed fsync, the pages that it should have written are marked clean. Reads still return
them from the page cache, but no later fsync writes them unless they are modified again.
"""

import errno
import fcntl
import mmap
import os
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from stat import S_ISDIR
from typing import Any
from unittest.mock import patch
from weakref import finalize

import apsw

from impl.testing.simulator.disk import NO_ROOM
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE

F_FULLFSYNC = 51
PAGE = 4096
ZEROS = bytes(PAGE)
"""All empty pages share this memory, since most of a write-ahead log is empty."""
UNWRITTEN = 1
"""The modification time that marks a file as unchanged since its last fsync."""
SWEEP_FILES = 16
"""After so many new files, the descriptors of removed ones are closed."""
BASE_VFS = "unix"
"""The SQLite VFS below this one."""


@dataclass(eq=False)
class DurableFile:
    """The durable state of a file or a directory."""

    number: int
    """Its inode number, which is not reused because ``file`` keeps it open."""
    file: int
    names: dict[str, DurableFile] = field(default_factory=dict)
    pages: dict[int, bytes] = field(default_factory=dict)
    size: int = 0
    changed: set[int] = field(default_factory=set)
    """The pages that SQLite has written since the last fsync."""

    @property
    def is_directory(self) -> bool:
        return S_ISDIR(os.fstat(self.file).st_mode)

    def all_pages(self) -> range:
        """Return the numbers of the pages that the file has now."""
        return range(-(-os.fstat(self.file).st_size // PAGE))

    def read(self, page: int) -> bytes:
        """Return a page as processes read it."""
        content = os.pread(self.file, PAGE, page * PAGE)
        return ZEROS if content == ZEROS else content


class Disks(apsw.VFS):
    """Tracks what is durable below a root directory, which is durable itself.

    It intercepts the file operations of the whole process, including SQLite's, until it is closed.
    Each operation meets the faults of its own machine's disk.
    """

    def __init__(self, root: Path) -> None:
        super().__init__("simulated", BASE_VFS, makedefault=True)
        self.root = root
        self._cleanup = ExitStack()
        self._stored: dict[int, DurableFile] = {}
        self._sweep_above = SWEEP_FILES
        self.on_sync: Callable[[], None] = lambda: None
        """Called whenever something has become durable."""
        rename, unlink = Path.rename, Path.unlink

        def watched_rename(path: Path, target: Path) -> Path:
            self.before_operation("rename", str(path))
            self.step()
            return rename(path, target)

        def watched_unlink(path: Path, missing_ok: bool = False) -> None:
            self.before_operation("removal", str(path))
            self.step()
            unlink(path, missing_ok)

        self._patch(os, "fsync", self._fsync)
        self._patch(mmap, "mmap", _Mapped)
        self._patch(Path, "rename", watched_rename)
        self._patch(Path, "unlink", watched_unlink)

    def _patch(self, owner: object, name: str, replacement: object) -> None:
        self._cleanup.enter_context(patch.object(owner, name, replacement, create=True))

    def imitate_macos(self, *, has_full_fsync: bool) -> None:
        """Offer ``F_FULLFSYNC``. If the file system has it, ``fsync`` makes nothing durable."""
        original = fcntl.fcntl

        def control(descriptor: int, command: int, *arguments: Any) -> object:
            if command != F_FULLFSYNC:
                return original(descriptor, command, *arguments)
            if not has_full_fsync:
                raise OSError(errno.ENOTSUP, "Operation not supported")
            self._fsync(descriptor)
            return 0

        self._patch(fcntl, "F_FULLFSYNC", F_FULLFSYNC)
        self._patch(fcntl, "fcntl", control)
        if has_full_fsync:
            self._patch(os, "fsync", lambda _: None)

    def before_operation(self, name: str, path: str) -> None:
        """Raise ``OSError`` if the process ends before this write, fsync, rename or removal."""
        if (machine := CURRENT_MACHINE.get()) is None:
            return
        if machine.disk.before_operation and not machine.has_crashed:
            machine.disk.before_operation(name, path)
        if machine.has_crashed:
            raise OSError(errno.EIO, "Input/output error")

    def step(self) -> None:
        """Raise ENOSPC if the machine's disk has no room for a file operation."""
        machine = CURRENT_MACHINE.get()
        if machine is not None and not machine.disk.take_page():
            machine.failures.update(NO_ROOM)
            raise OSError(errno.ENOSPC, "No space left on device")

    def fails(self, stored: DurableFile) -> bool:
        """Return whether this fsync of a file fails."""
        machine = CURRENT_MACHINE.get()
        if machine is None or not machine.disk.fails(stored):
            return False
        machine.failures.add("Input/output error")
        return True

    # --- Durability -----------------------------------------------------------------------------

    def at(self, path: Path | str) -> DurableFile:
        """Return the durable state of the file that is at a path now."""
        number = os.stat(path).st_ino
        if number not in self._stored:
            file = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            self._stored[number] = stored = DurableFile(number, file)
            self._cleanup.callback(finalize(stored, os.close, file))
        return self._stored[number]

    def _fsync(self, descriptor: int) -> None:
        """Replace ``os.fsync``, which Python's files and all directories use."""
        path = os.readlink(f"/proc/self/fd/{descriptor}")
        if not f"{path}/".startswith(f"{self.root}/"):
            return
        self.before_operation("fsync", path)
        self.step()
        stored = self.at(f"/proc/self/fd/{descriptor}")
        if stored.is_directory:
            self.note_names(Path(f"/proc/self/fd/{stored.file}"))
            self.on_sync()
        else:
            is_written = os.fstat(descriptor).st_mtime_ns != UNWRITTEN
            os.utime(descriptor, ns=(UNWRITTEN, UNWRITTEN))
            self.sync(stored, stored.all_pages() if is_written else ())

    def note_names(self, directory: Path) -> None:
        """Make the names in a directory durable."""
        with os.scandir(directory) as entries:
            self.at(directory).names = {entry.name: self.at(entry.path) for entry in entries}
        if len(self._stored) > self._sweep_above:
            self._forget_removed_files()
            self._sweep_above = len(self._stored) + SWEEP_FILES

    def _forget_removed_files(self) -> None:
        for stored in list(self._stored.values()):
            if not os.fstat(stored.file).st_nlink:
                del self._stored[stored.number]  # it may still be durable under a former name

    def sync(self, stored: DurableFile, changed: Iterable[int]) -> None:
        """Make the changed pages of a file durable, or raise ``OSError``."""
        if self.fails(stored):
            raise OSError(errno.EIO, "Input/output error")
        stored.size = os.fstat(stored.file).st_size
        for page in changed:
            stored.pages[page] = stored.read(page)
        self.on_sync()

    def xOpen(self, name: Any, flags: list[int]) -> apsw.VFSFile:
        return SqliteFile(self, name, flags)

    # --- Power loss ------------------------------------------------------------------------

    def write_back(self, directory: Path, is_chosen: Callable[[], bool]) -> None:
        """Make some pages below a directory durable, as the kernel may do without an fsync."""
        for path in sorted(filter(Path.is_file, directory.rglob("*"))):
            stored = self.at(path)
            for page in stored.all_pages():
                content = stored.read(page)
                if content != stored.pages.get(page) and is_chosen():
                    stored.pages[page] = content
                    stored.size = max(stored.size, page * PAGE + len(content))

    def cut(
        self, target: Path, source: Path | None = None, *, are_names_durable: bool = False
    ) -> None:
        """Simulate a power loss: copy to ``target`` what is durable of ``source``, or of the root.

        With ``are_names_durable`` all names survive: many systems write them long before the data.
        """
        source = source or self.root
        if are_names_durable:
            for path in (source, *source.rglob("*")):
                if path.is_dir():
                    self.note_names(path)
        self._rebuild(self.at(source), target)

    def _rebuild(self, stored: DurableFile, target: Path) -> None:
        if stored.is_directory:
            target.mkdir()
            for name, inside in stored.names.items():
                self._rebuild(inside, target / name)
        else:
            with target.open("wb") as file:
                for page, content in stored.pages.items():
                    file.seek(page * PAGE)
                    file.write(content)
                file.truncate(stored.size)

    def settle(self, path: Path) -> None:
        """Make everything at and below a path durable."""
        stored = self.at(path)
        if stored.is_directory:
            self.note_names(path)
            for inside in path.iterdir():
                self.settle(inside)
        else:
            stored.size = path.stat().st_size
            stored.pages = {page: stored.read(page) for page in stored.all_pages()}
            os.utime(path, ns=(UNWRITTEN, UNWRITTEN))

    def close(self) -> None:
        """Undo the patches, and close the files that were kept open."""
        self._cleanup.close()
        self.unregister()


class _Mapped(mmap.mmap):
    """A mapped file. Writing to it on a full disk kills the process with SIGBUS."""

    def __setitem__(self, place: Any, value: Any) -> None:
        machine = CURRENT_MACHINE.get()
        if machine is not None and not machine.disk.take_page():
            machine.is_dead = True
            machine.loop.errors.append(f"{machine.name} gets SIGBUS: its mapped file has no room")
        super().__setitem__(place, value)


class SqliteFile(apsw.VFSFile):
    """A file that SQLite has opened."""

    def __init__(self, files: Disks, name: Any, flags: list[int]) -> None:
        self._files = files
        filename = name.filename() if isinstance(name, apsw.URIFilename) else name
        super().__init__(BASE_VFS, name, flags)
        self.path = filename or ""
        self._stored = files.at(filename) if filename else None
        is_new_log = flags[0] & apsw.SQLITE_OPEN_WAL and flags[0] & apsw.SQLITE_OPEN_CREATE
        self._directory = Path(filename).parent if is_new_log else None
        """A directory that SQLite fsyncs together with the file."""

    def xWrite(self, data: Any, offset: int) -> None:
        try:
            self._files.before_operation("write", self.path)
            self._files.step()
        except OSError as error:
            raise apsw.FullError("no room on the simulated disk") from error
        super().xWrite(data, offset)
        if self._stored:
            self._stored.changed.update(range(offset // PAGE, (offset + len(data) - 1) // PAGE + 1))

    def xSync(self, flags: int) -> None:
        if not self._stored:
            return
        try:
            self._files.before_operation("fsync", self.path)
            changed, self._stored.changed = self._stored.changed, set()
            self._files.sync(self._stored, changed)
        except OSError as error:
            raise apsw.IOError(str(error)) from error
        if self._directory:
            self._files.note_names(self._directory)
            self._directory = None
