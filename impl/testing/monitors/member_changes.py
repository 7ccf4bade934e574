"""Check that a leader begins a change of members only while enough of them run to complete it."""

from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node
from spec.properties.base import Step
from spec.quorum import is_quorum, members
from spec.recovery.identity import member_of
from spec.state import Leader, ServerId


class MemberChangeMonitor:
    """A quorum must have answered since the new server runs, or since a removal was asked for."""

    def __init__(self, cluster: Operator) -> None:
        self._loop, self._dismissed_at = cluster.loop, cluster.dismissed_at
        self._began_at: dict[ServerId, float] = {}
        """When each server first ran."""
        cluster.for_each_node(lambda node: node.on_start.append(self._on_start))
        cluster.observe(self._on_step)

    def _on_start(self, node: Node) -> None:
        self._began_at.setdefault(node.process.admission.identity.incarnation, self._loop.now)

    def _on_step(self, node: Node, step: Step) -> None:
        joint, before = step.after.configuration, step.before
        if not joint.new or before.configuration.new or not isinstance(before.role, Leader):
            return
        joining = joint.new - joint.old
        began = [self._began_at.get(server, 0) for server in joining]
        dismissed = [self._dismissed_at.get(member_of(s), 0) for s in joint.old - joint.new]
        since = max(began or dismissed, default=0)
        ways = {server: (f"n{member_of(server)}", str(node)) for server in members(joint)}
        heard = {server for server in ways if self._loop.arrived_at.get(ways[server], 0) >= since}
        replaced = {s for s in joint.old if member_of(s) in map(member_of, joining)}
        declared_lost = node.process.admission.evidence.declared_lost
        if not is_quorum(joint, (heard - replaced) | declared_lost | {before.server_id}):
            self._loop.errors.append(
                f"a change of members lacks a quorum: {node} begins it although only "
                f"{sorted({member_of(server) for server in heard})} have answered"
            )
