"""Health checks: each function reports the conditions of one part of a node, with their remedy."""

import os
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from errno import EFBIG, EMFILE, ENOSPC

from impl.consensus.config.tls import Validity
from impl.consensus.health.identity_checks import check_identity, takeover_advice
from impl.consensus.health.monitored import Monitored
from impl.consensus.health_conditions import Problem
from impl.consensus.membership.exclusions import DIVERGED, FOREIGN, LOST, REPLACED
from impl.consensus.membership.reachability import (
    describe_reachability,
    reaches_quorum,
    unreachable,
)
from impl.consensus.transport.links import ONE_WAY
from spec.quorum import members
from spec.recovery.identity import numbers_in


def check_data(member: Monitored) -> Iterator[Problem]:
    """Report disk problems, data loss, and nodes that belong to no cluster or to another one."""
    yield from _check_disk(member)
    yield from check_identity(member)


def _check_disk(member: Monitored) -> Iterator[Problem]:
    node, where = member.node, member.settings.data_dir
    if member.storage.gone is not None:
        return
    error = member.admission.keeper.storage_error
    if error and not member.disk.is_refusing:
        text = f"the disk of {where} rejects writes ({error}): check it"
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
    peers, settings, spelling = member.peers, member.settings, member.spelling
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
        text += "; stop the second, or start it with an unused member number and "
        text += spelling.assignment(join=True)
        yield Problem(kind="twin", text=text, is_ready=number != settings.member)
    one_way = [i for i, failure in peers.failures().items() if failure == ONE_WAY and i in answers]
    if one_way and settings.member not in duplicates:
        places = " and ".join(sorted({answers[i].looks_at or "another address" for i in one_way}))
        text = (
            f"the others ({', '.join(f'n{i}' for i in one_way)}) cannot reach n{settings.member} "
            f"at {places}; it listens at {settings.peer_address}: check "
            f"{spelling.option('members')}, {spelling.option('listen_peers')} and any firewall"
        )
        yield Problem(kind="unreachable", text=text, is_ready=member.node.leader_id is not None)


def check_membership(member: Monitored) -> Problem | None:
    """Report a node that is outside of its cluster, or reaches too few of the members."""
    node, name = member.node, f"n{member.settings.member}"
    if not members(node.server.configuration):
        text = f"{name} waits to be added to the cluster: ask another node"
        missing = unreachable(member, member.peers.addresses)
        if missing and len(missing) == len(member.peers.addresses):
            text += f"; no member can be reached: {', '.join(missing.values())}"
            return Problem(kind="no-quorum", text=text, is_ready=False)
        counted = [peer.members for peer in member.admission.participants()]
        if not member.settings.join and not any(member.settings.member in each for each in counted):
            text += f"; {member.spelling.how_to_add_member()} to make it a member"
        return Problem(kind="not-voter", text=text, is_ready=False)
    if (leader := node.removed_by) is not None:
        text = (
            f"{name} was removed from the cluster, according to the leader n{leader}: stop it; to "
            "add it again, delete its data first"
        )
        return Problem(kind="removed", text=text, is_ready=False)
    if not reaches_quorum(member):
        text = f"no quorum: {describe_reachability(member)}{takeover_advice(member)}"
        return Problem(kind="no-quorum", text=text, is_ready=False)
    return None


def check_peers(member: Monitored) -> Iterator[Problem]:
    """Report unreachable members. This is only logged, because the node itself is healthy."""
    everyone = set(numbers_in(member.node.server.configuration))
    everyone -= member.peers.outdated().keys()  # these are reported with the upgrade step
    remedy = "start it, repair the network, or replace it, before another member is stopped"
    for peer, reason in member.peers.failures().items():
        if peer in everyone and reason not in (DIVERGED, FOREIGN, LOST, REPLACED):
            yield Problem(kind="away", text=f"n{peer} cannot be reached ({reason}): {remedy}")


def check_links(member: Monitored) -> Iterator[Problem]:
    """Report the links that are too slow for the theorem that a leader stays leader."""
    slow_s = member.node.timing.tolerated_round_trip_s
    times = {peer: heard.round_trip_s for peer, heard in sorted(member.peers.heard.items())}
    slow = [f"n{peer} in {s:.2f} s" for peer, s in times.items() if s is not None and s > slow_s]
    if slow:
        timeout = member.spelling.name("election_timeout_min")
        text = (
            f"slow round trips: {', '.join(slow)}; the link is slow, or a machine is busy; if "
            f"this persists, set {timeout} to ten times the round trip on all nodes"
        )
        yield Problem(kind="slow-link", text=text)


def check_certificates(validities: Iterable[Validity], wall_ms: int) -> Iterator[Problem]:
    """Report expiring certificates. Open connections outlive them, which would hide the expiry."""
    now = datetime.fromtimestamp(wall_ms / 1000, UTC)
    for validity in validities:
        if now > validity.replace_by:
            text = f"{validity.description} is valid until {validity.not_after:%Y-%m-%d %H:%M} UTC"
            is_ready = now <= validity.not_after or not validity.is_needed_by_clients
            yield Problem(kind="certificate", text=f"{text}: replace it", is_ready=is_ready)
