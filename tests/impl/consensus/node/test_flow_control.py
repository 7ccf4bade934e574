"""Replication flow control in isolation, as any driver of the rules may use it."""

from types import SimpleNamespace

from impl.consensus.node.flow_control import FlowControl
from impl.consensus.node.limits import Limits
from spec.raft import SERVER
from tests.support.spec.cluster import S1, S2, S3, Cluster, leader_role


def test_lost_entries_are_resent_when_the_driver_checks_for_losses() -> None:
    cluster = Cluster(options=SERVER)
    cluster.elect(S1, S2)
    cluster.exchange(S1, S2)
    cluster.request(S1, "x")
    server, now = cluster.servers[S1], [0.0]
    flows = FlowControl(SimpleNamespace(now=lambda: now[0]), 0.1, Limits())
    flows.announced = server.commit_index

    def receivers() -> list[int]:
        return [step.to for step in flows.next_steps(server, leader_role(server.role))]

    assert receivers() == [S2, S3]
    now[0] = 1.0
    assert receivers() == []
    flows.check_for_losses()
    assert receivers() == [S3], "S2 refuses the next heartbeat if it lacks anything"
