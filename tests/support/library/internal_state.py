"""Compare what the library replicates beside a user's object. No checksum covers it."""

from typing import Any

from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from impl.testing.objects.simulation import ObjectNode
from impl.testing.simulator.clusters import Cluster, agree


async def check_internal_state(cluster: Cluster[ObjectNode[Any]]) -> None:
    """Check that it is equal on all members, although some have loaded it from a snapshot."""
    await agree(cluster.loop, cluster.nodes)
    first, *others = (_parts_of(node.host._object) for node in cluster.nodes)
    for name, part in first.items():
        assert all(other[name] == part for other in others), f"the members differ in their {name}"


def _parts_of(machine: ObjectMachine) -> dict[str, object]:
    return {
        "time": machine.time_ms,
        "sessions": machine._sessions.pack(),
        "kept replies": {session: [*kept] for session, kept in machine.replies.pack().items()},
        "locks and requests": machine.coordination,
    }
