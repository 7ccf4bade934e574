"""The beginning of a connection: who the members are, and which messages both understand.

1. The member that connects sends ``Hello``, and the other one answers with its own. Both have
   version 3, which every version of the program accepts.
2. The member that connects sends an ``Offer``, which names the newest messages that it understands.
   Version 3 ignores it. Later versions answer with their own. Both use the older of the two.
3. It sends the offer again when that has changed, and now and then.

So members of different versions work together. A new message is sent only over connections whose
two members understand it (``Link.version``).
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import NamedTuple

import msgspec

from impl.peers.wire import PEER, VERSION, ForwardFailed, Health, Hello, Malformed, PeerMessage


class Why(StrEnum):
    """Why a connection was refused; the label of a metric."""

    VERSION = "version"
    CLUSTER = "cluster"
    MEMBER = "member"
    CERTIFICATE = "certificate"
    MALFORMED = "malformed"
    IMPOSSIBLE = "impossible"
    LATE = "late"
    SILENT = "silent"
    CROWDED = "crowded"


class Handshake(Exception):
    """The other end is not the member that it should be."""

    def __init__(self, why: Why, text: str) -> None:
        super().__init__(text)
        self.why = why


def check(hello: Hello, own: Hello) -> None:
    """Raises ``Handshake`` unless a first frame is for the node that says ``own``."""
    if hello.cluster_id != own.cluster_id:
        text = f"is of cluster {hello.cluster_id!r}, not {own.cluster_id!r}: see --cluster"
        raise Handshake(Why.CLUSTER, text)
    if hello.receiver != own.sender:
        text = f"looks for n{hello.receiver}, this is n{own.sender}: see --members"
        raise Handshake(Why.MEMBER, text)


class Mark(NamedTuple):
    """How far a member's directory has come; ``impl.peers.marks`` compares them."""

    origin: int
    """Drawn when the directory is first used."""
    born: int
    """The index of the snapshot with which it began; 0 if it began with the first entry."""
    process: int
    """Drawn at each start."""
    first: int
    """The number of the first batch that this process writes to the journal,"""
    last: int
    """and of the last one that is durable."""


class Offer(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a member tells a peer before any message. Former versions tell only ``newest``."""

    newest: int = VERSION
    """The version of the newest messages that the sender understands."""
    own: Mark | None = None
    is_empty: bool = False
    """Has the sender no entries?"""
    lost_at: int | None = None
    """If the sender was told that it had more: the latest ``member_at`` that it has heard."""
    yours: Mark | None = None
    """The last mark of the receiver, if the sender counts on what that has stored."""
    had_data: bool = False
    """Does the sender count on that, and know from the log that it was something?"""
    member_at: int = 0
    """The index of a committed configuration, if the receiver is a member of it."""
    removed_at: int = 0
    """The index of the sender's snapshot, if that covers the receiver's removal."""
    listens_at: str = ""
    looks_at: str = ""
    """Where the sender connects to the receiver."""
    is_twin: bool = False
    """Does another process answer there with the receiver's number?"""

    @property
    def process(self) -> int | None:
        """Which process sends it, if that is known."""
        return self.own and self.own.process

    def frame(self) -> bytes:
        """Version 3 ignores it: it sees the failure of request 0, and counts its own from 1."""
        reason = f"speaks {self.newest} {msgspec.json.encode(self).decode()}"
        return PEER.frame(ForwardFailed(request_id=0, unknown=False, reason=reason))


def offer_in(message: PeerMessage | Health) -> Offer | None:
    """The offer that a message is; ``None`` if it is none. Raises ``Malformed``."""
    if type(message) is not ForwardFailed or message.request_id != 0:
        return None
    found = re.match(r"speaks (\d{1,9})\b( \{.*)?", message.reason)
    if not found or not found[2]:
        return Offer(int(found[1]) if found else VERSION)
    try:
        return msgspec.json.decode(found[2], type=Offer)
    except (msgspec.DecodeError, RecursionError) as error:
        raise Malformed(f"no offer: {error}") from error
