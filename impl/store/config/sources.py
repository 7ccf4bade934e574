"""Collects the settings of a server from flags, the environment and a TOML file.

Flags override the environment, which overrides the file, which overrides the defaults.
``data_dir`` is ``--data-dir`` as a flag, ``RAFT_DATA_DIR`` in the environment and ``data-dir =
"..."`` in the file. A name that is not a setting is an error, which suggests the nearest one.
"""

import re
import tomllib
import unicodedata
from collections.abc import Callable, Mapping
from dataclasses import MISSING, dataclass, fields, replace
from pathlib import Path
from typing import Any

from impl.consensus.config.address import ConfigError
from impl.consensus.config.settings import nearest_name, parse_setting
from impl.consensus.config.values import text_of, unquoted
from impl.store.config.memory_budget import Shares
from impl.store.config.settings import StoreSettings
from impl.store.config.spelling import FLAGS
from impl.store.config.text_files import read_text

NAMES = frozenset(declared.name for declared in fields(StoreSettings))
ENVIRONMENT_PREFIX = "RAFT_"
CONFIG_FILE = "RAFT_CONFIG"
"""The variable that names the file, as ``--config`` does."""
KUBERNETES_VARIABLE = re.compile(
    r"(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)"
)
"""Matches the variables (after ``RAFT_``) that Kubernetes sets for a Service ``raft[-...]``."""


@dataclass(frozen=True, slots=True)
class ResolvedSettings:
    """Settings, and the source of each."""

    settings: StoreSettings
    origin: Mapping[str, str]
    """``flag``, ``environment``, ``file`` or ``default`` by the name of the setting."""

    def within_budget(self) -> ResolvedSettings:
        """Lower the defaults that do not fit into ``memory-budget``, if that is given."""
        if self.settings.memory_budget is None:
            return self
        return replace(self, settings=replace(self.settings, **self.fitting_defaults()))

    def fitting_defaults(self) -> dict[str, Any]:
        """Return the defaults that are too high for a server's memory, with values that fit."""
        shares = Shares(self.settings.budget)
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
            f"{FLAGS.name(f.name)} = {show(getattr(self.settings, f.name))}"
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


@FLAGS.errors()
def configure(
    flags: Mapping[str, str | None], environment: Mapping[str, str], file: Path | None = None
) -> ResolvedSettings:
    """Merge the settings of a node from flags, environment and file.

    ``flags`` are by name, ``None`` where not given. Raises ``ConfigError`` with one line.
    """
    named = unquoted(environment.get(CONFIG_FILE, ""))
    file = file or (Path(named) if named else None)
    sources = (
        ("flag", {name: text for name, text in flags.items() if text is not None}),
        ("environment", _from_environment(environment)),
        ("file", _from_file(file) if file else {}),
    )
    values: dict[str, Any] = {}
    origin: dict[str, str] = {}
    for f in fields(StoreSettings):
        for source, given in sources:
            if f.name in given:
                values[f.name] = parse_setting(f, given[f.name], source)
                origin[f.name] = source
                break
        else:
            if f.default is MISSING:
                name = FLAGS.name(f.name)
                raise ConfigError(
                    f"{name} is missing ({f.metadata['help']}): give --{name}, "
                    f"{_variable(f.name)} or {name} in the file"
                )
            origin[f.name] = "default"
    return ResolvedSettings(StoreSettings(**values), origin)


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
        name = _known(key.replace("-", "_"), f"{key!r} in {path}", FLAGS.name)
        if name == "members" and isinstance(value, dict):
            _check_members_table(value, path)
        given[name] = text_of(key, value, str(path))
    return given


def _check_members_table(table: Mapping[str, object], path: Path) -> None:
    """Refuse a setting below ``[members]``, which TOML takes for one of the members."""
    for key in table:
        if key.replace("-", "_") in NAMES:
            raise ConfigError(f"{key} in {path} is below [members]: move it above")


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


def _known(name: str, where: str, spelled: Callable[[str], str]) -> str:
    if name in NAMES:
        return name
    nearest = nearest_name(name, StoreSettings)
    hint = f"; did you mean {spelled(nearest)}?" if nearest else ""
    raise ConfigError(f"unknown setting: {where}{hint}")


def _variable(name: str) -> str:
    return ENVIRONMENT_PREFIX + name.upper()
