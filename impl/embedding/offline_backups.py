"""Backup and restore of stopped embedded members."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

from impl.consensus.backup import restore as directories
from impl.consensus.backup.saved_snapshots import new_file, verify
from impl.consensus.config.address import ConfigError
from impl.consensus.membership.address_book import WithAddresses
from impl.embedding.base_state_machine import Application
from impl.embedding.dataclass_state_machine import ObjectMachine
from impl.embedding.guarded_machine import GuardedMachine
from impl.embedding.options import parse_indexes, settings_of
from impl.embedding.schema import Schema
from impl.machine import StateMachine


def backup_directory(
    kind: type | StateMachine,
    data_dir: Path | str,
    file: Path | str,
    *,
    skip_entries: Collection[int] = (),
) -> None:
    """Save the state after every entry in a stopped member's directory to a new file.

    ``kind`` is the dataclass of a ``Replicated``, or a new state machine of a ``Replica``. The log
    is replayed, so pass the ``skip_entries`` that a start of the member would need. No majority is
    needed, and the last acknowledged calls may be missing. Raises ``StorageError``.
    """
    application: Application
    machine: StateMachine
    if isinstance(kind, type):
        application = ObjectMachine(Schema(kind))
        machine = WithAddresses(application)
    else:
        machine = application = GuardedMachine(kind)
    application.skipped = parse_indexes(skip_entries)

    def before_entry(index: int) -> None:
        application.entry_index = lambda: index

    with new_file(Path(file)) as draft:
        directories.save_directory(Path(data_dir), draft, machine, application.KIND, before_entry)


def restore(
    file: Path | str, *, cluster: str, member: int, members: Mapping[int, str], data_dir: Path | str
) -> None:
    """Create the data directory of one member of a *new* cluster from a backup.

    Every member needs the same file, ``cluster`` and ``members``, here and when it starts.
    ``cluster`` must be a new name, and ``data_dir`` empty or missing. Raises ``ConfigError`` or
    ``StorageError``.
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
