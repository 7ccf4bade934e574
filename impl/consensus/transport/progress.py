"""Tell a slow connection from a dead one: bytes that arrive are the sign of life.

A long message holds up all that is sent after it, heartbeats included. So its receiver returns
*receipts*, which say how many bytes have arrived. Both ends then know three things:

* The connection is alive, and is not replaced.
* The message is on its way, and is not sent again.
* Whether it arrives fast enough to excuse the missing heartbeats (``node.leadership.timers``).
"""

from math import inf

RECEIPT_BYTES, RECEIPT_S = 4 << 10, 0.02
"""A receipt is due after so many bytes, but no sooner than this after the last."""
TRICKLE_BYTES_PER_S = 32 << 10
"""A slower connection only trickles: it is alive, but excuses no missing heartbeat."""


class Progress:
    """When a connection has last shown that it carries a long message faster than a trickle."""

    def __init__(self) -> None:
        self.at = -inf
        self._position = 0

    def advance(self, position: int, now: float) -> None:
        """Learn how many bytes have arrived in all. The first part of a message always counts."""
        if self.at == -inf or position - self._position >= TRICKLE_BYTES_PER_S * (now - self.at):
            self.at, self._position = now, position

    def end(self) -> None:
        """Learn that the message has arrived, so that it holds up nothing."""
        self.at = -inf
