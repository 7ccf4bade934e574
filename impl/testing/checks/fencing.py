"""What must hold whatever an operator does with copies. Each check raises AssertionError."""

from collections.abc import Sequence
from itertools import combinations

from impl.testing.simulator.nodes import ServerNode
from spec.log import base_index, entry_at
from spec.state import Index


def check_intact_nodes(nodes: Sequence[ServerNode]) -> None:
    """Check that only nodes that run on a copy are fenced, so never an intact majority."""
    for node in nodes:
        is_fenced = node.task is not None and node.process.health.is_stopped
        assert node.is_stale or not is_fenced, f"a node that lost nothing is fenced: {node}"


def check_ready_replicas(nodes: Sequence[ServerNode]) -> None:
    """Check that two replicas which differ are not both ready. They must have been in contact."""
    running = [node for node in nodes if node.task]
    for one, other in combinations(running, 2):
        is_silent = _differ(one, other) and one.is_ready and other.is_ready
        assert not is_silent, f"replicas differ, and are both ready: {one} and {other}"


def _differ(one: ServerNode, other: ServerNode) -> bool:
    """Return whether the nodes have applied different entries, as far as both logs go back."""
    log, other_log = one.raft.server.log, other.raft.server.log
    first = max(base_index(log), base_index(other_log)) + 1
    last = min(one.raft.applied_index, other.raft.applied_index)
    indices = map(Index, range(first, last + 1))
    return any(entry_at(log, index) != entry_at(other_log, index) for index in indices)
