"""Health checks: each function reports the conditions of one part of a node, with their remedy."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from errno import EFBIG, EMFILE, ENOSPC
from typing import Protocol

from impl.config.settings import Settings
from impl.config.tls import Validity
from impl.health_conditions import Problem
from impl.membership.admission import FOREIGN, LOST, OUTDATED, REPLACED, Admission, show_cluster
from impl.membership.legacy_handshake import introduction_in
from impl.node.node import Node
from impl.storage.storage import SqliteStorage
from impl.storage.writer_threads import DiskThread
from impl.transport.links import ONE_WAY, Peers
from spec.fencing import Cause
from spec.identity import member_of, numbers_in
from spec.quorum import is_quorum, members
from spec.replacement import is_voter
from spec.state import ServerId

NEARLY_FULL = 0.8
"""The fraction of ``maxmemory`` above which a node warns."""


class Monitored(Protocol):
    """The parts of an ``impl.member.Member`` that the checks read."""

    settings: Settings
    node: Node
    peers: Peers
    admission: Admission
    storage: SqliteStorage
    disk: DiskThread


def check_data(member: Monitored) -> Iterator[Problem]:
    """Report disk problems, data loss, and nodes that belong to no cluster or to another one."""
    yield from _check_disk(member)
    for peer, reason in sorted(member.admission.exclusions.items()):
        if text := _loss_of_peer(member, peer, reason):
            yield Problem(kind="lost-data", text=text)
    if text := _own_loss(member):
        yield Problem(kind="lost-data", text=text, is_ready=False)
    elif text := _why_no_cluster(member):
        yield Problem(kind="no-cluster", text=text, is_ready=False)
    yield from _rejected_peers(member)


def _loss_of_peer(member: Monitored, peer: ServerId, reason: str) -> str:
    if reason not in (LOST, REPLACED):
        return ""
    offer = member.peers.offers().get(peer)
    fence = offer and offer.evidence and offer.evidence.fence
    if fence and fence.cause is Cause.CONTRADICTED:
        return f"n{peer} holds acknowledged writes that the cluster has lost: see its status"
    if reason == LOST and not member.admission.introductions[peer].has_entries and not fence:
        return f"n{peer} has lost its data, and can rejoin when all members run this version"
    return (
        f"n{peer} has lost entries that it had acknowledged: its directory may be an older copy; "
        "stop it, and restart it with an empty one"
    )


def _why_no_cluster(member: Monitored) -> str:
    """Return why an empty node is still in no cluster after it has had time to join one."""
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
        return (
            f"n{differing[0]} was started with different --members: use the same list on all "
            "initial members"
        )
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
            "a new cluster, start the initial members once with --bootstrap true"
        )
    return ""


def _rejected_peers(member: Monitored) -> Iterator[Problem]:
    """Report peers that were rejected as outdated or foreign, whichever side connected."""
    admission, peers = member.admission, member.peers
    connections = [(m, link.answer, str(link.address)) for m, link in peers.links.items()]
    connections += [(each.peer, each.offer, each.address) for each in peers.incoming if each.peer]
    own, texts = show_cluster(admission.identity.cluster) or "without an ID", {}
    for peer, offer, address in connections:
        if offer is None:
            continue
        if admission.identity.cluster is not None and offer.introduction is None:
            texts[peer] = f"n{peer} at {address} {OUTDATED}, and is refused: upgrade it"
        elif admission.is_foreign(peer, offer):
            other = show_cluster(introduction_in(peer, offer).identity.cluster) or "without an ID"
            texts[peer] = (
                f"n{peer} at {address} {FOREIGN} ({other}, not {own}), and is refused: check its "
                "address; if it belongs here, save a snapshot of it, and start it empty"
            )
    for peer in sorted(texts):
        yield Problem(kind="foreign-cluster", text=texts[peer])


def _own_loss(member: Monitored) -> str:
    where, admission, fence = member.settings.data_dir, member.admission, member.node.fence
    if member.storage.gone is not None and member.disk.access_error:
        cause = f"was modified externally and cannot be reopened ({member.disk.access_error})"
        return f"{member.storage.gone} {cause}, so this node has stopped writing: repair its disk"
    if member.storage.gone is not None:
        return (
            f"{member.storage.gone} was removed or changed, so this node has stopped writing: put "
            "it back, or save a snapshot and start the node again with an empty directory"
        )
    if fence is not None and fence.cause is Cause.CONTRADICTED:
        return (
            f"n{fence.witness} leads without acknowledged writes that {where} has, so a member "
            "has lost data: stop this node, and save them with `snapshot save --data-dir`"
        )
    replaced_at = [
        peer for peer, offer in sorted(member.peers.offers().items()) if offer.is_replaced
    ]
    peer = fence.witness if fence is not None else next(iter(replaced_at), None)
    if peer is not None:
        return (
            f"{where} lacks data that n{peer} has seen on this node: it is an older copy; stop "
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


def _check_disk(member: Monitored) -> Iterator[Problem]:
    node, where = member.node, member.settings.data_dir
    if member.storage.gone is not None:
        return
    if member.admission.storage_error and not member.disk.is_refusing:
        text = f"the disk of {where} rejects writes ({member.admission.storage_error}): check it"
        is_full = os.strerror(ENOSPC) in text or os.strerror(EFBIG) in text
        yield Problem(kind="disk-full" if is_full else "disk-barred", text=text, is_ready=False)
    elif member.disk.is_refusing:
        text = f"the disk of {where} is full: free some space, or replace the node"
        yield Problem(kind="disk-full", text=text, is_ready=False)
    elif node.disk_busy_s > node.disk_timeout_s:
        late = f"has not finished a write for {node.disk_busy_s:.0f} s"
        text = f"the disk of {where} {late}: check it"
        yield Problem(kind="disk-hangs", text=text, is_ready=False)
    elif member.disk.access_error:
        text = (
            f"the next start would fail: {member.disk.access_error}; check its mount, owner and "
            "permissions"
        )
        if os.strerror(EMFILE) in text:
            text = f"{member.disk.access_error}: raise the limit on open files (ulimit -n)"
        yield Problem(kind="disk-barred", text=text)
    elif failure := node.snapshot_failure:
        text = f"no snapshot can be stored, so the log keeps growing: {failure}"
        yield Problem(kind="no-snapshot", text=text)
    elif member.storage.lacks_snapshot:
        text = (
            f"the snapshot in {where} is missing or damaged: keep the node running until it has "
            "written a new one"
        )
        yield Problem(kind="no-snapshot", text=text)
    elif member.disk.usual_s > member.settings.election_timeout_min:
        text = f"the disk of {where} is slow: a write takes {member.disk.usual_s:.2f} s"
        text += "; use a dedicated or faster disk"
        yield Problem(kind="disk-slow", text=text)


def check_addresses(member: Monitored) -> Iterator[Problem]:
    """Report duplicate member numbers, and that peers cannot connect to this node's address."""
    peers, settings = member.peers, member.settings
    duplicates = {
        each.peer: (str(peers.links[each.peer].address), f"{each.offer.listens_at} on {host}")
        for each in peers.incoming
        if peers.is_confirmed_duplicate(each) and each.peer and each.offer
        for host in each.transport.get_extra_info("peername", ("an unknown host",))[:1]
    }
    answers = {i: link.answer for i, link in peers.links.items() if link.answer is not None}
    for answer in answers.values():
        if answer.is_twin:
            duplicates[settings.member] = answer.looks_at, f"this one, at {settings.peer_address}"
    for number, (one, other) in sorted(duplicates.items()):
        text = f"two processes run as n{number}: {one} and {other}"
        text += "; stop the second, or start it with an unused member number and --join"
        yield Problem(kind="twin", text=text, is_ready=number != settings.member)
    one_way = [i for i, failure in peers.failures().items() if failure == ONE_WAY and i in answers]
    if one_way and settings.member not in duplicates:
        places = " and ".join(sorted({answers[i].looks_at or "another address" for i in one_way}))
        text = (
            f"the others ({', '.join(f'n{i}' for i in one_way)}) cannot reach n{settings.member} "
            f"at {places}; it listens at {settings.peer_address}: check --members, --listen-peers "
            "and any firewall"
        )
        yield Problem(kind="unreachable", text=text, is_ready=member.node.leader_id is not None)


