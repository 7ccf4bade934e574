"""Save and restore data directories of the key-value store, with ``backup.restore``."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import IO, cast

import msgspec

from impl.consensus.backup import restore as backup
from impl.consensus.backup.saved_snapshots import VerifiedSnapshot
from impl.consensus.config.address import Address, ConfigError
from impl.consensus.membership import address_book
from impl.consensus.membership.address_book import WithAddresses
from impl.consensus.storage.application_marker import application_of
from impl.consensus.storage.files import StorageDamaged, StorageError, exists
from impl.machine import restore_at_once
from impl.store.data.limits import StoreLimits
from impl.store.data.store import KeyValueStore
from spec.state import ServerId

EMBEDDED = "has no key-value store: save an embedded member with checked_raft.backup_directory"
_UNREADABLE = (
    *(msgspec.MsgspecError, ConfigError, StopIteration, RecursionError),
    *(UnicodeDecodeError, LookupError, TypeError, ValueError),
)
"""The exceptions that a state machine raises when given an invalid state."""


def read_state(saved: VerifiedSnapshot, limits: StoreLimits | None = None) -> WithAddresses:
    """Load the state in a saved snapshot. Raises ``StorageDamaged`` if it is invalid."""
    store = KeyValueStore(limits)
    machine = WithAddresses(store)
    try:
        restore_at_once(machine, saved.chunks())
        store.check()
    except _UNREADABLE as error:
        raise StorageDamaged(
            f"{saved.path}: the checksum is correct, but this version cannot load the contents: "
            f"{type(error).__name__} {error}".rstrip()
        ) from None
    if machine.key_count != saved.about.keys:
        raise StorageDamaged(
            f"{saved.path} has {machine.key_count} keys, but its header says {saved.about.keys}"
        )
    return machine


def save_directory(directory: Path, file: IO[bytes]) -> None:
    """Write the store in a stopped node's directory to a file. Raises ``StorageError``."""
    is_embedded = StorageError(f"{directory} {EMBEDDED}")
    if application_of(directory):
        raise is_embedded
    # Early releases did not record the application.
    may_be_embedded = not exists(directory / address_book.FILE)
    machine = WithAddresses(KeyValueStore())
    try:
        backup.save_directory(directory, file, machine, application="")
    except _UNREADABLE:
        if may_be_embedded:
            raise is_embedded from None
        raise
    if may_be_embedded and not (machine.key_count or machine.book):
        raise is_embedded


def restore(
    saved: VerifiedSnapshot,
    *,
    cluster: str,
    members: Mapping[ServerId, Address],
    directories: Mapping[ServerId, Path],
    limits: StoreLimits | None = None,
) -> None:
    """Create directories of a new cluster from any kind of backup. Raises ``StorageError``."""
    load = None if saved.about.application else partial(_new_state, limits)
    backup.restore(saved, cluster=cluster, members=members, directories=directories, load=load)


def _new_state(limits: StoreLimits | None, saved: VerifiedSnapshot, origin: str) -> WithAddresses:
    machine = read_state(saved, limits)
    try:
        cast(KeyValueStore, machine.machine).start_new_cluster(saved.about.saved_at_ms, origin)
    except ValueError:
        text = f"{saved.path}: saved_at is not a valid time: {saved.about.saved_at}"
        raise StorageDamaged(text) from None
    return machine
