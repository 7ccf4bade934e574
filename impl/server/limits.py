"""All limits of a server's queues, buffers and tables, as one value."""

from __future__ import annotations

from dataclasses import dataclass, field

from impl.config.settings import Settings
from impl.member import limits_of
from impl.node.limits import Limits
from impl.redis.listener import ClientLimits, raise_file_limit
from impl.storage.storage import WAL_BYTES
from impl.store.limits import StoreLimits
from impl.transport.links import PeerLimits


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerLimits:
    """The limits of each part of a server. Simulations make them small, in order to reach them."""

    node: Limits = field(default_factory=Limits)
    peers: PeerLimits = field(default_factory=PeerLimits)
    clients: ClientLimits = field(default_factory=ClientLimits)
    store: StoreLimits = field(default_factory=StoreLimits)
    wal_bytes: int = WAL_BYTES
    """The size of the journal's write-ahead log; pass it to ``open_directory``."""

    @classmethod
    def of(cls, settings: Settings) -> ServerLimits:
        """Derive the limits from the settings, and allow as many open files as the clients need."""
        return cls(
            node=limits_of(settings),
            clients=ClientLimits(
                connections=raise_file_limit(settings.max_clients),
                value=settings.max_value,
                memory=settings.max_client_memory,
            ),
            store=StoreLimits(history_bytes=settings.history_bytes, quota=settings.quota),
        )