def unreachable(member: Monitored, servers: Iterable[ServerId]) -> dict[ServerId, str]:
    """Return the unreachable servers, each with a text that gives its name and the reason."""
    failures, servers = member.admission.failures(), sorted(servers, key=member_of)
    return {i: f"n{member_of(i)} {failures[i]}" for i in servers if i in failures}


def describe_reachability(member: Monitored) -> str:
    """Describe how many members the node reaches, and why it does not reach the others."""
    everyone = members(member.node.server.configuration)
    missing = unreachable(member, everyone)
    causes = f" ({', '.join(missing.values())})" if missing else ""
    return f"reached {len(everyone) - len(missing)} of {len(everyone)}{causes}"


def reaches_quorum(member: Monitored) -> bool:
    """Return whether enough members can be reached to elect a leader and to commit."""
    configuration = member.node.server.configuration
    return is_quorum(
        configuration, set(members(configuration)) - member.admission.failures().keys()
    )


def check_membership(member: Monitored) -> Problem | None:
    """Report a node that is outside of its cluster, or reaches too few of the members."""
    node, name = member.node, f"n{member.settings.member}"
    if not members(node.server.configuration):
        text = f"{name} waits to be added to the cluster: ask another node"
        missing = unreachable(member, member.peers.addresses)
        if missing and len(missing) == len(member.peers.addresses):
            text += f"; no member can be reached: {', '.join(missing.values())}"
            return Problem(kind="no-quorum", text=text, is_ready=False)
        if not member.settings.join:
            text += "; run member add to make it a member"
        return Problem(kind="not-voter", text=text, is_ready=False)
    if (leader := node.removed_by) is not None:
        text = (
            f"{name} was removed from the cluster, according to the leader n{leader}: stop it; to "
            "add it again, delete its data first"
        )
        return Problem(kind="removed", text=text, is_ready=False)
    if not reaches_quorum(member):
        return Problem(
            kind="no-quorum", text=f"no quorum: {describe_reachability(member)}", is_ready=False
        )
    return None


