"""Health checks for lost data, and for nodes that belong to no cluster or to another one.

No text advises emptying a directory unless a quorum serves without it: it may hold the last copy.
"""

from collections.abc import Iterator

from impl.consensus.health.monitored import Monitored
from impl.consensus.health_conditions import Problem
from impl.consensus.membership.exclusions import DIVERGED, FOREIGN, LOST, REPLACED
from impl.consensus.membership.invitation import show_cluster
from spec.recovery.divergence import is_superseded
from spec.recovery.fencing import Cause, Fence, yields_to
from spec.recovery.identity import is_foreign, knows_a_cluster
from spec.recovery.replacement import is_voter, may_take_over
from spec.state import ServerId

KEEP = "keep its directory, since no quorum is known to serve without it"


def check_identity(member: Monitored) -> Iterator[Problem]:
    """Report data loss, and nodes that belong to no cluster or to another one."""
    for peer, reason in sorted(member.admission.exclusions.items()):
        if text := _loss_of_peer(member, peer, reason):
            yield Problem(kind="lost-data", text=text)
    if text := _own_loss(member):
        yield Problem(kind="lost-data", text=text, is_ready=False)
    elif text := _why_no_cluster(member):
        yield Problem(kind="no-cluster", text=text, is_ready=False)
    yield from _rejected_peers(member)


def takeover_advice(member: Monitored) -> str:
    """Return what to append to the report of a missing quorum, if this node is one of a pair."""
    if member.node.fence is not None or not may_take_over(member.node.server):
        return ""
    command = member.spelling.take_over(member.settings.member)
    return f"; if the other member's data is lost for good, run {command}"


# --- Lost data ----------------------------------------------------------------------------------


def _is_dispensable(member: Monitored) -> bool:
    """Return whether a peer of this node's cluster reports that it serves without this node."""
    return any(
        offer.serves_without and not member.admission.is_foreign(peer, offer)
        for peer, offer in member.peers.offers().items()
    )


def _loss_of_peer(member: Monitored, peer: ServerId, reason: str) -> str:
    offer = member.peers.offers().get(peer)
    if offer is None or reason not in (LOST, REPLACED, DIVERGED):
        return ""
    if reason == DIVERGED:
        return (
            f"n{peer} {DIVERGED}, and is ignored: one of the two holds acknowledged writes that "
            "the cluster has lost; see the status of both"
        )
    if offer.introduction.identity.server_id is None:
        return f"n{peer} has lost its data, and can rejoin when all voters are up"
    remedy = f"{KEEP}; see its status"
    if member.admission.serves_without(peer):
        remedy = "stop it, and restart it with an empty one"
    if reason == REPLACED:
        return f"n{peer} {REPLACED}: {remedy}"
    return (
        f"n{peer} has lost entries that it had acknowledged, or was replaced: its directory is an "
        f"older copy; {remedy}"
    )


def _own_loss(member: Monitored) -> str:
    fence = member.node.fence
    if member.storage.gone is not None:
        return _why_not_writing(member)
    if fence is not None and fence.cause is not Cause.NO_CLUSTER:
        return _why_fenced(member, fence)
    return _why_contradicted(member) or _why_split(member) or _why_empty(member)


def _why_not_writing(member: Monitored) -> str:
    gone = member.storage.gone
    if member.disk.access_error:
        cause = f"was modified externally and cannot be reopened ({member.disk.access_error})"
        return f"{gone} {cause}, so this node has stopped writing: repair its disk"
    remedy = f"save its data with {member.spelling.save_memory()} before you stop it"
    if _is_dispensable(member):
        remedy = "start the node again with an empty directory"
    return (
        f"{gone} was removed or changed, so this node has stopped writing: put it back, or {remedy}"
    )


def _why_fenced(member: Monitored, fence: Fence) -> str:
    findings = {
        Cause.STALE_COPY: f"lacks data that n{fence.witness} has seen on this node",
        Cause.REPLACED: f"was replaced, according to n{fence.witness}",
        Cause.CONTRADICTED: f"is from before n{fence.witness} joined, and contradicts its log",
    }
    text = f"{member.settings.data_dir} {findings[fence.cause]}: it is an older copy; "
    if DIVERGED in member.admission.exclusions.values():
        text += f"it has writes of its own, which {member.spelling.save_directory()} can save; "
    text += "stop the node, and start it with the right directory"
    if _is_dispensable(member):
        return f"{text} or with an empty one"
    text += f", or {KEEP}"
    if fence.cause is Cause.STALE_COPY:
        text += ", and start all members; if they were rolled back on purpose, run "
        text += member.spelling.accept_rollback()
    return text


def _why_contradicted(member: Monitored) -> str:
    """Return why a node has no leader, if that is because a peer has gone on with another log."""
    admission = member.admission
    for peer, offer in sorted(member.peers.offers().items()):
        if admission.exclusions.get(peer) != DIVERGED or member.node.leader_id is not None:
            continue
        is_older = is_superseded(admission.evidence.history, offer.evidence.history)
        if is_older or offer.serves_without or peer in admission.overwriting:
            text = (
                f"n{peer} leads without acknowledged writes that {member.settings.data_dir} has, "
                f"so a member has lost data: stop this node, and save them with "
                f"{member.spelling.save_directory()}"
            )
            if _is_dispensable(member):
                text += "; to accept their loss, start it with an empty directory"
            return text
    return ""


