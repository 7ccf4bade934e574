"""Settings: their precedence, and a helpful one-line error for each invalid value."""

import errno
import socket
from pathlib import Path

import pytest

from impl.consensus.config.address import Address, ConfigError
from impl.consensus.member import check_first_members
from impl.consensus.storage.journal import PersistentState
from impl.store.config.sources import ResolvedSettings, configure
from impl.store.config.text_files import read_password
from impl.store.server.server import listening
from spec.state import Configuration, ServerId, Term

NEEDED = {"member": "1", "data_dir": "/d", "members": "1=127.0.0.1:7001,2=127.0.0.1:7002"}


def configured(
    flags: dict[str, str] | None = None,
    environment: dict[str, str] | None = None,
    file: Path | None = None,
) -> ResolvedSettings:
    return configure({**NEEDED, **(flags or {})}, environment or {}, file)


def error_for(
    flags: dict[str, str] | None = None,
    environment: dict[str, str] | None = None,
    file: Path | None = None,
) -> str:
    with pytest.raises(ConfigError) as raised:
        configured(flags, environment, file)
    assert "\n" not in str(raised.value)
    return str(raised.value)


def test_flags_override_the_environment_which_overrides_the_file(tmp_path: Path) -> None:
    file = tmp_path / "raft.toml"
    file.write_text('heartbeat = "10ms"\nmax-clients = 7\ncluster = "of-file"\n')
    environment = {"RAFT_HEARTBEAT": "20ms", "RAFT_MAX_CLIENTS": "8", "PATH": "/bin"}
    found = configured({"heartbeat": "30ms"}, environment, file)
    settings = found.settings
    assert (settings.heartbeat, settings.max_clients, settings.cluster) == (0.03, 8, "of-file")
    assert [found.origin[n] for n in ("heartbeat", "max_clients", "cluster", "join")] == [
        "flag",
        "environment",
        "file",
        "default",
    ]
    assert "heartbeat = 0.03s  (flag)" in found.lines()


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        (("90", "90s", "90 s", "1.5m", "1.5min", "90000ms", "90000000us", "0.025h"), 90.0),
        (("2097152", "2048K", "2M", "2m", "2MB", "2mb", "2Mi", "2MiB", "2 MB"), 2 << 20),
    ],
)
def test_times_and_sizes_accept_common_spellings(texts: tuple[str, ...], expected: float) -> None:
    name = "max_value" if isinstance(expected, int) else "request_timeout"
    for text in texts:
        assert getattr(configured({name: text}).settings, name) == pytest.approx(expected), text


