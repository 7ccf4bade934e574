"""The exceptions of each request of the library: the table in docs/library/embedding.md."""

from asyncio import CancelledError

from impl.consensus.storage.files import StorageError
from impl.errors import ChangeRefused, OutcomeUnknown, Stopped, Unavailable
from impl.testing.observation.outcomes import CALL, LOCK, Operation

READ = Operation(("read", "leader"), not_done=(Unavailable, Stopped, CancelledError))
UNTIL = Operation(("until",), not_done=(TimeoutError, Stopped, CancelledError))
CHANGE = Operation(
    ("change_members", "add_member", "remove_member", "take_over", "accept_rollback"),
    not_done=(ChangeRefused, Unavailable, Stopped),
    unknown=(OutcomeUnknown, CancelledError),
)
BACKUP = Operation(
    ("backup",), not_done=(Unavailable, Stopped, StorageError, OSError, CancelledError)
)
COMPACT = Operation(
    ("compact",), not_done=(Unavailable,), unknown=(Stopped, StorageError, CancelledError)
)
OUTCOMES = CALL, READ, UNTIL, LOCK, CHANGE, BACKUP, COMPACT
