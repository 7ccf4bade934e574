"""Save the state of an embedded member in the file format of ``raftctl snapshot``."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from impl.consensus.backup import restore as directories
from impl.consensus.backup.saved_snapshots import head, new_file
from impl.consensus.backup.snapshot_download import Exports
from impl.consensus.member import Member
from impl.consensus.membership.address_book import WithAddresses
from impl.embedding.base_state_machine import Application
from impl.embedding.dataclass_state_machine import ObjectMachine
from impl.embedding.guarded_machine import GuardedMachine
from impl.embedding.options import parse_indexes
from impl.embedding.schema import Schema
from impl.machine import StateMachine


async def save_member(member: Member, application: str, path: Path) -> None:
    """Write what the member has applied to a new file. Raises ``OSError`` or ``StorageError``."""
    node, settings = member.node, member.settings
    exports = Exports(
        node=node,
        directory=settings.data_dir / "snapshots",
        cluster=settings.cluster,
        member=settings.member,
        count_keys=lambda: 0,
        now_ms=node.clock.wall_ms,
    )
    with closing(exports), new_file(path) as file:
        about = replace(await exports.take(), application=application)
        file.write(head(about))
        offset = 0
        while piece := exports.read(about.sha256, offset):
            offset += await asyncio.to_thread(file.write, piece)
        await asyncio.to_thread(os.fsync, file.fileno())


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
