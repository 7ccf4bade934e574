"""The status of a member. A front end may add fields of its own in a subclass."""

import importlib.metadata
from dataclasses import dataclass
from functools import cache

from impl.consensus.health_conditions import Problem
from spec.state import Index, ServerId, Term


@cache
def version() -> str:
    """Return the version that was installed when this was first called."""
    try:
        return importlib.metadata.version("checked-raft")
    except importlib.metadata.PackageNotFoundError:
        return "not installed"


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerStatus:
    """Another member, as this node sees it."""

    member: ServerId
    address: str
    connected: bool
    problem: str = ""
    """Why the peer is unreachable; empty while it is connected."""
    match_index: Index | None = None
    """The last entry that the peer is known to have; only a leader knows this."""
    lag: int | None = None
    """The number of the leader's entries that the peer lacks.

    Only a leader knows this, and only once the peer has acknowledged an entry in its term.
    """
    heard_s: float | None = None
    """The seconds since the peer's last message; ``None`` if it is not connected."""
    problems: tuple[str, ...] = ()
    """The problems that the peer reports about itself."""
    round_trip_s: float | None = None
    """The round-trip time to the peer."""
    speaks: int | None = None
    """The negotiated protocol version; see ``impl.consensus.transport.handshake``."""


@dataclass(frozen=True, kw_only=True)
class Status:
    """The status of a member at one point in time."""

    member: ServerId
    cluster: str
    version: str
    uptime_s: float
    role: str
    """``follower``, ``candidate`` (or its pre-vote phase), or ``leader``."""
    term: Term
    leader: ServerId | None
    members: tuple[ServerId, ...]
    """The members in the latest configuration, committed or not; both halves if it is joint."""
    joint: bool
    """Whether the cluster is in joint consensus."""
    learners: tuple[ServerId, ...] = ()
    """The nodes that are catching up to become members; only a leader knows them."""
    commit_index: Index
    applied_index: Index
    last_index: Index
    snapshot_index: Index
    log_bytes: int
    """Size of the journal's files."""
    snapshot_bytes: int = 0
    queued: int
    """The number of client commands awaiting a reply."""
    quorum_contact_s: float | None
    """The seconds since contact with a quorum (for a follower, its leader); ``None`` if none."""
    voter: bool = True
    """Whether the node knows that it is a member of a committed configuration."""
    cluster_id: str = ""
    """Empty until the node has joined a cluster, and while that cluster has no ID."""
    server_id: str = ""
    """The Raft server ID in hexadecimal. It equals the member number only for a founding member."""
    stopped: str = ""
    """Why the node has stopped serving; empty while it serves."""
    clock_ahead_s: float | None = None
    """How far this node's wall clock is ahead of the cluster's; ``None`` until that is known."""
    problems: tuple[Problem, ...] = ()
    """The node's current health problems."""
    peers: tuple[PeerStatus, ...] = ()