def _why_split(member: Monitored) -> str:
    """Return why a node is not ready, if it and a peer have different logs, and each a quorum."""
    admission = member.admission
    for peer, reason in sorted(admission.exclusions.items()):
        offer = member.peers.latest_offer(peer)
        if offer is None or not offer.has_quorum or reason not in (DIVERGED, REPLACED):
            continue
        if admission.has_quorum() and yields_to(admission.evidence, offer.evidence):
            return (
                f"this node and n{peer} each have a quorum, with different logs: one side runs on "
                "copies; stop that side, and save its writes with "
                f"{member.spelling.save_directory()}"
            )
    return ""


def _why_empty(member: Monitored) -> str:
    admission, own = member.admission, member.admission.introduction
    if own.is_member or (own.has_entries and is_voter(member.node.server)):
        return ""
    peer = admission.predecessor_witness()
    if peer is None or member.node.removed_by is not None:
        return ""
    needs = "a quorum of the others" if own.identity.cluster else "all voters"
    counted = member.peers.offers()[peer].introduction.members
    if own.has_entries and member.settings.member not in counted:
        return ""  # a learner has no vote to regain
    if counted == {peer, member.settings.member}:
        needs = member.spelling.take_over(peer)
    return (
        f"{member.settings.data_dir} has no data, but n{peer} knows that this node had some: if it "
        f"is the right directory, the node catches up and becomes a member again; that needs "
        f"{needs}"
    )


# --- Other clusters -----------------------------------------------------------------------------


def _why_no_cluster(member: Monitored) -> str:
    """Return why an empty node is still in no cluster after it has had time to join one."""
    admission, where, spelling = member.admission, member.settings.data_dir, member.spelling
    own, others = admission.introduction, admission.introductions
    if own.has_entries or not admission.has_waited or member.node.leader_id is not None:
        return ""
    for number, peer in sorted(others.items()):
        if own.initial_members and peer.initial_members not in (set(), own.initial_members):
            return (
                f"n{number} was started with different {spelling.option('members')}: use the same "
                "list on all initial members"
            )
        if knows_a_cluster(peer) and not (knows_a_cluster(own) or number in admission.invited):
            cluster = show_cluster(peer.identity.cluster)
            or_by_id = f", or give {spelling.assignment(cluster_id=cluster)}" if cluster else ""
            return (
                f"{where} is empty, and n{number} of an existing cluster connects to it, but this "
                "node's settings do not name that cluster: to join it, list its members in "
                f"{spelling.option('members')}{or_by_id}; a separate one needs new directories and "
                f"another {spelling.option('cluster')}"
            )
    if any(peer.has_entries for peer in others.values()):
        if own.identity.has_seen_cluster and own.identity.server_id is None:
            return f"{where} is empty: it can join when all voters are up"
        return ""
    if own.initial_members and (awaited := [*_awaited_founders(member)]):
        return f"{where} is empty, and a new cluster needs all listed members: {'; '.join(awaited)}"
    if member.settings.join or own.initial_members or own.is_member:
        return ""
    if own.identity.has_seen_cluster or own.identity.was_called or member.settings.cluster_id:
        return (
            f"{where} is empty, and no member of its cluster that has data is connected: "
            "start one; a new cluster needs new directories"
        )
    return (
        f"{where} is empty, and no member of an existing cluster is connected: start one; for a "
        f"new cluster, {spelling.how_to_create_cluster()}"
    )


def _awaited_founders(member: Monitored) -> Iterator[str]:
    """Yield for each listed member that keeps this node from bootstrapping why it does."""
    admission, spelling = member.admission, member.spelling
    for number in sorted(admission.introduction.initial_members - {member.settings.member}):
        peer = admission.introductions.get(number)
        if peer is None:
            yield f"n{number} is not connected, and may have a cluster's data: start it"
        elif peer.identity.was_called or peer.identity.has_seen_cluster:
            yield (
                f"n{number} has been contacted by an existing cluster: start a member of that; for "
                f"a new cluster, stop the old one, and restart n{number} with an empty directory"
            )
        elif not peer.initial_members:
            yield (
                f"n{number} may not create one: see its {spelling.option('bootstrap')}, "
                f"{spelling.option('join')} and {spelling.option('cluster_id')}"
            )


def _rejected_peers(member: Monitored) -> Iterator[Problem]:
    """Report peers that were rejected as outdated or foreign, whichever side connected."""
    admission, peers = member.admission, member.peers
    connections = [(m, link.answer, str(link.address)) for m, link in peers.links.items()]
    connections += [(each.peer, each.offer, each.address) for each in peers.incoming if each.peer]
    own = show_cluster(admission.identity.cluster) or "without an ID"
    texts = {peer: f"n{peer} {reason}" for peer, reason in peers.outdated().items()}
    for peer, offer, address in connections:
        if offer is None:
            continue
        theirs = offer.introduction
        if is_foreign(admission.introduction, theirs):
            other = show_cluster(theirs.identity.cluster) or "without an ID"
            texts[peer] = (
                f"n{peer} at {address} {FOREIGN} ({other}, not {own}), and is refused: check its "
                "address and its directory"
            )
    for peer in sorted(texts):
        yield Problem(kind="foreign-cluster", text=texts[peer])
