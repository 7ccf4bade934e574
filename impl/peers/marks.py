"""What members remember of each other's directories, so that none takes part with less than it had.

A member whose directory is empty, or an older copy, would vote twice in one term, and for leaders
that lack what it has acknowledged. It cannot know that by itself. So each member tells its ``Mark``
in every offer, and is told the last one that the peer has. If the present mark does not continue
that one, both know it before any other message, and neither hears the other.

An empty member hears only those whose snapshot covers its removal, until it has that snapshot:
``impl.returning`` sees to both. One with an older copy hears nobody.

The file also has the last entry that was known to be committed. If the members that knew better
were all away, that entry shows afterwards that something is lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from random import Random

import msgspec

from impl.peers.handshake import Mark, Offer
from impl.storage.files import DiskFull, StorageError
from impl.storage.storage import SqliteStorage
from impl.storage.threads import SnapshotThread
from spec.log import base_index, last_index
from spec.membership import counts_on, has_let_go
from spec.quorum import is_member
from spec.state import Index, Server, ServerId

LOST = "has lost its data"
"""Why a peer is not heard,"""
MISSES = "knows that this node has lost data"
"""and why none is."""


class _Kept(msgspec.Struct):
    """What the file has."""

    origin: int
    born: int | None
    """``None`` while the directory has no entries."""
    committed: int = 0
    missed_by: ServerId | None = None
    """Who knows that the directory is an older copy. It stays one, however often it is started."""
    marks: dict[int, Mark] = {}


def continues(mark: Mark, former: Mark) -> bool:
    """Has a directory all that it had, or has it begun anew with a later snapshot?"""
    if mark.process == former.process or mark.born > former.born:
        return True
    return mark.origin == former.origin and mark.first > former.last


def has_lost(one: Offer, other: Offer) -> bool:
    """Does the sender of one offer lack what the sender of the other one counts on?"""
    if one.lost_at is not None and not one.is_empty:
        return True
    if one.own is not None and other.yours is not None:
        return not continues(one.own, other.yours)
    return one.is_empty and other.had_data


class Marks:
    """Those of one member and of its peers."""

    def __init__(
        self,
        storage: SqliteStorage,
        files: SnapshotThread,
        server: Callable[[], Server],
        random: Random,
        has_served: Callable[[ServerId], bool],
        was_member: Callable[[ServerId], bool],
    ) -> None:
        """The last two tell whether the log knows a peer to have had data, and as a member."""
        self._storage, self._files, self._server = storage, files, server
        self._has_served, self._was_member = has_served, was_member
        self._process, self._first = random.getrandbits(60), storage.batches + 1
        self._offers: dict[ServerId, Offer] = {}
        self._is_writing = self._is_urgent = False
        self.lost: dict[ServerId, Offer] = {}
        """The peers that lack what they had."""
        self._lost_at = 0
        self._written = storage.read_marks()
        self._kept = _Kept(random.getrandbits(60), last_index(server().log) or None)
        if self._written is not None:
            self._kept = msgspec.json.decode(self._written, type=_Kept)
        self._missed_while_empty: ServerId | None = None
        if self.is_empty:
            self._kept.born = None
        self.committed = Index(min(self._kept.committed, last_index(server().log)))
        """The last entry here that was known to be committed before this start."""
        self._kept.committed = self.committed
        with suppress(DiskFull):
            storage.write(())  # a copy from before this start lacks a batch
            if self._written is None:
                storage.write_marks(self._content(), is_durable=True)

    @property
    def is_empty(self) -> bool:
        """Has this member no entries?"""
        return last_index(self._server().log) == 0

    @property
    def missed_by(self) -> ServerId | None:
        """A peer that knows that this member lacks what it had."""
        return self._missed_while_empty if self.is_empty else self._kept.missed_by

    def offer(self, peer: ServerId) -> Offer:
        """What a peer is told of this member and of itself."""
        server, kept = self._server(), self._kept
        if kept.born is None and not self.is_empty:
            kept.born, self._is_urgent = base_index(server.log), True
        counts = counts_on(server, peer)
        is_settled = server.configuration_index <= server.commit_index
        is_gone = has_let_go(server, peer) and self._was_member(peer)
        return Offer(
            own=Mark(
                kept.origin, kept.born or 0, self._process, self._first, self._storage.batches
            ),
            is_empty=self.is_empty,
            lost_at=self.missed_by and self._lost_at,
            yours=kept.marks.get(peer) if counts else None,
            had_data=counts and self._has_served(peer),
            member_at=server.configuration_index if counts and is_settled else 0,
            removed_at=base_index(server.log) if is_gone else 0,
        )

    def heed(self, peer: ServerId, theirs: Offer) -> None:
        """Compare what a peer says with what is known here, in both directions."""
        self._offers[peer] = theirs
        server, ours, marks = self._server(), self.offer(peer), self._kept.marks
        if self.missed_by is None and has_lost(ours, theirs):
            if self.is_empty:
                self._missed_while_empty = peer
            else:
                self._kept.missed_by, self._is_urgent = peer, True
        self._lost_at = max(self._lost_at, theirs.member_at)
        if has_lost(theirs, ours):
            self.lost[peer] = theirs
            return
        self.lost.pop(peer, None)
        mark, former = theirs.own, marks.get(peer)
        if not is_member(server.configuration, peer):
            if server.configuration_index <= server.commit_index:
                marks.pop(peer, None)
        elif mark is not None:
            is_same = former is not None and former.process == mark.process
            self._is_urgent |= not is_same
            marks[peer] = max(mark, former) if former and is_same else mark
            if not is_same:
                self.save()

    def review(self) -> None:
        """Compare again, since the configuration or the log may have changed."""
        for peer, theirs in self._offers.items():
            self.heed(peer, theirs)

    def unheard(self, peers: Iterable[ServerId]) -> dict[ServerId, str]:
        """Those of the peers to which nothing may go, and from which nothing counts; and why."""
        found = dict.fromkeys(self.lost, LOST)
        if self.missed_by:
            after = self._lost_at
            heard = {i for i, o in self._offers.items() if self.is_empty and o.removed_at > after}
            found |= {peer: MISSES for peer in peers if peer not in heard}
        return found

    def _content(self) -> bytes:
        server, kept = self._server(), self._kept
        kept.committed = max(kept.committed, min(server.commit_index, server.durable_index))
        return msgspec.json.encode(kept)

    def save(self) -> None:
        """Write the file if it has changed. It is made durable only if it names a new process."""
        content = self._content()
        if self._is_writing or (content == self._written and not self._is_urgent):
            return
        is_urgent, self._is_urgent, self._is_writing = self._is_urgent, False, True

        def done(is_written: bool) -> None:
            self._is_writing = False
            self._written = content
            self._is_urgent |= is_urgent and not is_written

        self._files.keep(partial(self._storage.write_marks, content, is_durable=is_urgent), done)

    def close(self) -> None:
        """Write the file a last time; the threads have ended."""
        with suppress(StorageError):
            self._storage.write_marks(self._content(), is_durable=False)
