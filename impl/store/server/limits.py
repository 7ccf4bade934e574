"""All limits of a server's queues, buffers and tables, as one value."""

from dataclasses import dataclass, field

from impl.consensus.backup.snapshot_download import PIECE_BYTES
from impl.consensus.member import MemberLimits, limits_of
from impl.consensus.node.clock_correction import CHECK_S
from impl.store.config.settings import StoreSettings
from impl.store.data.limits import StoreLimits
from impl.store.redis.limits import ClientLimits
from impl.store.redis.network.listener import raise_file_limit


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerLimits(MemberLimits):
    """The limits of a member, and of the store and the client port around it."""

    clients: ClientLimits = field(default_factory=ClientLimits)
    store: StoreLimits = field(default_factory=StoreLimits)
    backup_piece_bytes: int = PIECE_BYTES
    clock_check_s: float = CHECK_S
    """The interval between comparisons of the cluster clock with the wall clocks."""

    @classmethod
    def of(cls, settings: StoreSettings) -> ServerLimits:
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
