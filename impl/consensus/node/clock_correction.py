"""Corrects the time that users see, if the cluster clock is far from most wall clocks.

One log entry changes the state machine's skew. The log's time does not change, so no lock ends
early, even if those wall clocks are wrong.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from impl.consensus.node.node import Node
from spec.log import last_index

log = logging.getLogger("impl.clock")

CHECK_S = 5.0
"""The interval between two checks."""


def share_skew(node: Node, skew_ms: Callable[[], int], can_correct: Callable[[int], bool]) -> None:
    """Let the node's cluster clock read its state machine's skew."""
    node.time.has_skew = True
    node.time.skew_ms, node.time.can_correct = skew_ms, can_correct
    node.time.is_skew_current = lambda: node.applied_index == last_index(node.server.log)


async def correct_clock(
    node: Node, set_skew: Callable[[int], Awaitable[bool]], interval_s: float = CHECK_S
) -> None:
    """While this node leads, correct an error that two checks in a row find. It never returns.

    ``set_skew`` tries once to log a new skew as the leader, and returns whether it has.
    """
    time, error_ms = node.time, 0
    while True:
        await asyncio.sleep(interval_s)
        before_ms, error_ms = error_ms, time.skew_error_ms()
        is_due = node.leads and before_ms * error_ms > 0 and time.can_correct(error_ms)
        if is_due and time.is_checked() and await set_skew(time.skew_ms() + error_ms):
            log.warning("corrected the cluster's clock by %+.1f s", -error_ms / 1000)
