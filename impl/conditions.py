"""The type of a health condition. ``impl.health.monitor`` keeps the list of them for a node."""

from __future__ import annotations

from dataclasses import dataclass

SILENT = "silent"
"""Why a peer counts as unreachable when it is connected, but has sent nothing for a while."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A condition that keeps a node from working as it should."""

    kind: str
    """One of a few fixed names, such as ``disk-full``: the label of the metric ``raft_problem``."""
    text: str
    """The cause and the remedy, in one line."""
    is_ready: bool = True
    """Whether the node can still serve clients. If not, ``/readyz`` returns 503."""


def printable(text: str) -> str:
    """Escape control characters, so that a text stays on its line and cannot drive a terminal."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)
