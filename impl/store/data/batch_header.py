"""The header of a *prepared batch*: commands of one client that the leader executes in advance.

The leader may stop anywhere in such a batch, and log ``POSTPONE`` in place of each remaining
command. The client's node then submits these again. No header enters the log.
"""

import msgspec

from impl.machine import CONDITIONAL, Failure

HEADER = CONDITIONAL + b"batch"
"""The prefix of a header. An array follows, which begins with the number of commands."""
POSTPONED = Failure("POSTPONED", "")
"""The result of a command that was not executed. No client sees it."""


def failing(failure: Failure) -> bytes:
    """Return a command that changes nothing, and has this result."""
    return msgspec.msgpack.encode(("fail", failure.code, failure.text))


POSTPONE = failing(POSTPONED)
