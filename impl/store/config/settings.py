"""The settings of a server: those of a member, and those of the store and its ports."""

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from impl.consensus.config.address import Address, ConfigError
from impl.consensus.config.settings import Settings, check_files, setting
from impl.consensus.config.tls import Contexts, Files
from impl.consensus.config.values import (
    Size,
    parse_choice,
    parse_count,
    parse_large_size,
    parse_path,
    parse_size,
    parse_switch,
)
from impl.store.config.memory_budget import Shares, available_memory, fitting_quota


def _parse_quota(text: str) -> Size | Literal["auto"]:
    return "auto" if text.lower() == "auto" else Size(0) if text == "0" else parse_large_size(text)


@dataclass(frozen=True, kw_only=True)
class StoreSettings(Settings):
    """Each field has a flag, a variable, a key in the file, and a row in the reference."""

    listen_clients: Address = setting(
        Address.parse, "address to listen on for Redis clients", Address("127.0.0.1", 6379)
    )
    listen_http: Address | None = setting(
        Address.parse, "address for /metrics, /livez, /readyz and /status (default: none)", None
    )
    advertise_clients: Address | None = setting(
        Address.parse,
        "address advertised to clients (default: listen-clients, with the host of this node's "
        "peer address in place of 0.0.0.0)",
        None,
    )

    cert: Path | None = setting(parse_path, "TLS certificate of the client port (PEM)", None)
    key: Path | None = setting(parse_path, "private key of cert", None)
    cacert: Path | None = setting(
        parse_path, "CA of client certificates; if set, each client must present one", None
    )
    password_file: Path | None = setting(
        parse_path, "file with the password that clients give to AUTH", None
    )
    insecure_clients: bool = setting(
        parse_switch, "allow remote clients without a password or a certificate", False
    )

    memory_budget: Size | None = setting(
        parse_large_size,
        "memory for the whole node, which lowers the defaults of max-clients, max-client-memory, "
        "snapshot-bytes and history-bytes as needed (default: none; maxmemory then follows the "
        "container's or machine's memory)",
        None,
    )
    maxmemory: Size | Literal["auto"] = setting(
        _parse_quota,
        "memory limit for keys and values, beyond which commands that add data get OOM; 0 means "
        "no limit, and auto up to a quarter of memory-budget",
        "auto",
    )
    max_clients: int = setting(parse_count, "maximum number of connected clients", 10_000)
    max_client_memory: Size = setting(
        parse_size,
        "memory limit for the pending commands and unread replies of all clients together; "
        "beyond it, the client that uses the most is disconnected",
        Size(256 << 20),
    )
    max_value: Size = setting(parse_size, "maximum size of a key or value", Size(8 << 20))
    history_bytes: Size = setting(
        parse_large_size, "bytes of recent changes to keep for watchers", 16 << 20
    )

    log_format: str = setting(parse_choice("text", "json"), "log format: text or json", "text")
    log_level: str = setting(
        parse_choice("debug", "info", "warning", "error"), "lowest severity that is logged", "info"
    )

    def __post_init__(self) -> None:
        """Reject inconsistent settings. Raises ``ConfigError``."""
        super().__post_init__()
        check_files(self, ("cert", "key"), optional=("cacert",))
        check_files(self, ("password_file",))
        is_secured = self.cacert is not None or self.password_file is not None
        if not (self.listen_clients.is_loopback or is_secured or self.insecure_clients):
            raise ConfigError(
                f"listen-clients {self.listen_clients} is reachable from other machines without "
                "a password or client certificates: give --password-file, or --cacert with --cert "
                "and --key, or --insecure-clients"
            )

    @property
    def budget(self) -> int:
        """``memory-budget`` in bytes."""
        return self.memory_budget or available_memory()

    @property
    def quota(self) -> int:
        """``maxmemory`` in bytes; 0 is no limit."""
        if self.maxmemory != "auto":
            return self.maxmemory
        if self.memory_budget is None:  # the released default, which existing data may fill
            return Shares(self.budget).keys
        return fitting_quota(self.memory_budget, self.max_value)

    @property
    def client_address(self) -> Address:
        """The address for clients that this node advertises."""
        if self.advertise_clients is not None:
            return self.advertise_clients
        if self.listen_clients.is_wildcard:
            return Address(self.advertised_peer_address.host, self.listen_clients.port)
        return self.listen_clients


def tls_for_clients(settings: StoreSettings) -> Contexts | None:
    """Load TLS for clients, if it is configured. Raises ``ConfigError``."""
    if settings.cert is None or settings.key is None:
        return None
    return Contexts(Files(cert=settings.cert, key=settings.key, cacert=settings.cacert))
