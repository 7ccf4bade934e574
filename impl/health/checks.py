"""What is wrong with a member's data or with its addresses; servers and replicas both log it."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator
from errno import EFBIG, EMFILE, ENOSPC

from impl.conditions import Problem
from impl.member import Member
from impl.membership.admission import FOREIGN, LOST, OUTDATED, REPLACED, show_cluster
from impl.membership.compat import introduction_in
from impl.transport.links import ONE_WAY
from spec.fencing import Cause
from spec.replacement import is_voter
from spec.state import ServerId

log = logging.getLogger("impl.faults")

DISK_HANGS_S = 2.0
LASTS_S = 2.0
"""What is over sooner, as at a start, is not logged."""


class ProblemLog:
    """Logs each problem once when it has lasted for a while, and once when it ends."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}
        self._logged: dict[str, str] = {}

    def note(self, now: float, errors: Iterable[Problem], warnings: Iterable[Problem] = ()) -> None:
        """These are all there are now."""
        found = {_name(problem): (logging.WARNING, problem.text) for problem in warnings}
        found |= {_name(problem): (logging.ERROR, problem.text) for problem in errors}
        self._since = {kind: self._since.get(kind, now) for kind in found}
        for kind, (level, text) in found.items():
            if kind not in self._logged and now - self._since[kind] >= LASTS_S:
                self._logged[kind] = text
                log.log(level, "%s", text)
        for kind in sorted(self._logged.keys() - found.keys()):
            log.info("no longer: %s", self._logged.pop(kind))


def _name(problem: Problem) -> str:
    """It stays the same while figures in the text change."""
    return " ".join([problem.kind, *problem.text.split()[:2]])


def of_data(member: Member) -> Iterator[Problem]:
    """Yield what keeps the node from storing, who has lost data, and who is of no cluster."""
    yield from _of_disk(member)
    for peer, why in sorted(member.admission.exclusions.items()):
        if text := _loss_of_peer(member, peer, why):
            yield Problem(kind="lost-data", text=text)
    if text := _own_loss(member):
        yield Problem(kind="lost-data", text=text, is_ready=False)
    elif text := _why_no_cluster(member):
        yield Problem(kind="no-cluster", text=text, is_ready=False)
    yield from _strangers(member)


def _loss_of_peer(member: Member, peer: ServerId, why: str) -> str:
    if why not in (LOST, REPLACED):
        return ""
    offer = member.peers.offers().get(peer)
    fence = offer and offer.evidence and offer.evidence.fence
    if fence and fence.cause is Cause.CONTRADICTED:
        return f"n{peer} has acknowledged writes that the cluster has lost: see its status"
    if why == LOST and not member.admission.introductions[peer].has_entries and not fence:
        return f"n{peer} has lost its data, and can rejoin when all members run this version"
    return (
        f"n{peer} has lost entries that it had acknowledged: is its directory an older copy? stop "
        "it, and start it again with an empty one"
    )


def _why_no_cluster(member: Member) -> str:
    """Return why an empty node stays outside of any cluster, once it had time to join one."""
    admission, where = member.admission, member.settings.data_dir
    own, others = admission.introduction, admission.introductions
    if own.has_entries or not admission.has_waited or member.node.leader_id is not None:
        return ""
    differing = [
        m
        for m, p in sorted(others.items())
        if p.initial_members not in (set(), own.initial_members)
    ]
    if own.initial_members and differing:
        return f"n{differing[0]} was started with other --members: give all first members the same"
    if any(peer.has_entries for peer in others.values()) or member.settings.join:
        return ""
    if own.identity.has_seen_cluster:
        return (
            f"{where} is empty, and no member of its cluster that has data is connected: "
            "start one; for a new cluster, stop all nodes and remove their directories"
        )
    if not member.settings.bootstrap:
        return (
            f"{where} is empty, and no member of an existing cluster is connected: start one; for "
            "a new cluster, start the first members once with --bootstrap true"
        )
    return ""


def _strangers(member: Member) -> Iterator[Problem]:
    """Yield the nodes that were refused, whichever side has opened the connection."""
    admission, peers = member.admission, member.peers
    met = [(m, link.answer, str(link.address)) for m, link in peers.links.items()]
    met += [(each.peer, each.offer, each.address) for each in peers.incoming if each.peer]
    own, found = show_cluster(admission.identity.cluster) or "without an ID", {}
    for peer, offer, address in met:
        if offer is None:
            continue
        if admission.identity.cluster is not None and offer.introduction is None:
            found[peer] = f"n{peer} at {address} {OUTDATED}, and is refused: upgrade it"
        elif admission.is_foreign(peer, offer):
            other = show_cluster(introduction_in(peer, offer).identity.cluster) or "without an ID"
            found[peer] = (
                f"n{peer} at {address} {FOREIGN} ({other}, not {own}), and is refused: check its "
                "address; if it belongs here, save a snapshot of it, and start it empty"
            )
    for peer in sorted(found):
        yield Problem(kind="foreign-cluster", text=found[peer])


