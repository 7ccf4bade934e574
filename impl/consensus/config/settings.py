"""The settings of a member, and the checks of their consistency.

A front end collects the text of each setting, and may add settings of its own in a subclass.
"""

import difflib
from collections.abc import Callable, Sequence
from dataclasses import MISSING, Field, dataclass, field, fields
from pathlib import Path
from stat import S_ISREG
from typing import Any

from impl.consensus.config.address import Address, ConfigError, Members, parse_member, parse_members
from impl.consensus.config.values import (
    Seconds,
    Size,
    parse_cluster,
    parse_cluster_id,
    parse_count,
    parse_large_size,
    parse_path,
    parse_seconds,
    parse_size,
    parse_switch,
    unquoted,
)
from impl.consensus.spelling import Assignment, Name, Option, Part
from spec.state import Configuration, ServerId


def setting(parse: Callable[[str], Any], text: str, default: Any = MISSING, **more: Any) -> Any:
    """Declare a setting with its parser and its help. Without a default it is required."""
    return field(default=default, metadata={"parse": parse, "help": text, **more})


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The settings that every member has, whatever its state machine."""

    member: ServerId = setting(parse_member, "this node's member number")
    data_dir: Path = setting(parse_path, "the data directory; created with mode 0700")
    cluster: str = setting(
        parse_cluster, "the cluster name; peers with a different one are rejected", "raft"
    )
    members: Members = setting(
        parse_members,
        "the initial members, or the current ones when joining: 1=host:port,2=host:port,...",
        (),
    )
    join: bool = setting(
        parse_switch,
        "wait to be added to an existing cluster instead of starting as an initial member",
        False,
    )
    bootstrap: bool = setting(
        parse_switch,
        "let the initial members create a cluster when all run, and all have empty directories; "
        "if false, only the command `init` creates one",
        True,
    )
    cluster_id: str | None = setting(
        parse_cluster_id,
        "join only the cluster with this ID, even if it is at no address in members",
        None,
    )

    listen_peers: Address | None = setting(
        Address.parse,
        "address to listen on for other members (default: this node's address in members)",
        None,
    )

    election_timeout_min: Seconds = setting(
        parse_seconds, "minimum time without a leader before an election", Seconds(0.150)
    )
    election_timeout_max: Seconds = setting(
        parse_seconds, "maximum time without a leader before an election", Seconds(0.300)
    )
    heartbeat: Seconds = setting(parse_seconds, "heartbeat interval", Seconds(0.040))
    request_timeout: Seconds = setting(
        parse_seconds, "how long a client's command may wait for the cluster", Seconds(5.0)
    )

    peer_cert: Path | None = setting(
        parse_path, "TLS certificate for connections between members (PEM)", None
    )
    peer_key: Path | None = setting(parse_path, "private key of peer-cert", None)
    peer_cacert: Path | None = setting(parse_path, "CA of the members' certificates", None)
    insecure_peers: bool = setting(parse_switch, "allow remote members without TLS", False)

    snapshot_entries: int = setting(
        parse_count, "minimum number of log entries before a snapshot is taken", 100_000
    )
    snapshot_bytes: Size = setting(
        parse_large_size,
        "log size that triggers a snapshot before snapshot-entries is reached",
        64 << 20,
    )

    record: Path | None = setting(
        parse_path,
        "directory in which every event is recorded, for trace validation (default: off)",
        None,
    )
    record_size: Size = setting(parse_size, "maximum total size of the recording", Size(64 << 20))
    record_values: bool = setting(
        parse_switch, "record clients' commands instead of their checksums", False
    )

    def __post_init__(self) -> None:
        """Reject inconsistent settings. Raises ``ConfigError``."""
        _check_timing(self)
        check_files(self, ("peer_cert", "peer_key", "peer_cacert"))
        _check_membership(self)
        _check_exposure(self)

    @property
    def peer_address(self) -> Address:
        """Where this node listens for other members."""
        address = self.listen_peers or dict(self.members).get(self.member)
        assert address is not None, "checked when the settings were made"
        return address

    @property
    def first_configuration(self) -> Configuration:
        """The initial members; none for a node that waits to be added."""
        return Configuration(old=frozenset(() if self.join else dict(self.members)))

    @property
    def advertised_peer_address(self) -> Address:
        """Where other members connect to this node, which may be a forwarded port."""
        return dict(self.members).get(self.member, self.peer_address)


def parse_setting(declared: Field[Any], text: str, source: str = "") -> Any:
    """Parse the text of a setting. Raises ``ConfigError``, which names it and its ``source``."""
    try:
        return declared.metadata["parse"](unquoted(text))
    except ConfigError as error:
        where = f" ({source})" if source else ""
        raise ConfigError(Name(declared.name), f"{where}: {error}") from None


def nearest_name(name: str, kind: type[Settings]) -> str | None:
    """Return the setting that an unknown name probably stands for, if there is one."""
    close = difflib.get_close_matches(name, [declared.name for declared in fields(kind)], n=1)
    return close[0] if close else None


def check_files(settings: Settings, together: Sequence[str], optional: Sequence[str] = ()) -> None:
    """Raise ``ConfigError`` if a group of settings is incomplete, or names a file that is missing.

    If any of them is given, all of ``together`` must be.
    """
    paths = {name: getattr(settings, name) for name in (*together, *optional)}
    given = {name: path for name, path in paths.items() if path is not None}
    if given and (missing := [name for name in together if name not in given]):
        required: list[Part] = [Option(missing[0])]
        for name in missing[1:]:
            required += " and ", Option(name)
        raise ConfigError(Option(next(iter(given))), " also requires ", *required)
    for name, path in given.items():
        try:
            is_file = S_ISREG(path.stat().st_mode)  # Path.is_file hides errors
        except FileNotFoundError, NotADirectoryError, ValueError:
            is_file = False
        except OSError as error:
            raise ConfigError(Option(name), f" {path}: {error.strerror}") from None
        if not is_file:
            raise ConfigError(Option(name), f": there is no file {path}")


def _check_timing(settings: Settings) -> None:
    if settings.election_timeout_min > settings.election_timeout_max:
        raise ConfigError(
            Name("election_timeout_min"),
            " is above ",
            Name("election_timeout_max"),
            ": lower the minimum or raise the maximum",
        )
    if settings.heartbeat * 2 > settings.election_timeout_min:
        raise ConfigError(
            f"heartbeat {settings.heartbeat:g}s is too slow for ",
            Name("election_timeout_min"),
            f" {settings.election_timeout_min:g}s: give at most half of it (section 5.6)",
        )


def _check_membership(settings: Settings) -> None:
    member = settings.member
    if member in dict(settings.members):
        return
    if settings.listen_peers is None:
        raise ConfigError(
            f"member {member} is not among members: add {member}=host:port to ",
            Option("members"),
            ", or give ",
            Option("listen_peers"),
        )
    if not settings.join:
        raise ConfigError(
            f"member {member} is not among the initial members: to add it to a running cluster, "
            "start it with ",
            Assignment({"join": True}),
        )


def _check_exposure(settings: Settings) -> None:
    if not (settings.peer_address.is_loopback or settings.peer_cert or settings.insecure_peers):
        raise ConfigError(
            f"members connect to {settings.peer_address} without TLS: give ",
            *(Option("peer_cert"), ", ", Option("peer_key"), " and ", Option("peer_cacert")),
            ", or ",
            Assignment({"insecure_peers": True}),
        )
