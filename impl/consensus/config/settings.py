"""The settings of a node: one table, filled from flags, the environment and a TOML file.

Flags override the environment, which overrides the file, which overrides the defaults.
``data_dir`` is ``--data-dir`` as a flag, ``RAFT_DATA_DIR`` in the environment and ``data-dir =
"..."`` in the file. A name that is not in the table is an error, which suggests the nearest one.
"""

from __future__ import annotations

import difflib
import logging
import os
import re
import tomllib
import unicodedata
from collections.abc import Callable, Mapping
from dataclasses import MISSING, dataclass, field, fields, replace
from pathlib import Path
from typing import Any, Literal, NewType

from impl.consensus.config.address import (
    Address,
    ConfigError,
    Members,
    parse_member,
    parse_members,
    whole,
)
from impl.consensus.config.files import read_bytes
from impl.consensus.config.memory_budget import Shares, available_memory, fitting_quota
from spec.state import ServerId

log = logging.getLogger("impl.admin.settings")

ENVIRONMENT_PREFIX = "RAFT_"
CONFIG_FILE = "RAFT_CONFIG"
"""The variable that names the file, as ``--config`` does."""


KUBERNETES_VARIABLE = re.compile(
    r"(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)"
)
"""Matches the variables (after ``RAFT_``) that Kubernetes sets for a Service ``raft[-...]``."""

Seconds = NewType("Seconds", float)
Size = NewType("Size", int)


def _parse_cluster_id(text: str) -> str:
    if not re.fullmatch(r"[0-9a-f]{16}", text):
        raise ConfigError(f"{text[:80]!r} is not a cluster ID: give 16 hexadecimal digits")
    return text


