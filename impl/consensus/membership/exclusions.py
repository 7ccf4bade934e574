"""Why a connected peer takes no part, in the words that operators read."""

from impl.consensus.transport.wire import Offer
from spec.recovery.fencing import Cause, Evidence, why_ignored
from spec.recovery.identity import Introduction, exchanges_messages, is_foreign, member_of
from spec.state import ServerId

# Each is a predicate of the sentence "n2 ...".
LOST = "has lost its data"
FOREIGN = "belongs to another cluster"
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
    peer = offer.introduction
    if is_foreign(own, peer):
        return FOREIGN
    if own.identity.server_id is None:
        return ""
    if not exchanges_messages(own, peer):
        had_data = any(member_of(mark.incarnation) == member for mark in evidence.witnessed)
        return LOST if had_data and own.identity.cluster is None else UNDECIDED
    cause = why_ignored(evidence, peer.identity.server_id or member, offer.evidence)
    return "" if cause is None else _REASONS[cause]
