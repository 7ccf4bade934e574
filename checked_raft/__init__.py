"""Replicated objects, locks and leader election on a formally checked Raft.

``Replicated`` keeps a dataclass with ``@command`` methods identical in several processes, and
``Replica`` does so for a ``StateMachine`` of your own. ``Client`` talks to the key-value store.
``Blocking`` and ``BlockingClient`` are for code without asyncio. A request that fails raises a
``ClientError``. The manual is docs/library/embedding.md in the source repository.
"""

from checked_raft import _import_shadowing  # noqa: F401  # isort: skip
from checked_raft._restore import restore
from impl.client import Client, CommandFailed, WatchTrimmed
from impl.client.blocking import BlockingClient
from impl.consensus.config.address import ConfigError
from impl.consensus.storage.files import DirectoryInUse, StorageError
from impl.embedding.backups import backup_directory
from impl.embedding.blocking import Blocking
from impl.embedding.classes.commands import command, now
from impl.embedding.member.lifecycle import Status
from impl.embedding.options import Options
from impl.embedding.replicated import Replicated
from impl.errors import (
    ChangeRefused,
    ClientError,
    CommandRaised,
    LockLost,
    OutcomeUnknown,
    Stopped,
    TooLarge,
    Unavailable,
)
from impl.locks import Lease
from impl.machine import Failure, Result, StateMachine
from impl.replica import Replica
from impl.threaded import BlockingLease

__all__ = [
    "Blocking",
    "BlockingClient",
    "BlockingLease",
    "ChangeRefused",
    "Client",
    "ClientError",
    "CommandFailed",
    "CommandRaised",
    "ConfigError",
    "DirectoryInUse",
    "Failure",
    "Lease",
    "LockLost",
    "Options",
    "OutcomeUnknown",
    "Replica",
    "Replicated",
    "Result",
    "StateMachine",
    "Status",
    "Stopped",
    "StorageError",
    "TooLarge",
    "Unavailable",
    "WatchTrimmed",
    "backup_directory",
    "command",
    "now",
    "restore",
]
