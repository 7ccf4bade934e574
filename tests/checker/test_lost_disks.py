"""A member that has lost its disk comes back under its old number (§6, §7).

What leads there takes more steps than a search can exhaust. So it begins in the middle: S2 was away
when S4 took its place, S3 has lost its disk since and was removed, and S2 knows of none of it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from model_check import check
from model_check.model import Outcome
from model_check.raft.model import RaftModel
from model_check.raft.setup import Membership, Setup, Snapshots
from spec.cluster import initial_server
from spec.events import ChangeMembership, ClientRequest, Restart, TakeSnapshot
from spec.log import last_index
from spec.membership import Return, next_to_return
from spec.messages import AppendEntries, InstallSnapshot
from spec.records import replace
from spec.state import Index, Server
from tests.support.cluster import S1, S2, S3, S4, Cluster

SAFETY = "election_safety", "leader_completeness", "state_machine_safety", "log_matching"


def removed() -> dict[int, Server]:
    """S1 leads S4, and has a snapshot of the first entry; it does not know what S3 had."""
    cluster = Cluster(size=3, outside=1)
    cluster.elect(S1, S2)
    cluster.request(S1, "x")
    cluster.exchange(S1, S2, S3)
    cluster.heartbeat(S1)
    cluster.exchange(S1, S2)
    cluster.snapshot(S1, upto=1)
    for members in ((S1, S3, S4), (S1, S4)):
        cluster.change(S1, *members)
        for _ in range(4):
            cluster.exchange(S1, *set(members) - {S1})
            cluster.retry(S1)
    leader = cluster.servers[S1]
    assert leader.configuration_index == leader.commit_index == 5
    match_index = leader.role.match_index.put(S3, Index(0))
    next_index = leader.role.next_index.put(S3, Index(6))
    role = replace(leader.role, match_index=match_index, next_index=next_index)
    return cluster.servers | {S1: replace(leader, role=role), S3: initial_server(S3, ())}


class Returning(RaftModel):
    """Who has an empty log hears leaders alone; the driver adds it when the rule allows that."""

    def __init__(self, servers: dict[int, Server], *, is_careful: bool) -> None:
        back = Membership(changes=3, targets=(frozenset({S1, S3, S4}),))
        more = Snapshots(count=5 if is_careful else 1)
        super().__init__(Setup(servers=4, terms=2, log_length=7, membership=back, snapshots=more))
        self._first, self._is_careful = tuple(servers[i] for i in sorted(servers)), is_careful

    def initial_states(self) -> Sequence[tuple[Any, ...]]:
        return [self._first]

    def actions(self, process: int, state: Any) -> Sequence[Any]:
        found = super().actions(process, state) if last_index(state.log) else ()
        return [event for event in found if self._may_be(event, state)]

    def _may_be(self, event: Any, state: Server) -> bool:
        if isinstance(event, ChangeMembership) and self._is_careful:
            new = event.members - state.configuration.old
            return all(next_to_return(state, i) is Return.ADD for i in new)
        if isinstance(event, TakeSnapshot):
            return event.last_included_index == state.commit_index
        return not isinstance(event, ClientRequest | Restart)  # elections tell enough

    def deliver(self, process: int, state: Any, source: int, message: Any) -> Any:
        if not (last_index(state.log) or isinstance(message, AppendEntries | InstallSnapshot)):
            return Outcome(state=state)
        return super().deliver(process, state, source, message)

    def witnesses(self) -> Sequence[Any]:
        return ()

    def goals(self) -> Sequence[Any]:
        return ()


@pytest.mark.parametrize("is_careful", [True, False])
def test_a_server_comes_back_with_a_snapshot_that_covers_its_removal(is_careful: bool) -> None:
    """Otherwise it votes for S2 as if nothing had happened, and two servers lead."""
    found = check(Returning(removed(), is_careful=is_careful), only=SAFETY)
    assert found.result == ("exhausted" if is_careful else "violated"), found.states
