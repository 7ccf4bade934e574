"""The deadlines of requests.

A request gets one deadline when it begins, and each of its steps inherits that. The node fails it
within ``Timing.retry_s`` of its deadline, wherever it waits, and whatever becomes of the requests
that share its batch.

Slow work, such as a script, must end a little earlier, so that its entry can still commit. In an
overloaded queue, all such work would begin with too little time left, and none would complete. So
once some has run out of time, that of the requests which have used half of theirs does not begin.
"""

from __future__ import annotations

from collections.abc import Callable, MutableSequence, Sequence
from dataclasses import dataclass
from math import inf
from typing import TypeVar

from impl.consensus.node.requests.pending import BUSY, NotDone, PendingRead, PendingWrite, Unknown

RESERVE = 0.1
"""The share of a request's time that slow work leaves for the commit and the reply."""
TOO_LATE = NotDone("scripts are too slow or too many for this to end within request-timeout", BUSY)

Request = TypeVar("Request", PendingWrite, PendingRead)


@dataclass(eq=False)
class Deadlines:
    """Sets the deadlines of one node's requests, and decides how long their slow work may take."""

    now: Callable[[], float]
    request_s: float
    _min_deadline: float = -inf

    def new(self) -> float:
        """Return the deadline of a request that begins now."""
        return self.now() + self.request_s

    def allowed_s(self, deadline: float) -> float:
        """Return how long a request's slow work may take; 0 if it must not begin."""
        left_s = deadline - RESERVE * self.request_s - self.now()
        return max(0, left_s) if deadline >= self._min_deadline else 0

    def on_overrun(self) -> None:
        """Learn that slow work was stopped, because it has used its time."""
        self._min_deadline = self.now() + self.request_s / 2

    def sharing_entry(self, writes: Sequence[PendingWrite]) -> Sequence[PendingWrite]:
        """Return the first writes, up to one whose slow work could make an earlier one late."""
        max_deadline = inf
        for count, write in enumerate(writes):
            if write.is_prepared and write.deadline > max_deadline:
                return writes[:count]
            max_deadline = min(max_deadline, write.deadline + RESERVE * self.request_s / 2)
        return writes


def fail_overdue(writes: Sequence[PendingWrite], now: float, outcome: Unknown) -> bool:
    """Fail the writes of a sent batch whose deadline has passed; return whether all have."""
    overdue = [write for write in writes if write.deadline <= now]
    for write in overdue:
        write.fail(outcome)
    return len(overdue) == len(writes)


def take_overdue(requests: MutableSequence[Request], now: float) -> list[Request]:
    """Remove and return the requests whose deadline has passed."""
    overdue = [request for request in requests if request.deadline <= now]
    if overdue:
        timely = [request for request in requests if request.deadline > now]
        requests.clear()
        requests.extend(timely)
    return overdue
