"""The view of a node for the monitors that every node runs, and that it therefore imports."""

from __future__ import annotations

from typing import Protocol

from impl.consensus.member import Member
from impl.consensus.node.node import Node
from impl.testing.simulator.virtual_time_loop import Machine


class ObservedNode(Protocol):
    """A part of ``impl.testing.simulator.nodes.Node``."""

    process: Member
    machine: Machine
    speed: float
    drifts: int

    @property
    def raft(self) -> Node:
        """The Raft node in the current process."""
