"""The handshake with releases before wire version 6, which have no identity and no evidence.

Such a peer is a server with its bare member number, in a cluster without an ID. Between it and this
release an empty directory is detected if it has version 5, and a stale copy is not detected.
"""

from __future__ import annotations

from impl.consensus.transport.wire import Offer
from spec._util.fast_replace import replace
from spec.recovery.divergence import START
from spec.recovery.fencing import Cause, Copy, Evidence, HighWaterMark, has_met_predecessor
from spec.recovery.identity import Identity, Introduction, member_of
from spec.state import ServerId


def introduction_in(member: ServerId, offer: Offer) -> Introduction:
    """Return a peer's self-description from its handshake; derive one for an earlier release."""
    if offer.introduction is not None:
        return offer.introduction
    is_fenced = offer.lost_at is not None
    identity = Identity(incarnation=member, server_id=None if is_fenced else member)
    return Introduction(identity=identity, has_entries=not offer.is_empty)


def evidence_in(member: ServerId, offer: Offer) -> Evidence:
    """Return the data-loss evidence in a peer's handshake; it is blank for an earlier release."""
    return offer.evidence or Evidence(own=HighWaterMark(incarnation=member))


def copy_in(member: ServerId, offer: Offer) -> Copy:
    """Return what a peer's directory has. Releases before 0.6 show only what is committed."""
    evidence = evidence_in(member, offer)
    committed = max(evidence.history, default=START)
    return Copy(evidence=evidence, last_entry=offer.last_entry or committed)


def for_any_release(evidence: Evidence) -> Evidence:
    """Return evidence that release 0.4 can decode too: it lacks ``Cause.REPLACED``."""
    if evidence.fence is None or evidence.fence.cause is not Cause.REPLACED:
        return evidence
    return replace(evidence, fence=replace(evidence.fence, cause=Cause.STALE_COPY))


def is_adding(own: ServerId, member: ServerId, offer: Offer) -> bool:
    """Return whether a peer was told to add this node.

    Releases before 0.5 do not say so. They are believed unless they count this member already.
    """
    if offer.is_adding is None:
        return own not in introduction_in(member, offer).members
    return offer.is_adding


def says_data_was_lost(identity: Identity, offer: Offer) -> bool:
    """Return whether a peer's handshake shows that this member had an earlier data directory."""
    if offer.evidence is not None:
        return has_met_predecessor(identity, offer.evidence)
    return offer.had_data or offer.yours is not None or offer.removed_at > 0


def has_had_data(evidence: Evidence, member: ServerId) -> bool:
    """Return whether this node has seen a member with data, for the handshake's ``had_data``.

    If so, and that member runs wire version 5 with an empty directory, it stays out of Raft.
    """
    return any(member_of(mark.incarnation) == member for mark in evidence.witnessed)