def _own_loss(member: Member) -> str:
    where, admission, fence = member.settings.data_dir, member.admission, member.node.fence
    if member.storage.gone is not None and member.disk.barred:
        cause = f"was touched, and cannot be opened again ({member.disk.barred})"
        return f"{member.storage.gone} {cause}, so this node writes nothing: mend its disk"
    if member.storage.gone is not None:
        return (
            f"{member.storage.gone} was removed or changed, so this node writes nothing: put it "
            "back, or save a snapshot and start the node again with an empty directory"
        )
    if fence is not None and fence.cause is Cause.CONTRADICTED:
        return (
            f"n{fence.witness} leads without acknowledged writes that {where} has, so a member has "
            "lost data: stop this node, and keep them by snapshot save --data-dir"
        )
    replaced_at = [
        peer for peer, offer in sorted(member.peers.offers().items()) if offer.is_replaced
    ]
    peer = fence.witness if fence is not None else next(iter(replaced_at), None)
    if peer is not None:
        return (
            f"{where} lacks data that this node had, as n{peer} knows: it is an older copy; stop "
            "the node, and start it with the right directory or with an empty one"
        )
    if admission.introduction.has_entries and is_voter(member.node.server):
        return ""
    is_removed = member.node.removed_by is not None
    if (
        (peer := admission.predecessor_witness()) is None
        or is_removed
        or admission.introduction.is_member
    ):
        return ""
    needs = (
        "a quorum of the others" if admission.identity.cluster else "this version on all members"
    )
    return (
        f"{where} has no data, but n{peer} knows that this node had some: if it is the right "
        f"directory, the node catches up and becomes a member again; that needs {needs}"
    )


def _of_disk(member: Member) -> Iterator[Problem]:
    node, where = member.node, member.settings.data_dir
    if member.storage.gone is not None:
        return
    if member.admission.storage_error and not member.disk.refusal:
        text = f"the disk of {where} takes no write ({member.admission.storage_error}): check it"
        is_full = os.strerror(ENOSPC) in text or os.strerror(EFBIG) in text
        yield Problem(kind="disk-full" if is_full else "disk-barred", text=text, is_ready=False)
    elif member.disk.refusal:
        text = f"the disk of {where} is full: make room, or let another node take its place"
        yield Problem(kind="disk-full", text=text, is_ready=False)
    elif node.disk_busy_s > max(DISK_HANGS_S, 2 * member.disk.usual_s):
        late = f"has not finished a write for {node.disk_busy_s:.0f} s"
        text = f"the disk of {where} {late}: check it"
        yield Problem(kind="disk-hangs", text=text, is_ready=False)
    elif member.disk.barred:
        text = f"the next start would fail: {member.disk.barred}; see its mount, owner and mode"
        if os.strerror(EMFILE) in text:
            text = f"{member.disk.barred}: let the system allow this node more (ulimit -n)"
        yield Problem(kind="disk-barred", text=text)
    elif trouble := node.snapshot_trouble:
        text = f"no snapshot can be stored, so that the log only grows: {trouble}"
        yield Problem(kind="no-snapshot", text=text)
    elif member.storage.lacks_snapshot:
        text = f"the snapshot in {where} is gone or damaged: the node must run until it has another"
        yield Problem(kind="no-snapshot", text=text)
    elif member.disk.usual_s > member.settings.election_timeout_min:
        text = f"the disk of {where} is slow: a write takes {member.disk.usual_s:.2f} s"
        text += "; give the node a disk of its own, or a faster one"
        yield Problem(kind="disk-slow", text=text)


def of_addresses(member: Member) -> Iterator[Problem]:
    """Two processes have one number, or the others look for this one elsewhere."""
    peers, settings = member.peers, member.settings
    twins = {
        each.peer: (str(peers.links[each.peer].address), f"{each.offer.listens_at} on {host}")
        for each in peers.incoming
        if peers.has_twin(each) and each.peer and each.offer
        for host in each.transport.get_extra_info("peername", ("an unknown host",))[:1]
    }
    answers = {i: link.answer for i, link in peers.links.items() if link.answer is not None}
    for answer in answers.values():
        if answer.is_twin:
            twins[settings.member] = answer.looks_at, f"this one, at {settings.peer_address}"
    for number, (one, other) in sorted(twins.items()):
        text = f"two processes say that they are n{number}: {one} and {other}"
        text += "; stop the second, or give it a number of its own and --join"
        yield Problem(kind="twin", text=text, is_ready=number != settings.member)
    away = [i for i, trouble in peers.troubles().items() if trouble == ONE_WAY and i in answers]
    if away and settings.member not in twins:
        places = " and ".join(sorted({answers[i].looks_at or "another address" for i in away}))
        text = (
            f"the others ({', '.join(f'n{i}' for i in away)}) look for n{settings.member} at "
            f"{places} in vain, and it listens at {settings.peer_address}: see --members, "
            "--listen-peers, and what lies between"
        )
        yield Problem(kind="unreachable", text=text, is_ready=member.node.leader_id is not None)