def test_leftover_quotes_are_stripped_from_a_value(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    quoted = {
        "RAFT_DATA_DIR": f'"{tmp_path}/data"',
        "RAFT_LISTEN_CLIENTS": "'127.0.0.1:7001'",
        "RAFT_MEMBERS": '"1=127.0.0.1:7101,2=127.0.0.1:7102"',
    }
    flags = {"member": "1", "data_dir": None, "members": None}
    settings = configured(flags, quoted).settings
    assert settings.data_dir == tmp_path / "data"
    assert settings.listen_clients.port == 7001
    assert [member for member, _ in settings.members] == [1, 2]
    (tmp_path / '"data"').mkdir()  # an older version treated the quotes as part of the name
    found = configured({"data_dir": '"data"'}).settings.data_dir
    assert found == Path('"data"')


@pytest.mark.parametrize("text", ["{}/data\r", " {}/data ", '"{}/data"\r', "~/data", "'~/data'"])
def test_paths_are_trimmed_unquoted_and_tilde_expanded(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert configured({"data_dir": text.format(tmp_path)}).settings.data_dir == tmp_path / "data"


@pytest.mark.parametrize(
    "text", ["$HOME/d", "/d/$POD", "/d-${POD}", "/d$(POD)", '"/d', "/d # here", "\u201c/d\u201d"]
)
def test_a_path_that_only_a_shell_understands_is_refused(text: str) -> None:
    with pytest.raises(ConfigError, match="which only a shell expands"):
        configured({"data_dir": text})


def test_a_setting_below_the_members_table_is_reported_as_misplaced(tmp_path: Path) -> None:
    file = tmp_path / "raft.toml"
    file.write_text('[members]\n1 = "127.0.0.1:7101"\nlisten-http = "127.0.0.1:8001"\n')
    assert "listen-http" in error_for(file=file)
    assert "is below [members]" in error_for(file=file)


def test_raft_config_variable_selects_the_settings_file(tmp_path: Path) -> None:
    file = tmp_path / "raft.toml"
    file.write_text('[members]\n1 = "127.0.0.1:9001"\n')
    found = configure({"member": "1", "data_dir": "/d"}, {"RAFT_CONFIG": str(file)})
    assert found.settings.peer_address == Address("127.0.0.1", 9001)


def test_an_unknown_setting_is_an_error_with_a_suggestion(tmp_path: Path) -> None:
    file = tmp_path / "raft.toml"
    file.write_text("hartbeat = 1\n")
    assert "did you mean heartbeat?" in error_for(file=file)
    assert "did you mean RAFT_DATA_DIR?" in error_for(environment={"RAFT_DATADIR": "x"})
    file.write_text("= 1\n")
    assert str(file) in error_for(file=file)
    assert "No such file" in error_for(file=tmp_path / "missing")


KUBERNETES_VARIABLE = {
    "RAFT_SERVICE_HOST": "10.0.0.1",
    "RAFT_SERVICE_PORT": "7001",
    "RAFT_SERVICE_PORT_CLIENTS": "7001",
    "RAFT_PORT": "tcp://10.0.0.1:7001",
    "RAFT_PORT_7001_TCP": "tcp://10.0.0.1:7001",
    "RAFT_PORT_7001_TCP_PROTO": "tcp",
    "RAFT_PORT_7001_TCP_PORT": "7001",
    "RAFT_PORT_7001_TCP_ADDR": "10.0.0.1",
    "RAFT_PEERS_SERVICE_HOST": "10.0.0.2",
    "RAFT_PEERS_SERVICE_PORT": "8001",
    "RAFT_PEERS_PORT": "udp://10.0.0.2:8001",
    "RAFT_PEERS_PORT_8001_UDP_ADDR": "10.0.0.2",
}
"""The variables that Kubernetes sets for Services named ``raft`` and ``raft-peers``."""


def test_kubernetes_service_variables_are_ignored() -> None:
    found = configured(environment={**KUBERNETES_VARIABLE, "RAFT_HEARTBEAT": "20ms"})
    assert [n for n, origin in found.origin.items() if origin == "environment"] == ["heartbeat"]


@pytest.mark.parametrize("name", ["RAFT_PORT", "RAFT_LISTEN_PORT", "RAFT_SERVICE", "RAFT_HOST"])
def test_a_misspelled_environment_variable_is_still_reported(name: str) -> None:
    assert f"unknown setting: environment variable {name}" in error_for(environment={name: "7001"})


@pytest.mark.parametrize("end", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_files_may_begin_with_a_byte_order_mark(tmp_path: Path, encoding: str, end: str) -> None:
    file = tmp_path / "raft.toml"
    file.write_bytes(f'# caf\u00e9{end}cluster = "c"{end}'.encode(encoding))
    assert configured(file=file).settings.cluster == "c"
    file.write_bytes(f"s\u00e9same{end}".encode(encoding))
    assert read_password(file) == "s\u00e9same"


@pytest.mark.parametrize(
    ("encoding", "message"),
    [
        ("utf-16", "saved as UTF-16"),
        ("utf-16-le", "saved as UTF-16"),
        ("cp1252", r"old encoding, such as Windows-1252 \(see line 2\)"),
    ],
)
def test_other_encodings_are_rejected_naming_the_expected_one(
    tmp_path: Path, encoding: str, message: str
) -> None:
    file = tmp_path / "written"
    file.write_bytes("\n# caf\u00e9\n".encode(encoding))
    for read in (lambda: configured(file=file), lambda: read_password(file)):
        with pytest.raises(ConfigError, match=f"{message}.*: save it as UTF-8$"):
            read()


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ({"member": "0"}, "'0' is not a member number"),
        ({"cluster": "a/b"}, "is not a cluster name"),
        ({"cluster": "x" * 65}, "give 1 to 64 letters"),
        ({"member": "3"}, "add 3=host:port to --members"),
        ({"member": "3", "listen_peers": "127.0.0.1:1"}, "start it with --join"),
        ({"members": "1=127.0.0.1:1,1=127.0.0.1:2"}, "member 1 is given twice"),
        ({"members": "127.0.0.1:1"}, "give number=host:port"),
        ({"members": "1=localhost"}, "is not an address"),
        ({"members": "1=no host:1"}, "neither a host name nor an IP address"),
        ({"members": "1=h:" + "1" * 5000}, "is not an address"),
        ({"max_clients": "1" * 5000}, "is not a count"),
        ({"heartbeat": "soon"}, "give it as 150ms or 1.5s"),
        ({"heartbeat": "-1s"}, "must be above 0"),
        ({"heartbeat": "nan"}, "give it as 150ms or 1.5s"),
        ({"heartbeat": "100ms"}, "at most half of it"),
        ({"election_timeout_min": "400ms"}, "above election-timeout-max"),
        ({"heartbeat": "0,05s"}, "'0,05s' is not a duration"),
        ({"heartbeat": "5 parsecs"}, "'5 parsecs' is not a duration"),
        ({"max_value": "1T"}, "is not a size"),
        ({"max_value": "1.5M"}, "is not a size"),
        ({"max_client_memory": "0"}, "must be above 0"),
        ({"data_dir": ""}, "data-dir (flag): the path is empty"),
        ({"record": ""}, "record (flag): the path is empty"),
        ({"snapshot_bytes": "1K"}, "is too small: give at least 1M"),
        ({"max_clients": "0"}, "is not a count"),
        ({"join": "perhaps"}, "neither true nor false"),
        ({"log_format": "xml"}, "give text, json"),
        ({"cert": "c.pem"}, "--cert also requires --key"),
        ({"cacert": "c.pem"}, "--cacert also requires --cert and --key"),
        ({"peer_cert": "c.pem", "peer_key": "k.pem"}, "also requires --peer-cacert"),
        ({"cert": "c.pem", "key": "k.pem"}, "--cert: there is no file c.pem"),
        ({"password_file": "p"}, "there is no file p"),
        ({"listen_clients": "0.0.0.0:6379"}, "--insecure-clients"),
        ({"members": "1=10.0.0.1:7001"}, "--insecure-peers"),
    ],
)
def test_invalid_setting_gets_a_specific_error(flags: dict[str, str], message: str) -> None:
    assert message in error_for(flags)


def test_error_for_a_missing_setting_lists_flag_variable_and_file_key() -> None:
    with pytest.raises(ConfigError, match="give --data-dir, RAFT_DATA_DIR or data-dir in the file"):
        configure({"member": "1"}, {})


@pytest.mark.parametrize(
    ("given", "advertised"),
    [
        ({"listen_clients": "127.0.0.1:6379"}, "127.0.0.1:6379"),
        ({"listen_clients": "0.0.0.0:6379"}, "node-1.local:6379"),
        ({"listen_clients": "[::]:6379"}, "node-1.local:6379"),
        ({"listen_clients": "0.0.0.0:6379", "advertise_clients": "1.2.3.4:5"}, "1.2.3.4:5"),
    ],
)
def test_advertised_client_address_is_never_a_wildcard(
    given: dict[str, str], advertised: str
) -> None:
    at = {"members": "1=node-1.local:7001", "insecure_clients": "true", "insecure_peers": "true"}
    assert str(configured({**at, **given}).settings.client_address) == advertised


def test_insecure_mode_requires_an_explicit_setting() -> None:
    flags = {"listen_clients": "0.0.0.0:6379", "insecure_clients": "true"}
    assert configured(flags).settings.listen_clients.port == 6379


@pytest.mark.parametrize("text", ["127.0.0.1:7001", "[::1]:7001", "db.example:1"])
def test_address_round_trips_through_parse_and_str(text: str) -> None:
    assert str(Address.parse(text)) == text


def test_loopback_addresses_are_recognised() -> None:
    loopback = [Address("127.0.0.1", 1), Address("::1", 1), Address("localhost", 1)]
    assert all(a.is_loopback for a in loopback)
    assert not any(a.is_loopback for a in (Address("0.0.0.0", 1), Address("10.0.0.1", 1)))


def test_changed_initial_members_are_detected_in_an_unused_directory() -> None:
    """A directory left by a failed start would otherwise form a separate cluster."""
    settings = configured().settings
    begun = PersistentState(configuration=Configuration(old=frozenset({ServerId(1)})))
    with pytest.raises(ConfigError, match=r"created with the initial members \[1\], not \[1, 2\]"):
        check_first_members(settings, begun)
    check_first_members(settings, PersistentState(configuration=settings.first_configuration))
    begun.current_term = Term(1)  # from now on the log is authoritative
    check_first_members(settings, begun)
    joining = configured({"join": "true"}).settings
    check_first_members(joining, PersistentState(configuration=joining.first_configuration))
    with pytest.raises(ConfigError, match=", not none"):
        check_first_members(joining, PersistentState(configuration=settings.first_configuration))


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (OSError(errno.EADDRNOTAVAIL, "x"), "Cannot assign requested address"),
        (socket.gaierror(socket.EAI_NONAME, "Name or service not known"), "Name or service not"),
    ],
)
def test_bind_error_for_a_foreign_address_suggests_listening_on_all_interfaces(
    error: OSError, cause: str
) -> None:
    with pytest.raises(ConfigError) as raised, listening("listen-peers", Address("node-1", 7001)):
        raise error
    assert str(raised.value).startswith(f"listen-peers node-1:7001: {cause}")
    assert str(raised.value).endswith("there, give --listen-peers 0.0.0.0:7001")
