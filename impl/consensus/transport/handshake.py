"""The handshake between members: identification and version negotiation.

1. The member that connects sends ``Hello``, and the other one answers with its own. Both have
   version 3, which every version of the program accepts.
2. The member that connects sends an ``Offer``, which names the newest messages that it understands.
   Version 3 ignores it. Later versions answer with their own. Both use the older of the two. The
   offer also says which server of which cluster the sender is
   (``impl.consensus.membership.admission``).
3. It sends the offer again when that has changed, and now and then.

Members of different versions can therefore work together. A newer message is sent only on
connections whose two ends understand it (``Link.version``). Until that is known, and so for the
first offer, a member uses the forms of ``impl.consensus.transport.legacy``.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum

from impl.consensus.transport.wire import Hello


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


def check(hello: Hello, own: Hello, spell: Callable[[str], str]) -> None:
    """Raise ``HandshakeError`` unless a peer's first frame names this cluster and this member."""
    if hello.cluster_id != own.cluster_id:
        text = f"belongs to cluster {hello.cluster_id!r}, not {own.cluster_id!r}"
        raise HandshakeError(RejectReason.CLUSTER, f"{text}: see {spell('cluster')}")
    if hello.receiver != own.sender:
        text = f"expected n{hello.receiver}, but this is n{own.sender}: see {spell('members')}"
        raise HandshakeError(RejectReason.MEMBER, text)
