"""A node warns of dangerous settings, and nothing undocumented changes it."""

import signal
from contextlib import ExitStack

import pytest
import redis
from click.testing import CliRunner

from impl.__main__ import main
from impl.store.config.dev_certificates import make_development_certificates
from impl.store.config.memory_budget import Shares
from tests.support.processes import PATIENCE_S, Nodes


def check(*flags: object):
    required = "--member", "1", "--members", "1=127.0.0.1:1", "--data-dir", "data"
    return CliRunner().invoke(main, ["config", "check", *required, *map(str, flags)])


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ("--max-value 64M", "warning: max-value is above 8M"),
        ("--heartbeat 100 --election-timeout-min 1000 --election-timeout-max 2000", "write ms"),
        ("--members 1=127.0.0.1:1,2=127.0.0.1:1", "members 1 and 2 are both at"),
        ("--memory-budget 128M", "its 128M of memory: give it 320M"),
        ("--memory-budget 134M", "or lower max-value to 256K"),
        ("--memory-budget 1000000G", "memory-budget exceeds"),
    ],
)
def test_config_check_reports_mistakes(flags: str, text: str) -> None:
    done = check(*flags.split())
    assert (done.exit_code, text in done.stderr) == (2, True)


def test_the_budget_lowers_the_defaults_and_leaves_given_limits() -> None:
    lines = check("--memory-budget", "512M", "--history-bytes", "50M").stdout
    for name, size in ("snapshot-bytes", 12), ("max-client-memory", 32), ("history-bytes", 50):
        assert f"{name} = {size << 20} " in lines
    done = check("--memory-budget", "128M", "--maxmemory", "8M")
    assert (done.exit_code, "may need more than its 128M" in done.stderr) == (0, True)


@pytest.mark.parametrize("flags", ["--memory-budget 320M", "--memory-budget 134M --max-value 256K"])
def test_a_budget_that_follows_the_advice_is_accepted(flags: str) -> None:
    done = check(*flags.split())
    assert (done.exit_code, done.stderr) == (0, "")


def test_a_small_container_gets_a_warning_and_the_quota_of_earlier_releases(monkeypatch) -> None:
    monkeypatch.setattr("impl.store.config.settings.available_memory", lambda: 128 << 20)
    done = check()
    assert (done.exit_code, "may need more than its 128M" in done.stderr) == (0, True)
    assert Shares(128 << 20).keys == 8 << 20
    lowered = check("--memory-budget", "128M", "--maxmemory", "8M").stdout
    assert f"max-client-memory = {16 << 20} " in lowered, "the largest value must fit"


def test_detected_memory_lowers_no_default_and_a_warning_suggests_a_budget(monkeypatch) -> None:
    monkeypatch.setattr("impl.store.config.settings.available_memory", lambda: 256 << 20)
    done = check()
    assert (done.exit_code, "set memory-budget to 256M" in done.stderr) == (0, True)
    assert "max-clients = 10000 " in done.stdout
    for name, size in ("max-client-memory", 256), ("snapshot-bytes", 64), ("history-bytes", 16):
        assert f"{name} = {size << 20} " in done.stdout


def test_only_a_given_budget_lowers_the_quota_for_large_values(monkeypatch) -> None:
    monkeypatch.setattr("impl.store.config.settings.available_memory", lambda: 512 << 20)
    warning = check().stderr
    assert "with maxmemory 96M" in warning
    assert "lower maxmemory to 72M" in warning
    assert check("--memory-budget", "512M").stderr == ""


def test_the_number_of_clients_follows_the_budget(tmp_path) -> None:
    make_development_certificates(tmp_path, "raft", members=1)
    tls = "--cert", tmp_path / "member-1.crt", "--key", tmp_path / "member-1.key"
    assert "max-clients = 6144 " in check("--memory-budget", "512M").stdout
    assert "max-clients = 1024 " in check("--memory-budget", "512M", *tls).stdout


def test_a_deeply_nested_configuration_file_is_an_error_of_one_line(tmp_path) -> None:
    (tmp_path / "raft.toml").write_text("member = " + 5000 * "[" + 5000 * "]")
    assert "nested too deeply" in check("--config", tmp_path / "raft.toml").stderr


def test_tls_without_a_credential_is_refused_unless_that_is_asked_for(tmp_path) -> None:
    make_development_certificates(tmp_path, "raft", members=1)
    flags = ["--cert", tmp_path / "member-1.crt", "--key", tmp_path / "member-1.key"]
    flags += ["--listen-clients", "0.0.0.0:1"]
    done = check(*flags)
    assert (done.exit_code, "give --password-file, or --cacert" in done.stderr) == (2, True)
    done = check(*flags, "--insecure-clients", "true")
    assert (done.exit_code, "warning: anyone who can reach" in done.stderr) == (0, True)
    assert "anyone" not in check(*flags, "--cacert", tmp_path / "ca.crt").stderr


@pytest.mark.slow
@pytest.mark.xdist_group("processes")
def test_a_node_serves_despite_a_probable_mistake_and_ignores_user_signals(tmp_path) -> None:
    nodes = Nodes(tmp_path, 1, max_value="64M")
    with ExitStack() as stack:
        stack.callback(nodes.stop)
        nodes.start()
        node = nodes[1]
        client = stack.enter_context(redis.Redis(port=node.clients, socket_timeout=PATIENCE_S))
        node.signal(signal.SIGUSR1)
        client.set("k", "v")
        assert client.info("memory")["used_memory"] == node.status()["data_bytes"]
        node.signal(signal.SIGTERM)
        assert node.wait() == 0
    assert ("max-value is above" in node.log, "partition" in node.log) == (True, False)
