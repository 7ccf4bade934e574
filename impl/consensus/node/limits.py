"""Bounds of a node's queues, messages and log."""

from dataclasses import dataclass, field

from impl.consensus.node.snapshots.compaction import CompactionLimits


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """Bounds of a node's queues."""

    open_entries: int = 16
    """The most uncommitted entries of a leader; later commands are batched into the next entry."""
    batching_s: float = 0.010
    """The longest wait for an answer or a client before the next batch; see ``pacing``."""
    full_batch: int = 512
    """A batch with this many clients expects no more, since the cost per client is already low."""
    large_batch_bytes: int = 64 << 10
    """A batch of more bytes waits only for the commit of the last, not for any clients."""
    unacknowledged_bytes: int = 2 << 20
    """The window: the most bytes of unacknowledged entries in flight to one peer.

    They may all arrive in one turn of the peer's loop, which does nothing else meanwhile.
    """
    message_bytes: int = 1 << 20
    """The most bytes of entries in one message, unless a single entry is larger."""
    batch_commands: int = 2048
    batch_bytes: int = 4 << 20
    answer_bytes: int = 24 << 20
    """The most bytes of results in the response to one message of forwarded commands."""
    max_applied_per_turn: int = 256
    grace_bytes: int = 1 << 18
    """Fewer bytes than this are applied too quickly to need a grace period."""
    unapplied_entries: int = 64
    unapplied_bytes: int = 1 << 20
    """With more not yet applied, a preparation waits for that instead of executing it twice."""
    compaction: CompactionLimits = field(default_factory=CompactionLimits)
    queued_bytes: int = 64 << 20
    """Backpressure: with more bytes of commands queued, nothing is read from clients."""
    unchecked_bytes: int = 64 << 10
    """The most bytes of commands that follow an entry of unknown growth without a quota check."""
