"""The handshake between members: identification and version negotiation.

1. The member that connects sends ``Hello``, and the other one answers with its own. Both have
   version 3, which every version of the program accepts.
2. The member that connects sends an ``Offer``, which names the newest messages that it understands.
   Version 3 ignores it. Later versions answer with their own. Both use the older of the two. The
   offer also says which server of which cluster the sender is (``impl.membership.admission``).
3. It sends the offer again when that has changed, and now and then.

Members of different versions can therefore work together. A newer message is sent only on
connections whose two ends understand it (``Link.version``).
"""

from __future__ import annotations

import re
from enum import StrEnum

import msgspec

from impl.transport.wire import PEER, VERSION, ForwardFailed, Health, Hello, Malformed, PeerMessage
from spec.fencing import Evidence
from spec.identity import Introduction, member_of
from spec.state import ServerId


class RejectReason(StrEnum):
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


class HandshakeError(Exception):
    """The handshake failed: the other end is not the expected member."""

    def __init__(self, why: RejectReason, text: str) -> None:
        super().__init__(text)
        self.why = why


def check(hello: Hello, own: Hello) -> None:
    """Raise ``HandshakeError`` unless a peer's first frame names this cluster and this member."""
    if hello.cluster_id != own.cluster_id:
        text = f"belongs to cluster {hello.cluster_id!r}, not {own.cluster_id!r}: see --cluster"
        raise HandshakeError(RejectReason.CLUSTER, text)
    if hello.receiver != own.sender:
        text = f"expected n{hello.receiver}, but this is n{own.sender}: see --members"
        raise HandshakeError(RejectReason.MEMBER, text)


class Checksum(msgspec.Struct, frozen=True, array_like=True):
    """Checksums of the parts of a replica at one log index; see ``impl.embedding.checksums``."""

    index: int
    parts: dict[str, int]


class Offer(msgspec.Struct, frozen=True, omit_defaults=True):
    """The handshake in which a member describes itself, before it sends any message.

    Wire version 4 sends only ``newest``.
    """

    newest: int = VERSION
    """The version of the newest messages that the sender understands."""
    introduction: Introduction | None = None
    evidence: Evidence | None = None
    serves_without: bool | None = None
    """Whether the sender is ready, with a quorum that does not need the receiver."""
    run: int | None = None
    """Generated at each start of the sender's process."""
    serial: int = 0
    """Orders the offers of one process, which arrive on two connections."""
    listens_at: str = ""
    looks_at: str = ""
    """Where the sender connects to the receiver."""
    is_twin: bool = False
    """Whether another process responds there with the receiver's member number."""
    is_down: bool = False
    """Whether the sender has been unready for a while; Sentinel replies then flag it as down."""
    reaches: tuple[int, ...] = ()
    """The members that the sender can reach; see ``impl.node.commit_stall``."""
    checksums: tuple[Checksum, ...] | None = None
    """The latest checksums of an embedded member."""

    # Version 5 detects lost data by these; see ``impl.membership.legacy_handshake``.
    own: tuple[int, int, int, int, int] | None = None
    is_empty: bool = False
    lost_at: int | None = None
    yours: tuple[int, int, int, int, int] | None = None
    had_data: bool = False
    removed_at: int = 0

    @property
    def process(self) -> int | None:
        """The random ID of the sending process, if known."""
        return self.run if self.own is None else self.own[2]

    def is_from(self, member: ServerId) -> bool:
        """Return whether all server IDs in this handshake belong to this member number."""
        identity = self.introduction and self.introduction.identity
        named = (identity.incarnation, identity.server_id or member) if identity else ()
        return all(member_of(server) == member for server in named)

    def frame(self) -> bytes:
        """Encode this handshake inside a ``ForwardFailed`` message, which old peers ignore.

        It names request 0, so a peer of wire version 3 finds no such request.
        """
        reason = f"speaks {self.newest} {msgspec.json.encode(self).decode()}"
        return PEER.frame(ForwardFailed(request_id=0, unknown=False, reason=reason))


def offer_in(message: PeerMessage | Health) -> Offer | None:
    """Decode the handshake in a message; ``None`` if it has none. Raises ``Malformed``."""
    if type(message) is not ForwardFailed or message.request_id != 0:
        return None
    matched = re.match(r"speaks (\d{1,9})\b( \{.*)?", message.reason)
    if not matched or not matched[2]:
        return Offer(int(matched[1]) if matched else VERSION)
    try:
        return msgspec.json.decode(matched[2], type=Offer)
    except (msgspec.DecodeError, RecursionError) as error:
        raise Malformed(f"invalid offer in a peer's handshake: {error}") from error
