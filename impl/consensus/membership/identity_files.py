"""The files ``store/identity`` and ``store/marks``: a directory's ``Identity`` and ``Evidence``.

The identity is replaced atomically, and is durable before it is used. The marks are overwritten in
place and are rarely fsynced: older marks only detect less, and never raise a false alarm. The
summary of the compacted entries cannot be collected again, so the identity's file has it too.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from random import Random

import msgspec

from impl.consensus.storage.files import StorageError
from impl.consensus.storage.storage import SqliteStorage
from impl.consensus.storage.writer_threads import SnapshotThread
from spec._util.fast_replace import replace
from spec.recovery.fencing import Cause, Evidence, Fence, HighWaterMark
from spec.recovery.identity import NONCE_BITS, Identity, incarnation_of
from spec.state import ServerId


class _Marks(msgspec.Struct):
    """The contents of ``store/marks``, the file by which lost or stale data is detected.

    The fields before ``evidence`` are those of the earlier format (release 0.3).
    """

    origin: int
    born: int | None = None
    missed_by: ServerId | None = None
    """The peer that has shown that the directory is outdated."""
    marks: dict[ServerId, object] = {}
    evidence: Evidence | None = None
    cause: Cause = Cause.STALE_COPY
    """Why the directory is fenced, if ``missed_by`` is set."""


class _Compacted(msgspec.Struct):
    """What ``store/identity`` has besides the fields of ``Identity``."""

    compacted: Evidence | None = None


class IdentityStore:
    """Loads a directory's identity and data-loss evidence, and writes them in the background."""

    def __init__(
        self,
        storage: SqliteStorage,
        files: SnapshotThread,
        member: ServerId,
        random: Random,
        *,
        has_entries: bool,
    ) -> None:
        self._storage, self._files = storage, files
        content = storage.read_identity()
        self._compacted = msgspec.json.decode(content or b"{}", type=_Compacted).compacted
        self._identity_writes = 0
        """How many writes of the identity's file are pending."""
        if content is None:
            identity = Identity(incarnation=incarnation_of(member, random.getrandbits(NONCE_BITS)))
            store_identity(storage, identity)
        else:
            identity = msgspec.json.decode(content, type=Identity)
        if has_entries and identity.server_id is None:  # a directory of format 2
            identity = replace(identity, server_id=member)
        self.identity = identity
        """The identity that is durable."""
        self.error = ""
        """Why the last identity could not be written."""
        self._written = storage.read_marks()
        self._marks = _Marks(origin=self.identity.incarnation, evidence=self._compacted)
        if self._written is not None:
            self._marks = msgspec.json.decode(self._written, type=_Marks)
        self.evidence = _evidence_in(self._marks, self.identity)
        """The evidence that was found at the start."""
        self._is_writing = self._must_sync = False

    def write_identity(self, identity: Identity, done: Callable[[], None]) -> None:
        """Store an identity, then call ``done``. After an ``error`` the disk may have either."""
        compacted = self._compacted

        def write() -> None:
            try:
                store_identity(self._storage, identity, compacted)
            except StorageError as error:
                self.error = str(error)
            else:
                self.error = ""

        def finish(_: bool) -> None:
            self._identity_writes -= 1
            if not self.error:
                self.identity, self._compacted = identity, compacted
            done()

        self._identity_writes += 1
        self._files.write_in_background(write, finish)

    def write_compacted(self, summary: Evidence) -> None:
        """Store the summary of the compacted entries, if it has another term."""
        is_stored = summary.openings == (self._compacted.openings if self._compacted else ())
        if is_stored or self._identity_writes or self.error or self._storage.gone:
            return

        def done(is_written: bool) -> None:
            self._identity_writes -= 1
            if is_written:
                self._compacted = summary

        self._identity_writes += 1
        write = partial(store_identity, self._storage, self.identity, summary)
        self._files.write_in_background(write, done)

    def write_evidence(self, evidence: Evidence) -> None:
        """Store the records that detect data loss, if they have changed.

        They are not fsynced if only indices and terms have advanced.
        """
        before = self._marks
        content = self._encode(evidence)
        self._must_sync |= _outline(before) != _outline(self._marks)
        if self._is_writing or (content == self._written and not self._must_sync):
            return
        must_sync, self._must_sync, self._is_writing = self._must_sync, False, True

        def done(is_written: bool) -> None:
            self._is_writing, self._written = False, content
            self._must_sync |= must_sync and not is_written

        self._files.write_in_background(
            partial(self._storage.write_marks, content, is_durable=must_sync), done
        )

    def close(self, evidence: Evidence) -> None:
        """Store the data-loss evidence a last time, after the writer thread has ended."""
        with suppress(StorageError):
            self._storage.write_marks(self._encode(evidence), is_durable=False)

    def _encode(self, evidence: Evidence) -> bytes:
        fence = evidence.fence
        self._marks = _Marks(
            origin=self._marks.origin,
            born=self._marks.born,
            missed_by=fence.witness if fence else None,
            cause=fence.cause if fence else Cause.STALE_COPY,
            evidence=replace(evidence, fence=None),
        )
        return msgspec.json.encode(self._marks)


def store_identity(
    storage: SqliteStorage, identity: Identity, compacted: Evidence | None = None
) -> None:
    """Make a directory's identity durable. Raises ``StorageError``."""
    fields = asdict(identity) | ({"compacted": compacted} if compacted else {})
    content = msgspec.json.encode(fields, order="deterministic")
    storage.write_identity(content, has_cluster=identity.cluster is not None)


def _outline(marks: _Marks) -> object:
    """Return the parts that change rarely, and must survive a power loss."""
    evidence = marks.evidence
    if evidence is None:
        return marks.missed_by
    peers = [mark.incarnation for mark in evidence.witnessed]
    commands = evidence.declared_lost, evidence.awaited, evidence.rollbacks
    return marks.missed_by, peers, commands, evidence.members, evidence.openings


def _evidence_in(marks: _Marks, identity: Identity) -> Evidence:
    """Return the stored records that detect data loss, converting those of the older format.

    The conversion keeps only which peers have had data, and whether this node was found stale.
    """
    blank = HighWaterMark(incarnation=identity.incarnation)
    witnessed = tuple(HighWaterMark(incarnation=member) for member in sorted(marks.marks))
    evidence = marks.evidence or Evidence(own=blank, witnessed=witnessed)
    if evidence.own.incarnation != identity.incarnation:
        evidence = replace(evidence, own=blank)
    if marks.missed_by is not None:
        evidence = replace(evidence, fence=Fence(cause=marks.cause, witness=marks.missed_by))
    return evidence
