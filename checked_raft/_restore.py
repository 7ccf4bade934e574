"""``restore``, which takes the backups of both products, and so belongs to neither."""

from collections.abc import Callable, Mapping
from pathlib import Path

from impl.consensus.backup import restore as directories
from impl.consensus.backup.saved_snapshots import verify
from impl.embedding.options import settings_of


def restore(
    file: Path | str, *, cluster: str, member: int, members: Mapping[int, str], data_dir: Path | str
) -> None:
    """Create the data directory of one member of a *new* cluster from a backup.

    Every member needs the same file, ``cluster`` and ``members``, here and when it starts.
    ``cluster`` may be the former name. ``data_dir`` must be empty or missing. Raises
    ``ConfigError`` or ``StorageError``.
    """
    given = {"member": member, "members": members, "data_dir": data_dir, "cluster": cluster}
    settings = settings_of({**given, "insecure_peers": True})
    saved = verify(Path(file))
    create: Callable[..., None] = directories.restore
    if not saved.about.application:
        from impl.store.server import offline_backup  # only a server's backup needs the store

        create = offline_backup.restore
    create(
        saved,
        cluster=cluster,
        members=dict(settings.members),
        directories={settings.member: settings.data_dir},
    )
