"""A shortcut for large clusters: every server has sent a stale request to every other at the start.

Once a server has been a candidate or a leader, its old requests stay in the network for ever, and
each makes its receiver state its term. Many states differ only in who has sent such requests. More
messages hide no violation, so the search may as well begin with all of them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from spec.messages import RequestVote
from spec.properties.reduction_hints import stale_request
from spec.state import ServerId

FEWEST_SERVERS = 5
"""With fewer, the second search that the witnesses need costs more than the shortcut saves."""


@dataclass(frozen=True, slots=True)
class SendStaleRequests:
    """The action that sends them. It is no event of Raft, so no goal may use it."""


def requests_from(server: int, servers: Sequence[int]) -> tuple[tuple[int, RequestVote], ...]:
    """Return a stale request to each other server."""
    return tuple((to, stale_request(ServerId(server))) for to in servers if to != server)
