"""Records a node's events in a bounded ring of files, for trace validation by the checker.

Each file begins with the server's full state, so the oldest files can be removed at any time. Each
event follows with a summary of the resulting state. ``model_check.raft.replay`` reads the files.
Client data is replaced by 16-bit checksums, unless ``with_values`` is set.
"""

import logging
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, fields
from errno import EAGAIN, ENOSPC
from io import FileIO
from itertools import count
from pathlib import Path
from typing import Any
from zlib import crc32

from impl.consensus.storage.files import lock, sign
from impl.consensus.transport.wire import ADDED_FIELDS, LENGTH, Malformed, Wire, without_added_field
from spec._util.fast_replace import maker, replace
from spec._util.persistent_sequence import Entries
from spec.events import ClientRequest, Effects, Event, Receive
from spec.log import last_index
from spec.messages import AppendEntries, Message
from spec.state import (
    Command,
    Configuration,
    Entry,
    Index,
    Log,
    Role,
    Server,
    ServerId,
    Snapshot,
    Term,
)

__all__ = ["Beginning", "Ended", "Happened", "Malformed", "Recorder", "files_in", "records_in"]

log = logging.getLogger("impl.recording")

FILES = 4
"""The size of the ring in full files; the oldest is removed to make room."""
MAX_FILES = 1_000
"""The most files in a ring, however small they are."""
MAX_WAITING = 100_000
"""The most queued events; further ones are dropped, and a new file begins after the gap."""
PAUSE_S = 0.2
"""How long events wait until they are written together."""
BATCH_EVENTS = 256
"""The most events in one write."""
RULES = 4
"""The version of the Raft rules. Increment it when a rule changes, since a replay uses the current
rules. Version 1 is that of release 0.2.
"""
RETRY_S = 5.0
"""The delay before a failed write is retried."""


