"""The header of a *prepared batch*: commands of one client that the leader executes in advance.

The leader may stop anywhere in such a batch, and log ``POSTPONE`` in place of each remaining
command. The client's node then submits these again. No header enters the log.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from impl.machine import CONDITIONAL, Failure

PREPARED_SINCE = 8
"""The first wire version whose leaders understand a header."""
HEADER = CONDITIONAL + b"batch"
"""The prefix of a header. An array follows, which begins with the number of commands."""
POSTPONED = Failure("POSTPONED", "")
"""The result of a command that was not executed. No client sees it."""


def failing(failure: Failure) -> bytes:
    """Return a command that changes nothing, and has this result."""
    return msgspec.msgpack.encode(("fail", failure.code, failure.text))


POSTPONE = failing(POSTPONED)


def postpone_batches(commands: Sequence[bytes]) -> list[bytes]:
    """Postpone all prepared batches among the commands, for a leader of an earlier version."""
    replaced = [*commands]
    for start, command in enumerate(commands):
        if command.startswith(HEADER):
            length = 1 + msgspec.msgpack.decode(command.removeprefix(HEADER))[0]
            replaced[start : start + length] = [POSTPONE] * length
    return replaced
