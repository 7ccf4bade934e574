"""Batching: decides when queued requests are sent, from the measured round trip (D10.2.2).

A batch costs the same messages and fsyncs whatever it contains. Its round consists of time on the
network, which batches can share, and *service time* on disks and CPUs, which they cannot. So:

* The next batch follows after about the service time. Any sooner, it would only queue elsewhere.
* If the network is a small part of the round, the next batch waits for the answer to the last.
* After an answer, it waits up to the service time for clients that usually send again at once.
  Otherwise the clients would split into groups, each of which waits while another is served.
"""

from asyncio import TimerHandle
from collections.abc import Callable

from impl.consensus.clock.local import LoopClock
from impl.consensus.node.limits import Limits
from impl.consensus.node.requests.round_trips import RoundTrips

MIN_WAIT_S = 0.001
"""The resolution of the event loop's timers."""
NEAR_S = 0.0015
"""With less time on the network, overlapping rounds are not worth their CPU time."""
NEAR_SHARE = 0.25
"""Nor are they if the network takes less than this share of a round."""
SPACING = 0.8
"""The interval between batches, in service times. Below 1, a delay fades instead of recurring."""
BATCHES_PER_ROUND = 12
"""At most this many batches overlap, which adds a 24th of a round to the mean latency."""


class Pacer:
    """Paces the writes of a node, or its reads."""

    def __init__(
        self, clock: LoopClock, round_trips: RoundTrips, limits: Limits, wake: Callable[[], None]
    ) -> None:
        """``wake`` is called when a wait has timed out."""
        self._clock = clock
        self._round_trips = round_trips
        self._max_wait_s, self._full_batch = limits.batching_s, limits.full_batch
        self._wake = wake
        self.service_s = MIN_WAIT_S
        """The service time of the last batch, within the bounds of a wait."""
        self._round_s = 0.0
        self._round_began_at = 0.0
        self._sent_at: float | None = None
        """When the latest batch was sent, if it is unanswered."""
        self._clients = 0
        """How many clients have joined the next batch."""
        self._expected = 0
        self._expected_until = 0.0
        self._has_waited = False
        """Whether the next batch has waited long enough."""
        self._is_extended = False
        """Whether its wait was extended for returning clients, which happens only once."""
        self._timer: TimerHandle | None = None

    @property
    def is_near(self) -> bool:
        """Whether the network is a small part of a round."""
        network_s = self._round_trips.network_s
        return network_s < NEAR_S or network_s < NEAR_SHARE * self._round_s

    @property
    def is_collecting(self) -> bool:
        """Whether a batch has begun, and is waiting for its time."""
        return self._timer is not None and not self._has_waited

    @property
    def expecting_s(self) -> float:
        """How much longer clients that were answered are expected to send again."""
        return max(0.0, self._expected_until - self._clock.now())

    def may_send(self) -> bool:
        """Return whether the next batch is due; if not, make sure that its wait will end."""
        is_complete = self._clients >= self._expected
        if self._has_waited or (is_complete and self._sent_at is None):
            return True
        now = self._clock.now()
        wait_s = 0.0 if is_complete else self._expected_until - now
        if self._sent_at is not None:
            wait_s = max(wait_s, self._wait_behind_s(now - self._sent_at))
        if wait_s <= 0:
            self._has_waited = True
            return True
        if self._timer is None:
            self._timer = self._clock.call_later(wait_s, self.end_wait)
        return False

    def _wait_behind_s(self, age_s: float) -> float:
        """Return how long to wait behind an unanswered batch of this age."""
        if self.is_near:
            return self._max_wait_s
        shortest_s = max(MIN_WAIT_S, self._round_trips.network_s / BATCHES_PER_ROUND)
        return max(shortest_s, SPACING * self.service_s) - age_s

    def end_wait(self) -> None:
        """Make the next batch due."""
        self._has_waited = True
        self._wake()

    def on_sent(self) -> float:
        """Record that a batch has left; return the time, which ``on_answered`` needs."""
        self._cancel_timer()
        self._clients = self._expected = 0
        self._has_waited = self._is_extended = False
        self._sent_at = self._clock.now()
        return self._sent_at

    def on_answered(self, sent_at: float) -> None:
        """Measure the round of a batch whose clients are about to be answered."""
        self._round_began_at = sent_at
        self._measure_round(self._clock.now())
        if sent_at == self._sent_at:
            self._sent_at = None
            if self._timer is not None:
                self._wake()

    def _measure_round(self, now: float) -> None:
        self._round_s = now - self._round_began_at
        service_s = self._round_s - self._round_trips.network_s
        self.service_s = min(max(MIN_WAIT_S, service_s), self._max_wait_s)

    def expect(self, clients: int) -> None:
        """Let the next batch wait for clients that were just answered."""
        now = self._clock.now()
        self._measure_round(now)  # with many clients, writing the replies is most of it
        self._expected = min(max(self._expected, self._clients) + clients, self._full_batch)
        self._expected_until = now + self.service_s
        if self._timer is not None and not self._is_extended:
            self._is_extended = True
            self._cancel_timer()
            self._wake()

    def on_joined(self, clients: int) -> None:
        """Count clients whose requests are about to be queued."""
        self._clients += clients

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