def parse_cluster(text: str) -> str:
    """Read the name of a cluster, which is part of files, frames and certificates.

    Raises ``ConfigError``.
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", text):
        raise ConfigError(
            f"{text[:80]!r} is not a cluster name: give 1 to 64 letters, digits, dots, - and _"
        )
    return text


TIMES = {"us": 1e-6, "ms": 1e-3, "": 1.0, "s": 1.0, "m": 60.0, "min": 60.0, "h": 3600.0}
SIZES = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30}
_with_unit = re.compile(r"(.*?)\s*([A-Za-z]*)", re.DOTALL).fullmatch


def parse_seconds(text: str) -> Seconds:
    parts = _with_unit(text)
    assert parts is not None, "it matches any text"
    try:
        seconds = float(parts[1]) * TIMES[parts[2]]
    except (ValueError, KeyError):
        raise ConfigError(f"{text[:80]!r} is not a duration: give it as 150ms or 1.5s") from None
    if not 0 < seconds < float("inf"):
        raise ConfigError(f"{text[:80]!r} is not a duration: it must be above 0")
    return Seconds(seconds)


def parse_size(text: str) -> Size:
    """Read ``64M``, which may also be written ``64MB``, ``64MiB``, ``64Mi`` or ``64 mb``."""
    parts = _with_unit(text)
    assert parts is not None, "it matches any text"
    number = whole(parts[1])
    factor = SIZES.get(re.sub("I?B?$", "", parts[2].upper()))
    if number is None or factor is None:
        raise ConfigError(f"{text[:80]!r} is not a size: give bytes, or a number with K, M or G")
    if not number:
        raise ConfigError(f"{text[:80]!r} is not a size: it must be above 0")
    return Size(number * factor)


def _parse_large_size(text: str) -> Size:
    size = parse_size(text)
    if size < 1 << 20:
        raise ConfigError(f"{text[:80]!r} is too small: give at least 1M")
    return size


def _parse_quota(text: str) -> Size | Literal["auto"]:
    return "auto" if text.lower() == "auto" else Size(0) if text == "0" else _parse_large_size(text)


def _parse_count(text: str) -> int:
    number = whole(text)
    if not number:
        raise ConfigError(f"{text[:80]!r} is not a count: use a positive integer")
    return number


def _parse_switch(text: str) -> bool:
    switches = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
    if text.lower() not in switches:
        raise ConfigError(f"{text!r} is neither true nor false")
    return switches[text.lower()]


_SHELL_SYNTAX = re.compile(r"""^[$"'\u2018\u201c\u201e]|["']$|(?<=/)\$|\$[{(]|\s#""")


def _parse_path(text: str) -> Path:
    """Parse a path, rejecting quotes, variables and comments that no shell has expanded.

    Such a name would put the data in an unintended place. It is accepted if the path exists.
    """
    if os.path.exists(text):
        return Path(text)
    if not (bare := text.strip()):
        raise ConfigError("the path is empty: give a file or directory")
    if matched := _SHELL_SYNTAX.search(bare):
        raise ConfigError(
            f"{bare[:80]!r} has {matched[0].strip()!r}, which only a shell expands: give the "
            "literal path, or create it first if that is its name"
        )
    return Path(os.path.expanduser(bare))


def _parse_choice(*choices: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if text.lower() not in choices:
            raise ConfigError(f"{text!r} is unknown: give {', '.join(choices)}")
        return text.lower()

    return parse


def setting(parse: Callable[[str], Any], text: str, default: Any = MISSING, **more: Any) -> Any:
    """Declare a setting with its parser and its help. Without a default it is required."""
    return field(default=default, metadata={"parse": parse, "help": text, **more})


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """All settings of a node, in the order in which ``config check`` prints them."""

    member: ServerId = setting(parse_member, "this node's member number")
    data_dir: Path = setting(_parse_path, "the data directory; created with mode 0700")
    cluster: str = setting(
        parse_cluster, "the cluster name; peers with a different one are rejected", "raft"
    )
    members: Members = setting(
        parse_members,
        "the initial members, or the current ones when joining: 1=host:port,2=host:port,...",
        (),
    )
    join: bool = setting(
        _parse_switch,
        "wait to be added to an existing cluster instead of starting as an initial member",
        False,
    )
    bootstrap: bool = setting(
        _parse_switch,
        "let a majority of the initial members create a cluster when their directories are empty; "
        "if false, only `raftctl init` creates one",
        True,
    )
    cluster_id: str | None = setting(
        _parse_cluster_id,
        "join only the cluster with this ID, even if it is at no address in members",
        None,
    )

    listen_peers: Address | None = setting(
        Address.parse,
        "address to listen on for other members (default: this node's address in members)",
        None,
    )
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

    cert: Path | None = setting(_parse_path, "TLS certificate of the client port (PEM)", None)
    key: Path | None = setting(_parse_path, "private key of cert", None)
    cacert: Path | None = setting(
        _parse_path, "CA of client certificates; if set, each client must present one", None
    )
    peer_cert: Path | None = setting(
        _parse_path, "TLS certificate for connections between members (PEM)", None
    )
    peer_key: Path | None = setting(_parse_path, "private key of peer-cert", None)
    peer_cacert: Path | None = setting(_parse_path, "CA of the members' certificates", None)
    password_file: Path | None = setting(
        _parse_path, "file with the password that clients give to AUTH", None
    )
    insecure_clients: bool = setting(
        _parse_switch, "allow remote clients without TLS or a password", False
    )
    insecure_peers: bool = setting(_parse_switch, "allow remote members without TLS", False)

    memory_budget: Size | None = setting(
        _parse_large_size,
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
    max_clients: int = setting(_parse_count, "maximum number of connected clients", 10_000)
    max_client_memory: Size = setting(
        parse_size,
        "memory limit for the pending commands and unread replies of all clients together; "
        "beyond it, the client that uses the most is disconnected",
        Size(256 << 20),
    )
    max_value: Size = setting(parse_size, "maximum size of a key or value", Size(8 << 20))
    snapshot_entries: int = setting(
        _parse_count, "minimum number of log entries before a snapshot is taken", 100_000
    )
    snapshot_bytes: Size = setting(
        _parse_large_size,
        "log size that triggers a snapshot before snapshot-entries is reached",
        64 << 20,
    )
    history_bytes: Size = setting(
        _parse_large_size, "bytes of recent changes to keep for watchers", 16 << 20
    )

    record: Path | None = setting(
        _parse_path,
        "directory in which every event is recorded, for trace validation (default: off)",
        None,
    )
    record_size: Size = setting(parse_size, "maximum total size of the recording", Size(64 << 20))
    record_values: bool = setting(
        _parse_switch, "record clients' commands instead of their checksums", False
    )

    log_format: str = setting(_parse_choice("text", "json"), "log format: text or json", "text")
    log_level: str = setting(
        _parse_choice("debug", "info", "warning", "error"), "lowest severity that is logged", "info"
    )

    def __post_init__(self) -> None:
        """Reject inconsistent settings. Raises ``ConfigError``."""
        _check_timing(self)
        _check_tls(self)
        _check_membership(self)
        _check_exposure(self)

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
            return Shares.of(self.budget).keys
        return fitting_quota(self.memory_budget, self.max_value)

    @property
    def peer_address(self) -> Address:
        """Where this node listens for other members."""
        address = self.listen_peers or dict(self.members).get(self.member)
        assert address is not None, "checked when the settings were made"
        return address

    @property
    def client_address(self) -> Address:
        """The address for clients that this node advertises."""
        if self.advertise_clients is not None:
            return self.advertise_clients
        if self.listen_clients.is_wildcard:
            return Address(self.advertised_peer_address.host, self.listen_clients.port)
        return self.listen_clients

    @property
    def advertised_peer_address(self) -> Address:
        """Where other members connect to this node, which may be a forwarded port."""
        return dict(self.members).get(self.member, self.peer_address)


NAMES = tuple(f.name for f in fields(Settings))
STORE_ONLY = (
    "memory_budget",
    "maxmemory",
    "max_value",
    "max_clients",
    "max_client_memory",
    "history_bytes",
)


def _check_timing(settings: Settings) -> None:
    if settings.election_timeout_min > settings.election_timeout_max:
        raise ConfigError(
            "election-timeout-min is above election-timeout-max: lower the minimum or raise the "
            "maximum"
        )
    if settings.heartbeat * 2 > settings.election_timeout_min:
        raise ConfigError(
            f"heartbeat {settings.heartbeat:g}s is too slow for election-timeout-min "
            f"{settings.election_timeout_min:g}s: give at most half of it (section 5.6)"
        )


def _check_tls(settings: Settings) -> None:
    for needed, also in (
        (("cert", "key"), ("cacert",)),
        (("peer_cert", "peer_key", "peer_cacert"), ()),
    ):
        given = {name: getattr(settings, name) for name in (*needed, *also)}
        have = [name for name in given if given[name] is not None]
        missing = [name for name in needed if given[name] is None]
        if have and missing:
            raise ConfigError(f"{_flag(have[0])} also requires {' and '.join(map(_flag, missing))}")
        for name, path in given.items():
            _check_file(name, path)
    _check_file("password_file", settings.password_file)


def _check_file(name: str, path: Path | None) -> None:
    try:
        if path is not None and not path.is_file():
            raise ConfigError(f"{_flag(name)}: there is no file {path}")
    except OSError as error:
        raise ConfigError(f"{_flag(name)} {path}: {error.strerror}") from None


def _check_membership(settings: Settings) -> None:
    listed = dict(settings.members)
    if settings.listen_peers is None and settings.member not in listed:
        raise ConfigError(
            f"member {settings.member} is not among members: add {settings.member}=host:port to "
            "--members, or give --listen-peers"
        )
    if not settings.join and settings.member not in listed:
        raise ConfigError(
            f"member {settings.member} is not among the initial members: to add it to a running "
            "cluster, start it with --join"
        )


def _check_exposure(settings: Settings) -> None:
    secured = settings.cert is not None or settings.password_file is not None
    if not (settings.listen_clients.is_loopback or secured or settings.insecure_clients):
        raise ConfigError(
            f"listen-clients {settings.listen_clients} is reachable from other machines without "
            "TLS or a password: give --cert and --key, or --password-file, or --insecure-clients"
        )
    if not (settings.peer_address.is_loopback or settings.peer_cert or settings.insecure_peers):
        raise ConfigError(
            f"members connect to {settings.peer_address} without TLS: give --peer-cert, --peer-key "
            "and --peer-cacert, or --insecure-peers"
        )


def _flag(name: str) -> str:
    return "--" + name.replace("_", "-")


@dataclass(frozen=True, slots=True)
class ResolvedSettings:
    """Settings, and the source of each."""

    settings: Settings
    origin: Mapping[str, str]
    """``flag``, ``environment``, ``file`` or ``default`` by the name of the setting."""

    def within_budget(self) -> ResolvedSettings:
        """Lower the defaults that do not fit into ``memory-budget``, if that is given."""
        if self.settings.memory_budget is None:
            return self
        return replace(self, settings=replace(self.settings, **self.fitting_defaults()))

    def fitting_defaults(self) -> dict[str, Any]:
        """Return the defaults that are too high for a server's memory, with values that fit."""
        shares = Shares.of(self.settings.budget)
        limits = {
            "snapshot_bytes": shares.log,
            "history_bytes": shares.history,
            # A single client must be able to write and read the largest value.
            "max_client_memory": max(shares.clients, 2 * self.settings.max_value),
            "max_clients": shares.max_clients(uses_tls=self.settings.cert is not None),
        }
        return {
            name: limit
            for name, limit in limits.items()
            if self.origin[name] == "default" and limit < getattr(self.settings, name)
        }

    def lines(self) -> tuple[str, ...]:
        """Return one line for each setting, as logged at the start."""
        return tuple(
            f"{f.name.replace('_', '-')} = {show(getattr(self.settings, f.name))}"
            f"  ({self.origin[f.name]})"
            for f in fields(self.settings)
        )


def show(value: object) -> str:
    """Format a value as it would be written in the settings."""
    match value:
        case None:
            return "none"
        case bool():
            return str(value).lower()
        case tuple():
            return ",".join(f"{member}={address}" for member, address in value) or "none"
        case float():
            return f"{value:g}s"
        case _:
            return str(value)


def configure(
    flags: Mapping[str, str | None], environment: Mapping[str, str], file: Path | None = None
) -> ResolvedSettings:
    """Merge the settings of a node from flags, environment and file.

    ``flags`` are by name, ``None`` where not given. Raises ``ConfigError`` with one line.
    """
    named = _unquoted(environment.get(CONFIG_FILE, ""))
    file = file or (Path(named) if named else None)
    sources = (
        ("flag", {name: text for name, text in flags.items() if text is not None}),
        ("environment", _from_environment(environment)),
        ("file", _from_file(file) if file else {}),
    )
    values: dict[str, Any] = {}
    origin: dict[str, str] = {}
    for f in fields(Settings):
        for source, given in sources:
            if f.name in given:
                values[f.name] = _parsed(f.name, f.metadata["parse"], given[f.name], source)
                origin[f.name] = source
                break
        else:
            if f.default is MISSING:
                name = f.name.replace("_", "-")
                raise ConfigError(
                    f"{name} is missing ({f.metadata['help']}): give --{name}, "
                    f"{ENVIRONMENT_PREFIX}{f.name.upper()} or {name} in the file"
                )
            origin[f.name] = "default"
    return ResolvedSettings(Settings(**values), origin)


def _parsed(name: str, parse: Callable[[str], Any], text: str, source: str) -> Any:
    try:
        return parse(_unquoted(text))
    except ConfigError as error:
        raise ConfigError(f"{name.replace('_', '-')} ({source}): {error}") from None


def _unquoted(text: str) -> str:
    """Strip surrounding quotes, which remain where no shell is involved, as in a container.

    The quotes are kept if a file with exactly that name exists.
    """
    bare = text.strip()
    is_quoted = len(bare) > 1 and bare[0] == bare[-1] and bare[0] in "\"'"
    return bare[1:-1] if is_quoted and not os.path.exists(text) else text


def read_text(path: Path, description: str) -> str:
    """Read a UTF-8 text file, with or without a byte-order mark.

    Raises ``ConfigError``, whose message starts with ``description``, the file's description.
    """
    data = read_bytes(path, description)
    if b"\0" in data:
        raise ConfigError(
            f"{description} {path} is saved as UTF-16 or is not text: save it as UTF-8"
        )
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ConfigError(
            f"{description} {path} is saved in an old encoding, such as Windows-1252 (see line "
            f"{line}): save it as UTF-8"
        ) from None


def read_password(path: Path) -> str:
    """Read a password file, without surrounding whitespace. Raises ``ConfigError``."""
    password = read_text(path, "--password-file").strip()
    if not password:
        raise ConfigError(f"--password-file {path} is empty")
    return password


def _from_environment(environment: Mapping[str, str]) -> dict[str, str]:
    given = {}
    for variable, text in environment.items():
        if not variable.startswith(ENVIRONMENT_PREFIX) or variable == CONFIG_FILE:
            continue
        name = variable.removeprefix(ENVIRONMENT_PREFIX)
        if not _is_kubernetes_variable(name, text):
            given[_known(name.lower(), f"environment variable {variable}", _variable)] = text
    return given


def _is_kubernetes_variable(name: str, text: str) -> bool:
    """Return whether Kubernetes has set this variable for a Service.

    ``RAFT_PORT`` may come from a user or from Kubernetes, which sets it to a URL such as
    ``tcp://10.0.0.1:7001``.
    """
    is_url_of_port = name.rpartition("_")[2] == "PORT" and "://" in text
    return is_url_of_port or bool(KUBERNETES_VARIABLE.fullmatch(name))


def _from_file(path: Path) -> dict[str, str]:
    text = read_text(path, "configuration file")
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(f"configuration file {path}: {error}{_lookalike(text, error)}") from None
    except RecursionError:
        raise ConfigError(f"configuration file {path}: a value is nested too deeply") from None
    given = {}
    for key, value in table.items():
        name = _known(key.replace("-", "_"), f"{key!r} in {path}", _key)
        given[name] = _text_of(key, value, str(path))
    return given


def _lookalike(text: str, error: tomllib.TOMLDecodeError) -> str:
    """Return a hint that names the character at a TOML syntax error, if it is not ASCII."""
    if place := re.search(r"line (\d+), column (\d+)", str(error)):
        character = text.split("\n")[int(place[1]) - 1][int(place[2]) - 1 :][:1]
        if not character.isascii():
            return (
                f": U+{ord(character):04X} {unicodedata.name(character, '')} is at that position; "
                "retype it"
            )
    return ""


def flags_from_keywords(given: Mapping[str, object], *, is_strict: bool = False) -> dict[str, str]:
    """Convert keyword arguments to flags, omitting ``None``. Raises ``ConfigError``.

    Unless ``is_strict``, an unknown or ineffective name is only logged, because existing programs
    may pass one.
    """
    flags = {}
    for name, value in given.items():
        try:
            _known(name, f"{name!r}", str)
            if name in STORE_ONLY and value is not None:
                raise ConfigError(f"{name!r} has an effect only on the key-value server")
        except ConfigError as error:
            if is_strict:
                raise
            log.warning("%s (it is ignored)", error)
        else:
            if value is not None:
                flags[name] = _text_of(name, value, "the arguments")
    return flags


def _text_of(key: str, value: object, where: str) -> str:
    match value:
        case str():
            return value
        case Path():
            return str(value)
        case bool():
            return str(value).lower()
        case int() | float():
            return str(value)
        case Mapping() if key == "members":
            if below := [name for name in map(str, value) if name.replace("-", "_") in NAMES]:
                raise ConfigError(f"{below[0]} in {where} is below [members]: move it above")
            return ",".join(f"{member}={address}" for member, address in value.items())
        case _:
            raise ConfigError(f"{key} in {where}: a {type(value).__name__} is not allowed there")


def _known(name: str, where: str, spelled: Callable[[str], str]) -> str:
    if name in NAMES:
        return name
    close = difflib.get_close_matches(name, NAMES, n=1)
    hint = f"; did you mean {spelled(close[0])}?" if close else ""
    raise ConfigError(f"unknown setting: {where}{hint}")


def _variable(name: str) -> str:
    return ENVIRONMENT_PREFIX + name.upper()


def _key(name: str) -> str:
    return name.replace("_", "-")