def check_peers(member: Monitored) -> Iterator[Problem]:
    """Report unreachable members. This is only logged, because the node itself is healthy."""
    everyone = numbers_in(member.node.server.configuration)
    remedy = "start it, repair the network, or replace it, before another member is stopped"
    for peer, reason in member.peers.failures().items():
        if peer in everyone and reason not in (FOREIGN, LOST, OUTDATED, REPLACED):
            yield Problem(kind="away", text=f"n{peer} cannot be reached ({reason}): {remedy}")


def check_links(member: Monitored) -> Iterator[Problem]:
    """Report slow links: elections fail if votes take longer than the next timeout."""
    slow_s = member.settings.election_timeout_min / 2
    times = {peer: heard.round_trip_s for peer, heard in sorted(member.peers.heard.items())}
    slow = [f"n{peer} in {s:.2f} s" for peer, s in times.items() if s is not None and s > slow_s]
    if slow:
        text = (
            f"slow round trips: {', '.join(slow)}; the link is slow, or a machine is busy; if "
            "this persists, set election-timeout-min to ten times the round trip on all nodes"
        )
        yield Problem(kind="slow-link", text=text)


def check_memory(used_bytes: int, quota: int) -> Iterator[Problem]:
    """Warn before the quota is reached. The node stays ready, since reads and deletions work."""
    if 0 < NEARLY_FULL * quota < used_bytes:
        state = "are" if used_bytes > quota else "will soon be"
        share = f"{NEARLY_FULL:.0%} of " * (used_bytes <= quota)
        text = (
            f"the data exceeds {share}maxmemory ({quota / 2**20:.0f} MB), and commands that "
            f"add data {state} refused: delete keys, or raise maxmemory on all nodes"
        )
        yield Problem(kind="memory", text=text)


def check_certificates(validities: Iterable[Validity], wall_ms: int) -> Iterator[Problem]:
    """Report expiring certificates. Open connections outlive them, which would hide the expiry."""
    now = datetime.fromtimestamp(wall_ms / 1000, UTC)
    for validity in validities:
        if now > validity.replace_by:
            text = f"{validity.description} is valid until {validity.not_after:%Y-%m-%d %H:%M} UTC"
            is_ready = now <= validity.not_after or not validity.is_needed_by_clients
            yield Problem(kind="certificate", text=f"{text}: replace it", is_ready=is_ready)


def check_clients(usage: tuple[int, str, int] | None, max_clients: int) -> Iterator[Problem]:
    """Report a health problem if the node is at its limit of client connections."""
    if usage is not None:
        count, host, theirs = usage
        is_limited = count < max_clients
        remedy = "raise the limit on open files (ulimit -n)" if is_limited else "raise max-clients"
        text = f"the node has {count} clients ({theirs} from {host}) and accepts no more"
        text = f"{text}: close some connections, or {remedy}"
        yield Problem(kind="max-clients", text=text, is_ready=False)
