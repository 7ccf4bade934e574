"""The commands for a cluster without a quorum, whose safety depends on what the operator knows.

No node can tell a new cluster from one that lost its disks, a lost partner from a partition, or an
intended rollback from an accident. Each function raises ``Refusal`` unless it succeeds.
"""

import logging
from collections.abc import Callable
from typing import Any

from impl.consensus.membership.change_commands import CONNECT_S, Administered, Refusal, wait_until
from impl.consensus.membership.exclusions import FOREIGN, LOST
from impl.consensus.membership.invitation import show_cluster
from impl.consensus.membership.reachability import (
    describe_reachability,
    reaches_quorum,
    unreachable,
)
from spec.quorum import members
from spec.recovery import events
from spec.recovery.fencing import Cause
from spec.recovery.identity import knows_a_cluster, member_numbers, numbers_in
from spec.recovery.replacement import may_take_over

log = logging.getLogger("impl.admin.changes")

ELECTIONS = 10
"""How many election timeouts a command waits for its effect, in addition to ``CONNECT_S``."""


async def initialize(member: Administered) -> dict[str, Any]:
    """Create a cluster whose founders are all the initial members, and wait for its leader."""
    admission = member.admission
    if member.settings.join or member.settings.cluster_id:
        either = " or ".join(map(member.spelling.option, ("join", "cluster_id")))
        raise _refused(f"this node was started with {either}, for an existing cluster")
    await wait_until(lambda: admission.has_waited, _timeout_s(member))
    asked_at = member.peers.now()
    for link in member.peers.links.values():
        link.offer(is_due=True)  # an earlier answer may be from before an earlier init
    await wait_until(
        lambda: _existing_cluster(member) or not _missing_founders(member, asked_at), CONNECT_S
    )
    if obstacle := _existing_cluster(member) or _missing_founders(member, asked_at):
        raise _refused(obstacle)
    if not admission.keeper.handle(events.Init(admission.connected())):
        raise _refused("this node is busy storing its identity, or a member number is too large")
    await _await_effect(member, lambda: member.node.leader is not None)
    return {
        "cluster": member.settings.cluster,
        "cluster_id": show_cluster(admission.identity.cluster),
        "members": numbers_in(member.node.server.configuration),
    }


def _existing_cluster(member: Administered) -> str:
    """Name a node whose cluster has an initial member. Any other may call a retired machine."""
    own = member.admission.introduction
    for number, node in {member.settings.member: own, **member.admission.introductions}.items():
        is_concerned = node is own or not own.members.isdisjoint({number, *node.members})
        if is_concerned and (knows_a_cluster(node) or node.identity.server_id is not None):
            cluster = show_cluster(node.identity.cluster) or "of an earlier release"
            return f"n{number} is in the cluster {cluster} already"
    return ""


def _missing_founders(member: Administered, asked_at: float) -> str:
    listed, invited = member.admission.introduction.members, member.admission.invited
    option = member.spelling.option("members")
    if listed != dict(member.settings.members).keys():
        return f"{member.settings.data_dir} was created with other {option}: use a new directory"
    for number in sorted(listed - {member.settings.member}):
        if number not in invited or member.peers.links[number].answered_at < asked_at:
            failure = member.peers.failures().get(number, "has not answered")
            return f"n{number} {failure}: start all initial members"
        if invited[number].members != listed:
            return f"n{number} has different {option}"
    return ""


async def take_over(member: Administered) -> dict[str, Any]:
    """Remove the other member of a pair without its consent, and expect its successor."""
    node, admission = member.node, member.admission
    await wait_until(lambda: admission.has_waited, _timeout_s(member))  # a partner may object
    if node.fence is not None:
        raise _refused(member.node.explain().reason)
    if not may_take_over(node.server):
        raise _refused(f"n{member.settings.member} is not a voter in a cluster of two")
    before = node.server.configuration
    lost = frozenset(unreachable(member, members(before)))
    if not lost:
        raise _refused(f"no member is lost: {describe_reachability(member)}")

    def is_complete() -> bool:
        server = node.server
        is_committed = server.configuration_index <= server.commit_index
        return node.leads and is_committed and lost.isdisjoint(members(server.configuration))

    numbers = sorted(member_numbers(lost))
    log.warning("taking over from %s, by command", ", ".join(f"n{number}" for number in numbers))
    admission.command(events.TakeOver(lost))
    await _await_effect(member, is_complete)
    after = numbers_in(node.server.configuration)
    return {"before": numbers_in(before), "after": after, "done": True}


async def accept_rollback(member: Administered) -> dict[str, Any]:
    """Choose the newest copy, lift the fences of the stale ones, and wait until it leads."""
    node, admission = member.node, member.admission
    await wait_until(lambda: admission.has_waited, _timeout_s(member))
    offers = member.peers.offers()
    is_stale = node.fence is not None and node.fence.cause is Cause.STALE_COPY
    is_older = is_stale or admission.awaits_newest_copy  # which may have been lost since
    if not is_older and LOST not in admission.exclusions.values():
        raise _refused("no member is known to be an older copy")
    has_quorum = node.fence is None and not is_older and reaches_quorum(member)
    if has_quorum or any(offer.serves_without for offer in offers.values()):
        raise _refused("the cluster has a quorum without the older copies: see status")
    counted = admission.introduction.members.union(
        *(peer.members for peer in admission.introductions.values() if node.fence is not None)
    )
    for number in sorted(counted - {member.settings.member}):
        if number not in offers or admission.exclusions.get(number) == FOREIGN:
            raise _refused(f"n{number} may have newer data, but is not connected: start it")
    log.warning("accepting a rollback, by command: writes that no member has are lost")
    admission.command(events.AcceptRollback(admission.connected()))
    await _await_effect(member, lambda: _has_leader(member))
    return {"done": True}


def _has_leader(member: Administered) -> bool:
    offers = member.peers.offers().values()
    return member.node.leader is not None or any(offer.serves_without for offer in offers)


def _refused(reason: str) -> Refusal:
    return Refusal("REFUSED", f"{reason}; nothing was changed")


def _timeout_s(member: Administered) -> float:
    return CONNECT_S + ELECTIONS * member.settings.election_timeout_max


async def _await_effect(member: Administered, has_effect: Callable[[], bool]) -> None:
    if not await wait_until(has_effect, _timeout_s(member)):
        reason = member.node.explain().reason
        raise Refusal("UNKNOWN", f"the command was accepted, but is not complete: {reason}")