COPIED_FIELDS = [f.name for f in fields(Server) if f.name not in ("server_id", "log")]
"""The ``Server`` fields that ``Beginning`` stores under the same names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Beginning:
    """The first record of a file: the server's full state at that time."""

    cluster: str
    member: ServerId
    at_ms: int
    """Wall-clock time."""
    has_started: bool
    """Whether this is the first file of a process, rather than a continuation."""
    first_configuration: Configuration
    configuration: Configuration
    configuration_index: Index
    current_term: Term
    voted_for: ServerId | None
    snapshot: Snapshot | None
    entries: tuple[Entry, ...]
    commit_index: Index
    durable_index: Index
    role: Role
    rules: int = 1
    """See ``RULES``."""

    @property
    def server(self) -> Server:
        """The recorded server state."""
        stored = Log(snapshot=self.snapshot, entries=Entries(self.entries))
        return Server(
            server_id=self.member, log=stored, **{n: getattr(self, n) for n in COPIED_FIELDS}
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Happened:
    """One event, with a summary of its result that a replay compares with the specification."""

    after_us: int
    """Microseconds since the beginning of the file."""
    event: Event
    current_term: Term
    commit_index: Index
    last_index: Index
    effects: int
    """How many effects the step had."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ended:
    """Marks a clean shutdown, with no events missing. A crash loses the most recent events."""

    after_us: int


RECORD = Wire(Beginning | Happened | Ended)
happened_of, entry_of, command_of = map(maker, (Happened, Entry, Command))


class Recorder:
    """A node observer that queues each step for a background thread to write."""

    def __init__(
        self, directory: Path, *, cluster: str, max_bytes: int, with_values: bool = False
    ) -> None:
        """Record into ``directory``, keeping the total size of the files near ``max_bytes``."""
        self._directory = directory
        self._cluster = cluster
        self._file_bytes = max_bytes // FILES
        self._hidden: Callable[[Any], Any] = (lambda value: value) if with_values else hidden
        self._queue: deque[tuple[int, Server, Event, Server, int]] = deque()
        self._has_started = True
        """Whether no file has been written since the process started."""
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="recorder", daemon=True)

    def open(self) -> None:
        """Begin to write. Raises ``OSError``, or ``DirectoryInUse`` if another recorder does."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = lock(self._directory / "lock")
        with ExitStack() as on_failure:
            on_failure.callback(os.close, self._lock)
            sign(self._lock)
            try:
                self._thread.start()
            except RuntimeError:
                raise OSError(EAGAIN, "the system refuses a thread for the recording") from None
            on_failure.pop_all()

    def __call__(self, before: Server, event: Event, after: Server, effects: Effects) -> None:
        """Queue one step. The values are immutable, so the thread can write them later."""
        if len(self._queue) < MAX_WAITING:
            self._queue.append((time.time_ns(), before, event, after, len(effects)))

    def close(self) -> None:
        """Write the queued events, and stop the thread."""
        self._closing.set()
        self._thread.join()
        os.close(self._lock)

    def _run(self) -> None:
        """Write until the recorder is closed. While writing fails, events wait."""
        has_failed = is_closed = False
        while not is_closed:
            is_closed = has_failed and self._closing.wait(RETRY_S)  # then this is the last attempt
            try:
                return self._write_files()
            except OSError as error:
                if not has_failed:
                    log.error("recording is delayed until its files can be written: %s", error)
                has_failed = True

    def _write_files(self) -> None:
        """Write successive files until the recorder is closed and the queue is empty."""
        numbers = count(max((number for number, _ in files_in(self._directory)), default=0) + 1)
        while self._queue or self._wait():
            path = self._directory / f"{next(numbers):08}.events"
            with path.open("wb", buffering=0) as file:
                try:
                    self._write(file)
                finally:
                    if not path.stat().st_size:
                        path.unlink()
            self._remove_old()

    def _remove_old(self) -> None:
        """Keep only the newest files that fit; a node in a restart loop writes many small ones."""
        size = 0
        for position, (_, file) in enumerate(reversed(files_in(self._directory))):
            size += file.stat().st_size
            if size > FILES * self._file_bytes or position >= MAX_FILES:
                file.unlink()

    def _write(self, file: FileIO) -> None:
        """Write queued Raft events to one file until it is full, dequeuing each once written."""
        began, expected = self._queue[0][:2]
        began -= began % 1_000_000  # the file stores milliseconds
        _append(file, [self._beginning(began, expected)])
        self._has_started = False
        while file.tell() < self._file_bytes:
            if not self._queue and not self._wait():
                return _append(file, [Ended(after_us=(time.time_ns() - began) // 1000)])
            happened = []
            for position in range(min(len(self._queue), BATCH_EVENTS)):
                at, before, event, after, effects = self._queue[position]
                if before is not expected:  # events were dropped: start a new file
                    break
                happened.append(self._happened(at - began, event, after, effects))
                expected = after
            _append(file, happened)
            for _ in happened:
                self._queue.popleft()
            if not happened:
                return None
        return None

    def _wait(self) -> bool:
        """Wait for a batch of events; return ``False`` once closed with nothing left to write."""
        while not self._closing.wait(PAUSE_S):
            if self._queue:
                return True
        return bool(self._queue)

    def _beginning(self, began: int, server: Server) -> Beginning:
        return Beginning(
            cluster=self._cluster,
            member=server.server_id,
            at_ms=began // 1_000_000,
            has_started=self._has_started,
            snapshot=server.log.snapshot,
            entries=self._hidden(tuple(server.log.entries)),
            rules=RULES,
            **{name: getattr(server, name) for name in COPIED_FIELDS},
        )

    def _happened(self, after_ns: int, event: Event, server: Server, effects: int) -> Happened:
        happened: Happened = happened_of(
            after_ns // 1000,
            self._hidden(event),
            server.current_term,
            server.commit_index,
            last_index(server.log),
            effects,
        )
        return happened


def forms_on_arrival(message: Message) -> tuple[Message, ...]:
    """Return the forms in which the record of a receiver, of any version, may have a message."""
    if type(message) in ADDED_FIELDS:
        return message, without_added_field(message)
    return (message,)


def _append(file: FileIO, records: Sequence[Beginning | Happened | Ended]) -> None:
    """Append all of the records or none. Raises ``OSError``."""
    data, end = b"".join(map(RECORD.frame, records)), file.tell()
    try:
        if file.write(data) < len(data):
            raise OSError(ENOSPC, os.strerror(ENOSPC))
    except OSError:
        file.truncate(end)
        raise


def hidden(value: Any) -> Any:
    """Return an event or entries with each command replaced by its checksum."""
    kind = type(value)
    if kind is tuple:
        return tuple([_hidden_entry(entry) for entry in value])
    if kind is ClientRequest:
        return replace(value, commands=tuple(map(_checksum, value.commands)))
    if kind is Receive and type(value.message) is AppendEntries and value.message.entries:
        message = replace(value.message, entries=hidden(value.message.entries))
        return replace(value, message=message)
    return value


def _hidden_entry(entry: Entry) -> Entry:
    if type(entry.payload) is not Command:
        return entry
    masked: Entry = entry_of(entry.term, _checksum(entry.payload))
    return masked


def _checksum(command: Command) -> Command:
    masked: Command = command_of(b"%04x" % (crc32(command.data) & 0xFFFF))
    return masked


def files_in(directory: Path) -> list[tuple[int, Path]]:
    """Return the recorded event files in a directory with their numbers, oldest first."""
    numbered = [(p.name.partition(".")[0], p) for p in directory.glob("*.events")]
    return sorted((int(number), path) for number, path in numbered if number.isdigit())


def records_in(file: Path) -> Iterator[Beginning | Happened | Ended]:
    """Yield the records of a file, ignoring a last record that a crash has truncated.

    Raises ``Malformed`` if the file is corrupt.
    """
    data = memoryview(file.read_bytes())
    start = LENGTH.size
    while start <= len(data):
        end = start + LENGTH.unpack_from(data, start - LENGTH.size)[0]
        if end > len(data):
            return
        try:
            yield RECORD.value(data[start:end])
        except Malformed as error:
            raise Malformed(f"{file}: {error}") from None
        start = end + LENGTH.size
