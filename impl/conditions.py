"""What is wrong with a node: named for machines, told to people with what to do about it."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """One thing that keeps a node from working as it should."""

    kind: str
    """One of a few fixed names, such as ``disk-full``: the label of the metric ``raft_problem``."""
    text: str
    """The cause, and what to do; one line."""
    is_ready: bool = True
    """Can the node serve clients in spite of it? If not, ``/readyz`` sends them elsewhere."""
