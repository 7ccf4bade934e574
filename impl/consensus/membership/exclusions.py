"""Why a connected peer takes no part, in the words that operators read."""

from __future__ import annotations

from impl.consensus.membership.legacy_handshake import evidence_in, has_had_data, introduction_in
from impl.consensus.transport.wire import Offer
from spec.recovery.fencing import Cause, Evidence, why_ignored
from spec.recovery.identity import Introduction, exchanges_messages, is_foreign
from spec.state import ServerId

# Each is a predicate of the sentence "n2 ...".
LOST = "has lost its data"
FOREIGN = "belongs to another cluster"
OUTDATED = "runs a version without cluster IDs"
UNDECIDED = "has not joined a cluster yet"
REPLACED = "has a directory that was replaced"
DIVERGED = "has a log that contradicts this node's"
LATE = "started after the cluster was created, and has no vote until a quorum admits it"
RETURNED = "has its former directory, but a change that has begun needs its new one too"
_REASONS = {
    Cause.NO_CLUSTER: UNDECIDED,
    Cause.STALE_COPY: LOST,
    Cause.REPLACED: REPLACED,
    Cause.CONTRADICTED: DIVERGED,
}


def why_excluded(own: Introduction, evidence: Evidence, member: ServerId, offer: Offer) -> str:
    """Return why a node excludes the peer that sent an offer; empty if it does not."""
    peer = introduction_in(member, offer)
    if own.identity.cluster is not None and offer.introduction is None:
        return OUTDATED
    if is_foreign(own, peer):
        return FOREIGN
    if own.identity.server_id is None:
        return ""
    if not exchanges_messages(own, peer):
        is_lost = own.identity.cluster is None and has_had_data(evidence, member)
        return LOST if is_lost else UNDECIDED
    cause = why_ignored(evidence, peer.identity.server_id or member, evidence_in(member, offer))
    return "" if cause is None else _REASONS[cause]
