"""Asynchronous disk writes: the durability contract as functions (D10.2.1).

``spec.events`` has the contract in words. A ``Disk`` is what is on stable storage (``Image``), and
the writes that are not durable yet, oldest first, with the messages that wait for each.
``relies_on`` says which messages must wait for which writes. The checker explores all these disks;
the server, the tests and simulated disks use the same functions.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import reduce
from typing import assert_never

from spec._util.fast_replace import replace
from spec.events import (
    DurableUpTo,
    Effect,
    Effects,
    Persist,
    PersistEntries,
    PersistSnapshot,
    PersistTermAndVote,
    Send,
)
from spec.log import compact, last_index, last_term, splice
from spec.messages import (
    AppendEntries,
    AppendEntriesMismatch,
    AppendEntriesSuccess,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    StaleTerm,
    TimeoutNow,
)
from spec.raft import recover
from spec.state import Log, Server, ServerId, Term


@dataclass(frozen=True, slots=True, kw_only=True)
class Image:
    """The state that survives a restart: Figure 2, "Persistent state on all servers"."""

    current_term: Term
    voted_for: ServerId | None
    log: Log


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """Writes that become durable together, and the messages that are sent when they are."""

    writes: tuple[Persist, ...]
    waiting: tuple[Send, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """The durable state, and the pending writes, oldest first."""

    image: Image
    pending: tuple[Batch, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerOnDisk:
    """A server's in-memory state, paired with its disk."""

    server: Server
    disk: Disk


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteCompletes:
    """The oldest pending write becomes durable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Crash:
    """The server crashes, and only the first ``survived`` pending writes reach the disk."""

    survived: int


DiskEvent = WriteCompletes | Crash
"""The events of a disk, other than the start of a write."""


def image_of(server: Server) -> Image:
    """Return the persistent state of a server."""
    return Image(current_term=server.current_term, voted_for=server.voted_for, log=server.log)


def stored(image: Image, write: Persist) -> Image:
    """Return the image after one write."""
    match write:
        case PersistTermAndVote(current_term=current_term, voted_for=voted_for):
            return replace(image, current_term=current_term, voted_for=voted_for)
        case PersistEntries(first_index=first_index, entries=entries):
            return replace(image, log=splice(image.log, first_index, entries))
        case PersistSnapshot(snapshot=snapshot):
            return replace(image, log=compact(image.log, snapshot))
        case _:
            assert_never(write)


def waits_for(effect: Effect, batch: Batch) -> bool:
    """Return whether an effect of this or a later step must wait until the batch is durable.

    Only messages wait: any other effect is local, and promises nothing to other servers.
    """
    return isinstance(effect, Send) and any(relies_on(effect.message, w) for w in batch.writes)


def relies_on(message: Message, write: Persist) -> bool:
    """Return whether a crash that loses the write could break what the message promises.

    Every message promises that its sender will not go back to an earlier term, except a request for
    a read: a crash ends the read. An acknowledgement promises to keep the entries that it covers,
    and no later ones. So a server whose disk is full or hangs still answers heartbeats and serves
    reads, and a leader still replicates and transfers leadership. It neither votes nor starts an
    election, since that needs its disk.
    """
    if isinstance(message, ReadIndexRequest):
        return False
    if isinstance(write, PersistTermAndVote):
        return True
    match message:
        case AppendEntries() | InstallSnapshot() | TimeoutNow() | StaleTerm() | ReadIndexResponse():
            return False
        case AppendEntriesSuccess(match_index=index):
            return isinstance(write, PersistSnapshot) or write.first_index <= index
        case RequestVoteResponse(vote_granted=granted) | PreVoteResponse(vote_granted=granted):
            return granted
        case RequestVote() | PreVote() | AppendEntriesMismatch():
            return True
        case _:
            assert_never(message)


def write(disk: Disk, effects: Effects) -> tuple[Disk, Effects]:
    """Queue a step's disk writes; return the disk, and the effects that need not wait."""
    writes = tuple(e for e in effects if isinstance(e, Persist))
    pending = [*disk.pending, *([Batch(writes=writes)] if writes else [])]
    at_once: list[Effect] = []
    for effect in effects:
        if isinstance(effect, Persist):
            continue
        positions = [position for position, batch in enumerate(pending) if waits_for(effect, batch)]
        if positions and isinstance(effect, Send):
            batch = pending[positions[-1]]
            pending[positions[-1]] = replace(batch, waiting=(*batch.waiting, effect))
        else:
            at_once.append(effect)
    return replace(disk, pending=tuple(pending)), tuple(at_once)


def complete(disk: Disk) -> tuple[Disk, DurableUpTo | None, tuple[Send, ...]]:
    """Complete the oldest write; return the event for the server, and the messages that waited."""
    oldest, *later = disk.pending
    image = reduce(stored, oldest.writes, disk.image)
    event = durable_up_to(image.log) if writes_to_log(oldest.writes) else None
    return Disk(image=image, pending=tuple(later)), event, oldest.waiting


def after_crash(disk: Disk, survived: int) -> Image:
    """Return what a crash leaves if the first ``survived`` pending writes were durable."""
    writes = [write for batch in disk.pending[:survived] for write in batch.writes]
    return reduce(stored, writes, disk.image)


LOG_WRITES = (PersistEntries, PersistSnapshot)


def writes_to_log(effects: Sequence[Effect | Persist]) -> bool:
    """Return whether these effects write the log."""
    return any(isinstance(effect, LOG_WRITES) for effect in effects)


def durable_up_to(log: Log) -> DurableUpTo:
    """Return the ``DurableUpTo`` event that reports this whole log as durable."""
    return DurableUpTo(term=last_term(log), index=last_index(log))


def recovered(server: Server, image: Image) -> Server:
    """Return the server after a restart from this image."""
    return recover(
        server_id=server.server_id,
        configuration=server.first_configuration,
        current_term=image.current_term,
        voted_for=image.voted_for,
        log=image.log,
    )
