"""The cluster clock: the time that a leader stamps on each log entry, and by which keys expire.

**It runs by elapsed time.** Each node advances it by its monotonic clock, so no wall clock that
jumps or is wrong changes how long a key lives. It approaches the median of the members' wall clocks
by at most half a millisecond a second, as ``adjtime`` does.

**It is the median of the members' clocks.** A monotonic clock can run fast, or stand still while a
virtual machine is suspended. So each node compares its time with the others' twice a second. It
stamps no entry and expires no key until it has done so after an election, or after its wall clock
stepped, which is the only sign of a suspension.

**It restarts when all nodes were down.** If no node knows the time, the new leader takes the median
of the wall clocks: the downtime counts, and one wrong clock of three decides nothing.

**With a skew, it never jumps under a leader.** A state machine may record by how much the log's
time is ahead of a quorum's wall clocks, or behind them. Times that clients give or read as Unix
times then refer to the cluster clock minus this skew. A jump would end locks early, so the
followers go back to a leader that has stood still, and a restart of all nodes adds only the
downtime.

**Without a skew, a single member follows its wall clock forward**: it has no second opinion.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from impl.consensus.clock.local import LoopClock
from impl.consensus.health_conditions import Problem
from impl.consensus.transport.wire import NodeMessage, TimeRequest, TimeResponse
from spec.quorum import is_quorum, members
from spec.state import Configuration, ServerId

MAX_SLEW = 0.0005
"""The rate at which the cluster clock approaches the wall clocks."""
MAX_DRIFT = 0.01
"""A monotonic clock whose rate differs by more is reported."""
TOLERATED_MS = 1000
"""A clock that differs by more is wrong, and has not merely drifted."""
AGREED_MS = 25
"""Clocks that differ by less agree."""
JUMP_MS = 100
"""A longer step forward would end locks noticeably early."""
LONGEST_SLEEP_MS = 31 * 86_400_000
"""A single member does not follow a longer step of its wall clock."""
RETRY_S = 0.1
"""An unanswered time request is repeated after this time."""
ROUND_S = 0.5
"""The interval between comparisons. Slow members are awaited for half of it."""
VALID_S = 2.0
"""How long the result of a comparison is trusted."""
WAIT_FOR_ALL_S = 1.0
"""How long a leader waits for all wall clocks before those of a quorum are enough."""


class ClusterClock:
    """The cluster clock as one node knows it.

    A clock is stored as its *offset*: its reading in milliseconds when this node's monotonic clock
    was 0.
    """

    def __init__(
        self, clock: LoopClock, me: ServerId, send: Callable[[ServerId, NodeMessage], bool]
    ) -> None:
        self._clock = clock
        self.me = me
        self._send = send
        self._configuration = Configuration(old=frozenset())
        self._leader: ServerId | None = None
        self._offset = -1000 * clock.now()
        self.is_known = False
        """Whether the time was learned from another node, or restarted from the wall clocks."""
        self.has_skew = False
        """Whether the state machine records a skew."""
        self.skew_ms: Callable[[], int] = lambda: 0
        """Returns how far the state machine expects this clock to be ahead of the wall clocks."""
        self.is_skew_current: Callable[[], bool] = lambda: True
        """Returns whether the state machine has applied all entries that may change the skew."""
        self.is_ahead = False
        """Whether the skew was too small at the last tick."""
        self._log_ms = 0
        self._drift_ms = 0.0
        """A moving average of how far each comparison sets the clock back."""
        self._slewed_at = clock.now()
        self._last_wall_offset = self._wall_offset()
        self._give_up_at: float | None = None
        self._walls: dict[ServerId, float] = {}
        """The wall clock of each peer that has responded."""
        self._checked_at = self._began_at = self._retry_at = -inf
        self._samples: dict[ServerId, tuple[float, float] | None] | None = None
        """During a comparison: the bounds on each responder's offset, if it knows the time."""
        self._unreachable: set[ServerId] = set()

    def now_ms(self) -> int:
        """Return the cluster time, in milliseconds since 1970."""
        return int(self.exact_ms())

    def exact_ms(self) -> float:
        """Return the cluster time with its fraction."""
        return 1000 * self._clock.now() + self._offset

    def not_before(self, time_ms: int) -> None:
        """Advance the clock to the timestamp of an applied entry, if that is far ahead.

        Keys would stop expiring while the clock is behind the log. A small difference is ignored,
        or a leader whose clock runs fast would drag all others along.
        """
        self._log_ms = max(self._log_ms, time_ms)
        lead_ms = self._log_ms - self.exact_ms()
        if lead_ms > (TOLERATED_MS if self.is_known else 0):
            self._offset += lead_ms

    # --- Wall clocks --------------------------------------------------------------------------

    def _wall_offset(self) -> float:
        return self._clock.wall_ms() - 1000 * self._clock.now()

    def _median_wall_offset(self) -> float:
        """Return the lower median of the members' wall clocks, as an offset from monotonic time.

        It is the lower one because a key that lives too long is the smaller harm.
        """
        walls = sorted([self._wall_offset(), *self._walls.values()])
        return walls[(len(walls) - 1) // 2]

    def median_wall_ms(self, configuration: Configuration) -> int:
        """Return the median of the members' wall clocks, in milliseconds.

        If no quorum has reported its clock, the result is at least the cluster time.
        """
        walls_ms = int(1000 * self._clock.now() + self._median_wall_offset())
        knows_most = is_quorum(configuration, {self.me, *self._walls})
        return walls_ms if knows_most else max(walls_ms, self.now_ms() - self.skew_ms())

    @property
    def _unix_offset(self) -> float:
        return self._offset - self.skew_ms()

    def skew_error_ms(self) -> int:
        """Return the least change of the skew that a quorum of wall clocks calls for, or 0."""
        if not self.is_known:
            return 0
        walls, own = {**self._walls, self.me: self._wall_offset()}, self._unix_offset
        errors = {i: round(own - wall) for i, wall in walls.items()}
        for sign in (1, -1):
            voters = {i for i, error in errors.items() if sign * error > TOLERATED_MS}
            if voters and is_quorum(self._configuration, voters):
                return min((errors[i] for i in voters), key=abs)
        return 0

    def can_stamp(self, configuration: Configuration) -> bool:
        """Return whether the cluster time is reliable enough for a leader to timestamp entries.

        If no member knows it, as after a restart of all, start it from the median wall clock.
        """
        self._configuration = configuration
        if (is_checked := self.is_checked()) or self.is_known:
            return is_checked
        now = self._clock.now()
        if self._give_up_at is None:
            self._give_up_at = now + WAIT_FOR_ALL_S
        if not self.is_skew_current():
            return False
        responded = {self.me, *self._walls}
        has_waited = now >= self._give_up_at or responded.issuperset(members(configuration))
        nobody_knows = not any((self._samples or {}).values())
        if has_waited and nobody_knows and is_quorum(configuration, responded):
            self._offset = max(self._offset, self._median_wall_offset() + self.skew_ms())
            self.is_known, self._checked_at = True, now
        return self.is_known

    # --- Comparing with the other members -----------------------------------------------------

    def is_checked(self) -> bool:
        """Return whether a quorum recently confirmed this node's cluster time; if not, ask it."""
        wall = self._wall_offset()
        step_ms, self._last_wall_offset = wall - self._last_wall_offset, wall
        if abs(step_ms) > AGREED_MS:
            slept_ms = min(step_ms, wall - self._offset)
            is_alone = self.is_known and members(self._configuration) == (self.me,)
            if is_alone and not self.has_skew and TOLERATED_MS < slept_ms < LONGEST_SLEEP_MS:
                self._offset += slept_ms
            self.discard_comparisons()
        oldest = self._clock.now() - VALID_S
        if self._checked_at < oldest:
            self._compare(RETRY_S)
        return self._checked_at >= oldest

    def discard_comparisons(self) -> None:
        """Forget all clock comparisons with peers: this host may have been suspended since."""
        self._checked_at = self._began_at = -inf
        self._samples = None

    def tick(self, configuration: Configuration, leader: ServerId | None = None) -> None:
        """Compare clocks with peers if due, and slew the cluster time towards wall time.

        Call it often.
        """
        self._configuration, self._leader = configuration, leader
        self._walls = {i: self._walls[i] for i in members(configuration) if i in self._walls}
        now = self._clock.now()
        if self.is_known:
            max_step_ms = 1000 * MAX_SLEW * (now - self._slewed_at)
            self._offset += max(
                -max_step_ms, min(max_step_ms, self._median_wall_offset() - self._unix_offset)
            )
        self._slewed_at = now
        if self.is_checked():
            self._compare(ROUND_S)
        self.is_ahead = self.skew_error_ms() > 0

    def _compare(self, interval_s: float) -> None:
        """Ask the members for their time: in a new round if one is due, or in the current one."""
        now = self._clock.now()
        if self._samples is None:
            if now < self._began_at + interval_s:
                return
            self._samples, self._began_at, self._retry_at = {}, now, now
        if now >= self._retry_at:
            self._retry_at, self._unreachable = now + RETRY_S, set()
            responded = {self.me, *self._samples}
            missing = [i for i in members(self._configuration) if i not in responded]
            self._unreachable = {i for i in missing if not self.ask(i)}
        self._conclude()

    def _conclude(self) -> None:
        """Move this node's cluster time to the members' median, once enough have responded."""
        if self._samples is None:
            return
        now, own, configuration = self._clock.now(), self._offset, self._configuration
        bounds = {i: sample for i, sample in self._samples.items() if sample is not None}
        if self.is_known:
            bounds[self.me] = own, own
            agreeing = {i for i, (a, b) in bounds.items() if a - AGREED_MS <= own <= b + AGREED_MS}
            if is_quorum(configuration, agreeing):  # the missing ones cannot move the median
                self._checked_at = now
        responded = {self.me, *self._samples}
        is_complete = (responded | self._unreachable).issuperset(members(configuration))
        is_enough = is_quorum(configuration, responded) or self._leader in self._samples
        if is_enough and (is_complete or now >= self._began_at + ROUND_S / 2):
            self._samples = None
            if bounds:
                low, high = self._agreed(bounds)
                self._offset = max(low, min(own, high)) if self.is_known else low
                step_ms = max(-AGREED_MS, min(AGREED_MS, own - self._offset)) * self.is_known
                self._drift_ms += (step_ms - self._drift_ms) / 10
                self.is_known, self._checked_at = True, now
                self.not_before(self._log_ms)

    def _agreed(self, bounds: dict[ServerId, tuple[float, float]]) -> tuple[float, float]:
        """Return bounds on the offset that all members take, given the bounds on each one's."""
        low, high = _median([*bounds.values()])
        is_new_leader = self._leader == self.me and self._checked_at == -inf
        if not self.has_skew or is_new_leader or self._leader not in bounds:
            return low, high
        # A leader that has stood still may have granted locks since, which a jump would end.
        leading = bounds[self._leader]
        return leading if low - leading[1] > JUMP_MS else (low, high)

    def ask(self, peer: ServerId) -> bool:
        """Send a time request; return ``False`` if the peer is certainly unreachable."""
        return self._send(peer, TimeRequest(sent_us=int(1e6 * self._clock.now())))

    def connected(self, peer: ServerId) -> None:
        """Forget a peer that has reconnected: it may have another clock."""
        self._walls.pop(peer, None)

    def answer(self, to: ServerId, request: TimeRequest) -> None:
        """Respond to a time request."""
        response = TimeResponse(
            sent_us=request.sent_us,
            cluster_ms=max(0, self.now_ms()),
            is_known=self.is_known,
            wall_ms=max(0, self._clock.wall_ms()),
        )
        self._send(to, response)

    def on_answer(self, source: ServerId, answer: TimeResponse) -> None:
        """Handle the response to a time request."""
        asked_ms, now_ms = answer.sent_us / 1000, 1000 * self._clock.now()
        if self._samples is None or not 1000 * self._began_at - 0.01 <= asked_ms <= now_ms + 0.01:
            return  # it belongs to an earlier comparison or process
        self._samples[source] = None
        self._walls[source] = answer.wall_ms - (asked_ms + now_ms) / 2
        if answer.is_known:  # it read its clock between the request and now, to a millisecond
            self._samples[source] = answer.cluster_ms - 1 - now_ms, answer.cluster_ms + 1 - asked_ms
        self._conclude()

    # --- Reporting ----------------------------------------------------------------------------

    @property
    def ahead_ms(self) -> int | None:
        """How far this node's wall clock is ahead; ``None`` while the cluster time is unknown."""
        return round(self._wall_offset() - self._unix_offset) if self.is_known else None

    @property
    def problem(self) -> Problem | None:
        """A warning if the cluster time is far from this node's wall clock, or most nodes'."""
        own = self.ahead_ms
        if own is None:
            return None
        majority = self._median_wall_offset() - self._unix_offset
        if abs(majority) > TOLERATED_MS:
            if self.has_skew:
                remedy = "the leader corrects that within seconds"
            elif majority > 0:
                remedy = "to correct it, stop all nodes and start them again"
            else:
                remedy = "to correct it, save a backup and restore it"
            text = (
                f"the cluster's clock is {_describe_offset(-majority)} most nodes' clocks: the "
                f"Unix times that clients give and read differ by that; {remedy}"
            )
        elif abs(own) > TOLERATED_MS:
            text = (
                f"this node's clock is {_describe_offset(own)} the cluster's: check its time "
                "service (NTP)"
            )
        elif abs(self._drift_ms) > MAX_DRIFT * 1000 * ROUND_S:
            rate = "fast" if self._drift_ms > 0 else "slow"
            text = f"this node's monotonic clock runs {rate}: check its time service (NTP)"
        else:
            return None
        return Problem(kind="clock", text=text)


def _median(bounds: list[tuple[float, float]]) -> tuple[float, float]:
    """Return a lower and an upper bound on the median of clocks, given such bounds on each.

    An even number of clocks has two middle ones. A small gap between them is drift, and the earlier
    is chosen, so that no lock expires early. A large gap means that the earlier one has stood
    still, so the later is chosen.
    """
    lows, highs = (sorted(each) for each in zip(*bounds, strict=True))
    earlier, later = (len(bounds) - 1) // 2, len(bounds) // 2
    middle = later if lows[later] - highs[earlier] > TOLERATED_MS else earlier
    return lows[middle], highs[middle]


def _describe_offset(ms: float) -> str:
    """Describe a difference between clocks."""
    return f"{abs(ms) / 1000:.0f} s {'ahead of' if ms > 0 else 'behind'}"
