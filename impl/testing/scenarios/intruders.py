"""Programs that are no members, and that must not disturb those that are."""

from __future__ import annotations

from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.faults import stray_connections
from impl.testing.procedures import members
from impl.testing.scenarios import impostors, stale_leader

KINDS = (
    *impostors.KINDS,
    *("stray connections", "stale leader", "removed nodes", "empty removed nodes"),
)


def start(system: System, kind: str, selector: NodeSelector, wait: float) -> None:
    """Start an intruder at a node or in its place, and let ``wait`` seconds pass."""
    node, details = system.node(selector), system.details(kind, selector)
    if kind in impostors.KINDS:
        system.operate(impostors.run_impostor(system, selector, kind), wait)
    elif kind == "stray connections":
        poses_as = details.choice(system.operator.nodes)
        system.spawn(stray_connections.connect(node, poses_as, details), wait)
    elif kind == "stale leader":
        system.spawn(stale_leader.overwrite_committed_entry(system, node), wait)
    elif system.operator.removed:
        system.operate(members.restart_removed(system, empty="empty" in kind), wait)
