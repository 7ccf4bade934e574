"""The limits of the client port. A command's cost is about its size; see ``fair_scheduling``."""

from dataclasses import dataclass

from impl.store.data.database import MAX_VALUE_BYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientLimits:
    """Limits on the resources that clients can use on a node."""

    connections: int = 10_000
    introduction_s: float = 10.0
    """The time for the TLS handshake, and then for authentication."""
    waiting_commands: int = 4096
    """The number of unanswered commands above which reading from a connection pauses."""
    waiting_bytes: int = 1 << 20
    """The same limit in bytes."""
    commands_at_once: int = 1024
    """The most commands of one connection in one request to the node."""
    value: int = MAX_VALUE_BYTES
    """The maximum size of a key or value, in bytes."""
    memory: int = 256 << 20
    """The total bytes for all connections' unfinished and queued commands and unread replies."""
    uncounted_bytes: int = 64 << 10
    """A connection that holds no more than this does not count towards ``memory``."""
    read_slice_bytes: int = 16 << 10
    """The input parsed in one turn: a few hundred commands, or about a millisecond."""
    write_slice_bytes: int = 1 << 18
    """After this many bytes of replies, encoding pauses until the client's next turn."""
    large_cost: int = 64 << 10
    """The cost above which a write request is large."""
    in_flight_cost: int = 2 << 20
    """The limit on the cost of all large requests in flight; a single one may exceed it."""
    tracked_keys: int = 1_000_000
    """The default of Redis' ``tracking-table-max-keys``."""
    unsent_invalidations: int = 10_000
    """More invalidations for one client are replaced by one for all keys."""
    script_s: float = 4.0
    """The time for a script with all its commands."""
    script_changes: int = 10_000
    predicted_bytes: int = 64 << 10
    """How much of a script's predicted commands its worker sends at once."""
    prepared_s: float = 0.05
    prepared_bytes: int = 4 << 20
    """What the prepared batches of one entry may take: time, and bytes of effects and results."""
