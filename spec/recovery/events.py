"""What ``spec.recovery.protocol.step`` takes and returns."""

from dataclasses import dataclass

from spec.events import Receive
from spec.messages import Message
from spec.recovery.divergence import START, Position
from spec.recovery.fencing import Evidence
from spec.recovery.identity import Contact, Identity, Introduction
from spec.state import Configuration, Server, ServerId, Snapshot


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """What does not change while a process runs."""

    initial: Configuration
    """The members with which its directory was created."""
    may_bootstrap: bool
    waits_to_be_added: bool
    """Whether it is to join a cluster, but its settings name neither a member nor the ID."""
    nonce: int
    """A random number of this process."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """What a process knows beside its Raft server. A restart keeps the first two fields."""

    identity: Identity
    evidence: Evidence
    pending: Identity | None = None
    """The identity that is being stored."""
    expected: tuple[Snapshot, Evidence] | None = None
    """The snapshot that is being received, with the evidence of its sender."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Peer:
    """A connected process, as its latest handshake describes it."""

    introduction: Introduction
    evidence: Evidence
    contact: Contact
    last_entry: Position = START
    """The last entry that it is known to have."""


# --- Events ---------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Connected:
    """Exactly these peers are connected now. Give it whenever they or their handshakes change."""

    peers: tuple[Peer, ...]
    has_waited: bool
    """Whether the members of an existing cluster have had the time to connect."""


@dataclass(frozen=True, slots=True)
class IdentityStored:
    """The identity of the last ``StoreIdentity`` is durable."""


@dataclass(frozen=True, slots=True)
class ServerChanged:
    """Raft has taken steps. Give it before evidence is sent or compared, and before compaction."""


@dataclass(frozen=True, slots=True)
class TermStored:
    """The server's present term and vote are durable."""


@dataclass(frozen=True, slots=True)
class Handshake:
    """A peer has shown its evidence. Give it before its next message, and again at any time."""

    peer: Peer


@dataclass(frozen=True, slots=True)
class Arrived:
    """A message has arrived from the server that ``admitted_as`` names, after this evidence."""

    source: ServerId
    message: Message
    evidence: Evidence


@dataclass(frozen=True, slots=True)
class Unreachable:
    """Raft has a message for a server that is not admitted."""

    to: ServerId
    message: Message


@dataclass(frozen=True, slots=True)
class Init:
    """An operator says that this node and its connected peers are a new cluster."""

    peers: tuple[Peer, ...]


@dataclass(frozen=True, slots=True)
class TakeOver:
    """An operator says that these servers are lost for good."""

    lost: frozenset[ServerId]


@dataclass(frozen=True, slots=True)
class StopAwaiting:
    """An operator removes these members, whose successors were awaited since a takeover."""

    members: frozenset[ServerId]


@dataclass(frozen=True, slots=True)
class AcceptRollback:
    """An operator accepts the directories of this node and of all other members as they are."""

    peers: tuple[Peer, ...]


# --- Effects. ``spec.events.Receive`` is one too: give it to Raft ---------------------------------


@dataclass(frozen=True, slots=True)
class StoreIdentity:
    """Make this identity durable, however many attempts that takes, and give ``IdentityStored``."""

    identity: Identity


@dataclass(frozen=True, slots=True)
class RestartAs:
    """Continue Raft with this server."""

    server: Server


@dataclass(frozen=True, slots=True)
class Exclude:
    """Ignore the sender of the message until it connects again."""


type Event = (
    Connected | IdentityStored | ServerChanged | TermStored | Handshake | Arrived | Unreachable
) | (Init | TakeOver | StopAwaiting | AcceptRollback)
type Effect = StoreIdentity | RestartAs | Receive | Exclude
