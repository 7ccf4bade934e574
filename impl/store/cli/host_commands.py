"""The commands that run on a node's host: serve, config check, cluster up and dev-certs."""

import asyncio
import contextlib
import gc
import logging
import os
import sys
from annotationlib import Format, get_annotations
from collections.abc import Callable
from dataclasses import MISSING, Field, fields
from pathlib import Path
from typing import Any

import click
import uvloop

from impl.consensus.background_free import map_large_blocks
from impl.consensus.config.address import ConfigError
from impl.consensus.config.tls import for_members
from impl.consensus.config.values import parse_cluster
from impl.consensus.storage.files import DirectoryInUse, StorageDamaged, StorageError, WrongOwner
from impl.store.cli.common import Refused, usage
from impl.store.cli.local_cluster import PORT, SIZE, LocalCluster, choose_http_port
from impl.store.cli.local_cluster_page import LocalPage
from impl.store.config.dev_certificates import make_development_certificates
from impl.store.config.mistakes import (
    check_addresses,
    check_budget,
    high_defaults,
    open_access,
    over_budget,
    probable_mistakes,
    slow_heartbeat,
)
from impl.store.config.settings import StoreSettings, tls_for_clients
from impl.store.config.sources import ResolvedSettings, configure
from impl.store.config.sources import show as shown
from impl.store.config.spelling import FLAGS
from impl.store.config.text_files import password_defect, read_password
from impl.store.data.database import MAX_VALUE_BYTES
from impl.store.monitoring.logging_setup import start_logging
from impl.store.server.server import serve

GC_THRESHOLDS = (5_000, 5, 1_000_000)
"""New objects before a collection, and how often older generations are collected."""
SWITCH_INTERVAL_S = 0.0001
"""How long one thread may run before the others get a turn."""
CORRUPTION_REMEDY = (
    "put the node's own directory back intact, or start it with an empty one while a quorum of "
    "the others is up"
)
FORMS = {
    "ServerId": "N",
    "Path": "PATH",
    "Members": "N=HOST:PORT,...",
    "Address": "HOST:PORT",
    "Seconds": "TIME",
    "Size": "BYTES",
    "int": "COUNT",
    "bool": "[true|false]",
}
"""The metavar of a setting in ``--help``, by its type."""


