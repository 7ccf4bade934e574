"""The type and the kinds of health conditions. ``health.monitor`` keeps a node's list."""

from dataclasses import dataclass

SILENT = "silent"
"""Why a peer counts as unreachable when it is connected, but has sent nothing for a while."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A condition that keeps a node from working as it should."""

    kind: str
    """A key of ``KINDS``, such as ``disk-full``, or a kind that the front end adds."""
    text: str
    """The cause and the remedy, in one line."""
    is_ready: bool = True
    """Whether the node can still serve clients."""


@dataclass(frozen=True, slots=True)
class Kind:
    """The description of one kind of problem, from which docs/store/reference.md is generated."""

    meaning: str
    ready: str
    """Whether the node stays ready."""


KINDS = {
    "disk-full": Kind("The node cannot write until space is freed.", ready="no"),
    "disk-hangs": Kind("A write has taken more than 2 s.", ready="no"),
    "disk-slow": Kind("Most writes take longer than `election-timeout-min`.", ready="yes"),
    "disk-barred": Kind(
        "The node could not reopen its files: the disk is read-only, their owner or mode has "
        "changed, or it has run out of file descriptors.",
        ready="yes, until a write fails",
    ),
    "no-snapshot": Kind(
        "The disk lacks space for a snapshot (as large as the data), so the log keeps growing. Or"
        " the snapshot file was removed or changed, and the node takes another. Or the leader's "
        "snapshot arrived corrupt; the leader then checks its copy.",
        ready="yes",
    ),
    "no-quorum": Kind(
        "Too few members are reachable. The message gives the cause for each: connection refused,"
        " wrong cluster name, certificate rejected.",
        ready="no",
    ),
    "no-leader": Kind(
        "The node reaches a quorum, but has not heard from a leader within `election-timeout-max`.",
        ready="no",
    ),
    "no-commit": Kind(
        "Proposals have waited more than 2 s and none has committed: a majority's disks are full "
        "or hung, or the log is at its limit.",
        ready="no",
    ),
    "not-voter": Kind("The node is waiting to be added, or is a learner.", ready="no"),
    "stopped": Kind("The node is shutting down.", ready="no"),
    "no-cluster": Kind(
        "The node is empty and can neither bootstrap nor join a cluster. The message says why.",
        ready="no",
    ),
    "foreign-cluster": Kind(
        "A node with another cluster ID, or of a release that is too old, has connected or answers "
        "at a member's address. It is rejected.",
        ready="yes",
    ),
    "unreachable": Kind(
        "The node reaches its peers, but they cannot reach it. The message gives the address they"
        " use.",
        ready="only if the leader reaches it",
    ),
    "twin": Kind(
        "Two processes have the same member number. The message names both. Peers listen only to "
        "the one they are connected to.",
        ready="yes, except the second process",
    ),
    "behind": Kind(
        "A read has waited more than 2 s: the node is catching up or applying its log.", ready="no"
    ),
    "removed": Kind("The node was removed from the cluster but is still running.", ready="no"),
    "lost-data": Kind(
        "The data directory is empty, stale or replaced, contradicts a peer's, or was removed or "
        "changed while the node ran. Peers also report a directory that they ignore.",
        ready="no (the affected node)",
    ),
    "certificate": Kind(
        "A certificate, its CA or a revocation list has expired or is in the last tenth of its "
        "lifetime. Existing connections stay open.",
        ready="yes, until clients cannot connect",
    ),
    "clock": Kind(
        "The node's wall clock is more than a second off the cluster's, or its monotonic clock "
        "drifts by more than 1 %. TTLs stay correct.",
        ready="yes",
    ),
    "slow-link": Kind(
        "A round trip is too long for the [timers](operations.md#choose-the-timers), so a leader "
        "may be deposed, and elections may fail.",
        ready="yes",
    ),
}
"""The kinds of problems that any member reports. Operators depend on these names."""


def printable(text: str) -> str:
    """Escape control characters, so that a text stays on its line and cannot drive a terminal."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)
