"""Which members a node can reach, and why it cannot reach the others."""

from collections.abc import Iterable
from typing import Protocol

from impl.consensus.membership.admission import Admission
from impl.consensus.node.node import Node
from spec.quorum import is_quorum, members
from spec.recovery.identity import member_of
from spec.state import ServerId


class Connected(Protocol):
    """A node with its network, such as an ``impl.consensus.member.Member``."""

    node: Node
    admission: Admission


def unreachable(member: Connected, servers: Iterable[ServerId]) -> dict[ServerId, str]:
    """Return the unreachable servers, each with a text that gives its name and the reason."""
    failures, servers = member.admission.failures(), sorted(servers, key=member_of)
    return {i: f"n{member_of(i)} {failures[i]}" for i in servers if i in failures}


def describe_reachability(member: Connected) -> str:
    """Describe how many members the node reaches, and why it does not reach the others."""
    everyone = members(member.node.server.configuration)
    missing = unreachable(member, everyone)
    causes = f" ({', '.join(missing.values())})" if missing else ""
    return f"reached {len(everyone) - len(missing)} of {len(everyone)}{causes}"


def reaches_quorum(member: Connected) -> bool:
    """Return whether enough members can be reached to elect a leader and to commit."""
    configuration = member.node.server.configuration
    return is_quorum(
        configuration, set(members(configuration)) - member.admission.failures().keys()
    )