def settings_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add ``--config``, and one flag for each field of ``StoreSettings``."""
    written: dict[str, str] = {}
    for base in reversed(StoreSettings.__mro__):
        written |= get_annotations(base, format=Format.STRING)
    for setting in reversed(fields(StoreSettings)):
        flag = FLAGS.option(setting.name)
        kind = written[setting.name].partition(" ")[0]
        form = FORMS.get(kind, "TEXT")
        bare: dict[str, Any] = {"is_flag": False, "flag_value": "true"} if kind == "bool" else {}
        command = click.option(flag, help=_help(setting), metavar=form, **bare)(command)
    file = "TOML file with settings (or RAFT_CONFIG)."
    return click.option("--config", type=click.Path(path_type=Path), help=file)(command)


def _help(setting: Field[Any]) -> str:
    """Return the help of a setting, with its default."""
    text: str = setting.metadata["help"]
    if setting.default is MISSING:
        return f"{text}; required"
    if setting.default in (None, ()):
        return text
    return f"{text} [default: {shown(setting.default)}]"


def prepare_process() -> None:
    """Tune thread switching, allocation and garbage collection for a node.

    Log entries are long-lived and form no cycles. A full collection traverses all of them, which
    pauses the event loop for longer than a snapshot does. So only the young generations are
    collected; connections free their memory without a full collection.
    """
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.set_threshold(*GC_THRESHOLDS)
    gc.freeze()
    map_large_blocks()


def _checked(read: Callable[[], ResolvedSettings]) -> tuple[ResolvedSettings, list[str]]:
    """Read the settings and the files that they name, or end the command with exit code 2.

    Also return warnings: what an operator should know about settings with which a node does start.
    """
    with usage():
        configuration = read()
        settings = configuration.settings
        check_addresses(settings)
        check_budget(settings)
        ports = for_members(settings), tls_for_clients(settings)
        defects = [contexts.defect for contexts in ports if contexts]
        if (file := settings.password_file) is not None:
            defects.append(password_defect(file, read_password(file)))
    warnings = (
        *probable_mistakes(settings, MAX_VALUE_BYTES),
        *defects,
        open_access(settings),
        over_budget(settings),
        high_defaults(configuration),
        slow_heartbeat(settings),
    )
    return configuration, [warning for warning in warnings if warning]


@click.command("serve")
@settings_options
def serve_command(config: Path | None, **flags: str | None) -> None:
    """Run one node until SIGTERM or Ctrl-C.

    Flags override environment variables (such as RAFT_DATA_DIR), which override the configuration
    file; `config check` takes the same flags and prints the result. SIGHUP reloads the
    certificates, the password and the log level. SIGTERM transfers leadership and exits with 0.
    Exit code 1 means that the node could not start or that its disk failed; 2 means an invalid
    setting, certificate or password file.
    """

    def read() -> ResolvedSettings:
        return configure(flags, os.environ, config).within_budget()

    configuration, warnings = _checked(read)
    settings = configuration.settings
    start_logging(settings.member, settings.log_format, settings.log_level)
    logging.getLogger("impl.admin.settings").info("settings: %s", "; ".join(configuration.lines()))
    for warning in warnings:
        logging.getLogger("impl.admin.settings").warning("%s", warning)
    prepare_process()
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            failure = runner.run(serve(settings, lambda: read().settings))
    except WrongOwner as error:
        raise click.ClickException(str(error)) from error
    except StorageDamaged as error:
        raise click.ClickException(f"{error}: {CORRUPTION_REMEDY}") from error
    except (StorageError, ConfigError, OSError) as error:
        raise click.ClickException(str(error)) from error
    if failure is not None:
        raise click.ClickException(failure)


@click.group("config")
def config_group() -> None:
    """Check the settings of a node."""


@config_group.command("check")
@settings_options
def config_check(config: Path | None, **flags: str | None) -> None:
    """Print every setting as `serve` would use it, and its source.

    Exit code 2 means an invalid setting, or a probable mistake about which `serve` only warns.
    """
    configuration, warnings = _checked(lambda: configure(flags, os.environ, config).within_budget())
    for line in configuration.lines():
        click.echo(line)
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)
    if any(probable_mistakes(configuration.settings, MAX_VALUE_BYTES)):
        raise SystemExit(click.UsageError.exit_code)


@click.group("cluster")
def cluster_group() -> None:
    """Run a cluster of real processes on this machine, to try things out."""


@cluster_group.command("up")
@click.option(
    "-n",
    "size",
    type=click.IntRange(1, 9),
    help=f"Number of nodes in a new cluster [default: {SIZE}].",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    default=Path("raft-data"),
    show_default=True,
    help="Data directory, created if missing. The same command restarts the cluster from it.",
)
@click.option(
    "--port",
    type=click.IntRange(1, 64_000),
    default=PORT,
    show_default=True,
    help="Client port of the first node of a new cluster; it is kept on restart. Peer ports are "
    "1000 higher, HTTP ports 2000 higher, and the cluster's page is 3000 higher, if free.",
)
@click.option(
    "--record",
    is_flag=True,
    help="Record every event next to the data, for `python -m model_check replay`.",
)
def cluster_up(size: int | None, data_dir: Path, port: int, record: bool) -> None:
    """Start a cluster on this machine; Ctrl-C stops it.

    The page at the last address shows all nodes, and can stop, pause and cut off each.

    Prints a line for each node with the addresses for its members, for browsers (`/status`,
    `/metrics`) and for clients. A node that was removed with `member remove` is not started again.
    """
    try:
        cluster = LocalCluster.open(data_dir, size=size, port=port)
    except OSError as error:
        raise click.ClickException(f"{data_dir}: {error.strerror or error}") from error
    except (DirectoryInUse, ValueError) as error:
        raise click.ClickException(str(error)) from error
    cluster.record = record
    members = [f"n{i}" for i in cluster.ports if i not in cluster.removed]
    click.echo(
        f"starting {', '.join(members)} of cluster {cluster.cluster_id} in {data_dir}; Ctrl-C "
        "stops them",
        err=True,
    )
    try:
        with contextlib.suppress(KeyboardInterrupt):
            for line in cluster.start():
                click.echo(line)
            port = choose_http_port(cluster.ports[1], above=3000)
            with contextlib.closing(LocalPage(cluster.http, cluster.actions, port)) as page:
                hint = "open this page to watch them, and to stop one"
                click.echo(f"all of them: {page.url} ({hint})", err=True)
                cluster.wait(click.echo)
    except (DirectoryInUse, OSError) as error:
        raise click.ClickException(str(error)) from error
    finally:
        cluster.stop()


@click.command("dev-certs")
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False))
@click.option("-n", "size", type=click.IntRange(1, 99), default=3, show_default=True)
@click.option("--cluster", default="raft", show_default=True, help="The name of the cluster.")
def dev_certs(directory: Path, size: int, cluster: str) -> None:
    """Create a CA, and certificates for N members and a client, to try TLS."""
    try:
        parse_cluster(cluster)
        paths = make_development_certificates(directory, cluster, size)
    except ConfigError as error:
        raise Refused(str(error)) from None
    for path in paths:
        click.echo(path)
