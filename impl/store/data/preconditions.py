"""Preconditions that the leader checks before a command enters the log.

The leader has applied all entries before the new one, to the store or to a copy of it. It appends
the command, or a substitute if a precondition fails. If the entry commits, all logs have the same
entries before it (Log Matching), so the decision holds on every node.

**Versions.** A member that does not know an operation would diverge from the others. So a newer
operation enters the log only if all members are known to support it, or if such an operation was
applied before. Otherwise the error names the member to upgrade.

**WATCH** must notice that a missing key was set and removed again, which the state does not show.
The leader looks for the key in the recent changes, and in a dry run of the entry so far.

**Limits** on the length of a value and on memory are checked by ``impl.store.data.dry_run``.

**Unix times** are refused by the receiving node while the cluster clock is ahead. A lock with such
a deadline would expire early, or at once.
"""

from collections.abc import Sequence

import msgspec

from impl.machine import CONDITIONAL, Failure
from impl.store.data.batch_header import HEADER, failing
from impl.store.data.database import MAX_VALUE_BYTES
from impl.store.data.dry_run import DryRun, Store
from impl.store.data.operations import FIRST, OPERATIONS, Stores, names_in
from impl.store.data.revisions import ALL, Timeline

CLOCK_AHEAD = "the cluster's clock is ahead: give a duration, or wait until it is set back"

Missing = tuple[int, bytes, int]
"""A key that did not exist: its database, the key, and the store's revision at that time."""


class _Conditional(msgspec.Struct, array_like=True):
    """A command with its preconditions. Stored entries may lack the fields with defaults."""

    missing: list[Missing]
    command: bytes
    otherwise: bytes
    longest: int = 0
    """The receiving node's ``max-value``; 0 if the command needs no dry run for it."""
    since: int = FIRST
    """The first version that has all of its operations."""
    quota: int = 0
    """The receiving node's ``maxmemory``; 0 if usage is far below it."""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Conditional).decode


def conditional(
    command: bytes,
    operation: object,
    max_value: int,
    missing: Sequence[Missing] = (),
    otherwise: bytes = b"",
) -> bytes:
    """Attach to a command the preconditions that the leader must check before logging it.

    They are a minimum version, a limit on value size, and that the watched keys in ``missing`` were
    not set meanwhile. If one was, ``otherwise`` is logged instead.
    """
    declared = [OPERATIONS[name] for name in OPERATIONS.keys() & names_in(operation)]
    since = max((each.since for each in declared), default=FIRST)
    needs_dry_run = Stores.LONGER_VALUE if max_value < MAX_VALUE_BYTES else Stores.ANYTHING
    is_bounded = any(each.stores >= needs_dry_run for each in declared)
    if since == FIRST and not is_bounded and not missing:
        return command
    longest = max_value if is_bounded else 0
    return CONDITIONAL + _encode(_Conditional([*missing], command, otherwise, longest, since))


def bare_command(command: bytes) -> bytes:
    """Return a command without its preconditions."""
    if command.startswith(CONDITIONAL) and not command.startswith(HEADER):
        return _decode(command.removeprefix(CONDITIONAL)).command
    return command


def first_version(operation: object) -> int:
    """Return the first wire version that has all of the operations in a nested one."""
    names = OPERATIONS.keys() & names_in(operation)
    return max((OPERATIONS[name].since for name in names), default=FIRST)


def too_old(member: int) -> Failure:
    """Return the error for a command that a member may not understand."""
    return Failure("ERR", f"n{member} is not known to understand this command: upgrade it first")


def has_unix_time(operation: object) -> bool:
    """Return whether an operation has an absolute deadline."""
    return "at" in names_in(operation)


def refuse_unix_time(command: bytes) -> bytes:
    """Return a command, or a failing substitute if it has an absolute deadline."""
    if has_unix_time(msgspec.msgpack.decode(bare_command(command))):
        return failing(Failure("TRYAGAIN", CLOCK_AHEAD))
    return command


def _parsed(command: bytes, version: int, member: int) -> _Conditional:
    """Split a command from its preconditions; if ``member`` is too old for it, make it an error."""
    if command.startswith(CONDITIONAL):
        given = _decode(command.removeprefix(CONDITIONAL))
        if given.since <= version:
            return given
        command = failing(too_old(member))
    return _Conditional([], command, b"")


def for_leader(store: Store, commands: Sequence[bytes], version: int, leader: int) -> list[bytes]:
    """Return the commands to forward to the leader, with this node's limits."""
    is_near_quota = sum(map(len, commands)) > store.room
    forwarded = []
    for command in commands:
        if command.startswith(HEADER):
            forwarded.append(command)
            continue
        given = _parsed(command, version, leader)
        if is_near_quota or given.longest:
            given.quota = store.quota
        is_bare = not (given.missing or given.longest or given.quota or given.since > FIRST)
        forwarded.append(given.command if is_bare else CONDITIONAL + _encode(given))
    return forwarded


def for_log(
    store: Store, commands: Sequence[bytes], version: int, member: int, time_ms: int
) -> list[bytes]:
    """Check preconditions and limits on the leader, and return the commands for its next entry.

    ``version`` is the oldest wire version in the cluster, and ``member`` is a member that runs it.
    The entry will have the time ``time_ms``.
    """
    timeline = store.timeline
    entry = [_parsed(command, max(version, timeline.version), member) for command in commands]
    has_limits = sum(map(len, commands)) > store.room or any(g.longest or g.quota for g in entry)
    dry_run = DryRun(store, time_ms) if has_limits else None
    decided: list[bytes] = []
    for given in entry:
        if dry_run is None and any(key in c for _, key, _ in given.missing for c in decided):
            dry_run = DryRun(store, time_ms)
            for command in decided:
                dry_run.run(command)
        is_set = any(
            _was_set(timeline, database, key, since)
            or (dry_run and (database, key) in dry_run.set_keys)
            for database, key, since in given.missing
        )
        command = given.otherwise if is_set else given.command
        if dry_run is not None:
            quota = min(filter(None, (given.quota, store.quota)), default=0)
            command = dry_run.run(command, given.longest, quota)
        decided.append(command)
    if dry_run is not None:
        dry_run.close()
    return decided


def _was_set(timeline: Timeline, database: int, key: bytes, since: int) -> bool:
    """Return whether a key was set after a revision, or the history no longer reaches that far."""
    events = timeline.events_after((since, ALL), (database, key))
    return events is None or any(event.key == key and event.value is not None for event in events)
