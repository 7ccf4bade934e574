"""The handshake between members: identification and version negotiation.

1. The member that connects sends ``Hello``, and the other one answers with its own. Both have
   version 3, which every version of the program accepts.
2. The member that connects sends an ``Offer``, which names the newest messages that it understands.
   The other one answers with its own, and both use the older of the two versions. The offer also
   states the sender's release, and which server of which cluster it is
   (``impl.consensus.membership.admission``).
3. It sends the offer again when that has changed, and now and then.

A member that begins otherwise, or whose release is too old, is *outdated*. It is reported, and all
that it sends is ignored. Its connections stay open, or it would open them again at once.
"""

from collections.abc import Callable
from enum import StrEnum

from impl.consensus.transport.wire import RELEASE, Hello, LinkMessage, Offer, Release

OLDEST_RELEASE: Release = 0, 12
"""The previous release, which is the oldest that shares a cluster with this one."""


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


def why_outdated(first: LinkMessage, oldest: Release) -> str:
    """Return why a peer that sends this after its ``Hello`` is refused; empty if it is not.

    The reason is a predicate of the sentence "n2 ...".
    """
    release = first.release if isinstance(first, Offer) else None
    if release is not None and release >= oldest:
        return ""
    if release is not None and release >= OLDEST_RELEASE:
        return (
            f"runs release {_show(release)}, which lacks what this cluster has used: start it with "
            f"{_show(RELEASE)}, or go back with all members at once, as CHANGELOG.md says"
        )
    theirs = "0.11 or earlier" if release is None else _show(release)
    return (
        f"runs release {theirs}, which is too old: upgrade all members to {_show(OLDEST_RELEASE)} "
        f"first, or stop all and start them with {_show(RELEASE)}"
    )


def _show(release: Release) -> str:
    return ".".join(map(str, release))
