"""Backup and restore of stopped embedded members."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from impl.backup import restore as directories
from impl.backup.saved_snapshots import new_file, verify
from impl.config.address import ConfigError
from impl.embedding.dataclass_state_machine import ObjectMachine
from impl.embedding.guarded_machine import GuardedMachine
from impl.embedding.options import settings_of
from impl.embedding.schema import Schema
from impl.machine import StateMachine
from impl.membership.address_book import WithAddresses


def backup_directory(kind: type | StateMachine, data_dir: Path | str, file: Path | str) -> None:
    """Save the state after every entry in a stopped member's directory to a new file.

    ``kind`` is the dataclass of a ``Replicated``, or a new state machine of a ``Replica``.
    """
    machine: StateMachine
    if isinstance(kind, type):
        machine, application = WithAddresses(ObjectMachine(Schema(kind))), ObjectMachine.KIND
    else:
        machine, application = GuardedMachine(kind), GuardedMachine.KIND
    with new_file(Path(file)) as draft:
        directories.save_directory(Path(data_dir), draft, machine, application)


def restore(
    file: Path | str, *, cluster: str, member: int, members: Mapping[int, str], data_dir: Path | str
) -> None:
    """Create the data directory of one member of a *new* cluster from a backup.

    Every member needs the same file, ``cluster`` and ``members``, here and when it starts.
    """
    given = {"member": member, "members": members, "data_dir": data_dir, "cluster": cluster}
    settings = settings_of({**given, "insecure_peers": True}, is_strict=True)
    saved = verify(Path(file))
    if saved.about.cluster == cluster:
        raise ConfigError(f"{cluster!r} is the name of the backed-up cluster: choose a new name")
    directories.restore(
        saved,
        cluster=cluster,
        members=dict(settings.members),
        directories={settings.member: settings.data_dir},
    )
