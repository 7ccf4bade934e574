"""What a command means is agreed before it enters the log.

**Versions.** A member that does not know an operation would go on with another state than the rest.
So an operation of a later version enters the log only if all members are known to understand it, or
if such a one was carried out before. Otherwise the client hears whom to upgrade.

**Conditions.** WATCH has to notice that a missing key was set and removed again. The state does not
show that. So the leader decides: it has applied all entries before the new one, and looks whether
the last changes include the key. What enters the log is the command, or another one if the
condition is not met. If the entry is committed, all logs have the same entries before it (Log
Matching), so that the decision holds.

A command can also be kept to a length of values; ``impl/store/dry_run.py`` does that.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from impl.machine import CONDITIONAL
from impl.store.database import FIRST, READS, WRITES
from impl.store.dry_run import words_of
from impl.store.revisions import ALL, Timeline

JUDGED_SINCE = 4
"""The version since which leaders know conditions; former ones get the command alone."""

Missing = tuple[int, bytes, int]
"""A key that was not there: its database, the key, and the revision of the store at that time."""


class _Conditional(msgspec.Struct, array_like=True):
    missing: list[Missing]
    command: bytes
    otherwise: bytes
    longest: int = 0
    """No value may become longer by the command; 0 is no bound."""
    since: int = FIRST
    """The version since which members know all of its operations."""


_encode = msgspec.msgpack.Encoder().encode
_decode_conditional = msgspec.msgpack.Decoder(_Conditional).decode


def since(operation: object) -> int:
    """The version since which members know an operation and those within it."""
    if isinstance(operation, list | tuple):
        return max(map(since, operation), default=FIRST)
    if not isinstance(operation, str):
        return FIRST
    return WRITES.get(operation) or READS.get(operation, FIRST)


def conditional(
    command: bytes,
    version: int,
    longest: int = 0,
    missing: Sequence[Missing] = (),
    otherwise: bytes = b"",
) -> bytes:
    """A command as the leader gets it: ``otherwise`` takes its place if a missing key was set."""
    if version == FIRST and not longest and not missing:
        return command
    return CONDITIONAL + _encode(_Conditional([*missing], command, otherwise, longest, version))


def decide(
    timeline: Timeline, commands: Sequence[bytes], version: int, member: int, *, leads: bool
) -> list[tuple[bytes, int]]:
    """What is given to members, of whom ``member`` has the oldest ``version``.

    If this node ``leads``, these are the commands of one entry after all that the timeline has
    seen, each with ``longest``; otherwise they are for the leader.
    """
    version = max(version, timeline.version) if leads else version
    decided: list[tuple[bytes, int]] = []
    words: set[bytes] = set()
    """Of the commands before the present one: any of them may be a key that is set."""
    read = 0
    for command in commands:
        longest = 0
        if command.startswith(CONDITIONAL):
            given = _decode_conditional(command.removeprefix(CONDITIONAL))
            if given.since > version:
                text = f"n{member} is not known to understand this command: upgrade it first"
                command = _encode(("fail", "ERR", text))
            elif leads:
                if given.missing:
                    words = words.union(*(words_of(before) for before, _ in decided[read:]))
                    read = len(decided)
                longest = given.longest
                is_set = any(key[1] in words or _was_set(timeline, *key) for key in given.missing)
                command = given.otherwise if is_set else given.command
            elif version < JUDGED_SINCE:
                command = given.command
        decided.append((command, longest))
    return decided


def _was_set(timeline: Timeline, database: int, key: bytes, since: int) -> bool:
    """Was the key set after a revision? Yes, if that is not known any more."""
    events = timeline.events_after((since, ALL))
    return events is None or any(
        event.key == key and event.database == database and event.value is not None
        for event in events
    )
