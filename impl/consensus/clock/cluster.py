"""The cluster clock: the time that a leader stamps on each log entry, and by which keys expire.

``spec.driver.clock`` has the rules by which the log's time never gains on real time. This module
asks the peers, so that little time is lost either:

* A new leader stamps nothing until it has the latest estimate of a quorum. It asks again if its
  wall clock steps, which is the only sign that its machine was suspended.
* A follower takes its leader's time twice a second, and answers reads only while that is recent.
* If nobody knows the time, the leader takes the median of the wall clocks: the downtime counts.
* A clock that runs faster than that median is set back. One that is behind catches up by half a
  millisecond a second, as with ``adjtime``.

A state machine may record a *skew*: how far the log's time is ahead of the wall clocks. Unix times
then stay right although the clock never jumps. Without a skew, a single member follows its wall
clock forward.
"""

from collections.abc import Callable, Iterable
from math import ceil, exp, inf
from statistics import median_low
from typing import Protocol

from impl.consensus.clock.local import LoopClock
from impl.consensus.health_conditions import Problem
from impl.consensus.transport.wire import NodeMessage, TimeRequest, TimeResponse
from spec.driver import clock as rules
from spec.driver.clock import Bounds, LastEntry
from spec.log import last_index, last_term
from spec.quorum import is_quorum, members
from spec.state import Server, ServerId

MAX_SLEW = 0.0005
"""The rate at which the cluster clock approaches the wall clocks."""
MAX_DRIFT, DRIFT_MS = 0.01, 5000
"""A monotonic clock is reported if its rate differs by more, for about this time."""
TOLERATED_MS = 1000
"""A clock that differs by more is wrong, and has not merely drifted."""
JUMP_MS = 100
"""After a longer step of a clock, the node asks for the time again."""
LONGEST_STEP_MS = 31 * 86_400_000
"""A time that cannot go back follows no longer step of the wall clocks, which may be a mistake."""
ROUND_MS, RETRY_MS = 500, 100
"""The interval between time requests, and that while the time is in doubt."""
VALID_MS = 2000
"""How long a response is trusted."""
WAIT_FOR_ALL_MS = 1000
"""How long a leader waits for a member that knows the time, or for all wall clocks."""


class Raft(Protocol):
    """What the clock reads of Raft's state."""

    server: Server
    leader_id: ServerId | None
    leads: bool


class ClusterClock:
    """The cluster clock as one node knows it."""

    def __init__(
        self, clock: LoopClock, raft: Raft, send: Callable[[ServerId, NodeMessage], bool]
    ) -> None:
        self._clock, self._raft, self._send = clock, raft, send
        self._estimate = rules.unknown(now := self._now())
        self.has_skew = False
        """Whether the state machine records a skew."""
        self.skew_ms: Callable[[], int] = lambda: 0
        """Returns how far the state machine expects this clock to be ahead of the wall clocks."""
        self.can_correct: Callable[[int], bool] = lambda error_ms: False
        """Returns whether the state machine can change its skew by so much."""
        self.is_skew_current: Callable[[], bool] = lambda: True
        """Returns whether the state machine has applied all entries that may change the skew."""
        self.is_ahead = False
        """Whether the skew was too small at the last tick."""
        self._doubted_at = self._adjusted_at = now
        self._checked_at = self._asked_at = -inf
        self._responders: set[ServerId] = set()
        """The peers that have responded since the last doubt, other than with an outdated time."""
        self._own_wall = self._read_wall()
        self._walls: dict[ServerId, tuple[float, Bounds]] = {}
        """When each peer last reported its wall clock, and the offset of that."""
        self._reference = self._own_wall[0]
        """The offset of most wall clocks. It falls if the monotonic clock runs fast."""
        self._gained_ms = 0.0
        """How much the monotonic clock has lately gained on the wall clocks."""

    def _now(self) -> float:
        return 1000 * self._clock.now()

    def now_ms(self) -> int:
        """Return the cluster time, in milliseconds since 1970."""
        return int(self.exact_ms())

    def exact_ms(self) -> float:
        """Return the cluster time with its fraction."""
        return 1000 * self._clock.now() + self._estimate.offset

    @property
    def is_known(self) -> bool:
        """Whether the time was learned from another node, or restarted from the wall clocks."""
        return self._estimate.is_known

    # --- The log ------------------------------------------------------------------------------

    def on_entry(self, stamp_ms: int) -> None:
        """Take note of the last stamp among the entries that were just added to the log."""
        rule = rules.on_own_entry if self._raft.leads else rules.on_entry
        before, self._estimate = self._estimate, rule(self._estimate, stamp_ms, self._now())
        if before.offset - self._estimate.offset > JUMP_MS:  # a read might show an expired key
            self.doubt()

    def on_snapshot(self) -> None:
        """Forget the time, since the log has entries whose stamps this node has never seen."""
        self._estimate = rules.unknown(self._now())
        self.doubt()

    def not_before(self, log_ms: int) -> None:
        """Advance the clock to a time that the log has reached."""
        self._estimate = rules.not_before(self._estimate, log_ms, self._now())

    @property
    def _last_entry(self) -> LastEntry:
        return last_term(self._raft.server.log), last_index(self._raft.server.log)

    # --- Asking the other members -------------------------------------------------------------

    def doubt(self) -> None:
        """Stamp no entry and expire no key until the peers were asked again."""
        self._doubted_at, self._checked_at, self._asked_at = self._now(), -inf, -inf
        self._responders.clear()

    def is_checked(self) -> bool:
        """Return whether this node may stamp entries and expire keys; if not, ask the peers."""
        before, self._own_wall = self._own_wall, self._read_wall()
        if abs(step_ms := self._own_wall[0] - before[0]) > JUMP_MS:
            self._on_wall_step(step_ms)
        if self._raft.leads and self._checked_at == -inf:
            self._settle()
        valid_ms = inf if self._raft.leads else VALID_MS
        if self._now() - self._checked_at < valid_ms:
            return True
        self._ask_all(RETRY_MS)
        return False

    def _on_wall_step(self, step_ms: float) -> None:
        slept_ms = min(step_ms, self._own_wall[0] - self._estimate.offset)
        server = self._raft.server
        is_alone = self.is_known and members(server.configuration) == (server.server_id,)
        if is_alone and not self.has_skew and TOLERATED_MS < slept_ms < LONGEST_STEP_MS:
            offset = self._estimate.offset + slept_ms
            self._estimate = rules.from_wall_clocks(self._estimate, offset)
        self.doubt()

    def _settle(self) -> None:
        """End a leader's doubt once a quorum has responded."""
        if not self._is_quorum(self._responders):
            return
        has_waited = self._now() >= self._doubted_at + WAIT_FOR_ALL_MS
        has_walls = (has_waited or self._is_all(self._responders)) and self._knows_most_walls
        if not self.is_known and has_walls and self.is_skew_current():
            offset = self._median_wall + self.skew_ms()
            self._estimate = rules.from_wall_clocks(self._estimate, offset)
        if self.is_known:
            self._checked_at = self._now()

    def _is_quorum(self, peers: set[ServerId]) -> bool:
        server = self._raft.server
        return is_quorum(server.configuration, {server.server_id, *peers})

    def _is_all(self, peers: set[ServerId]) -> bool:
        server = self._raft.server
        return {server.server_id, *peers}.issuperset(members(server.configuration))

    def tick(self) -> None:
        """Ask the peers if that is due, and follow the wall clocks. Call it often."""
        if self.is_checked():
            self._ask_all(ROUND_MS)
        self._follow_walls()
        self.is_ahead = self.skew_error_ms() > 0

    def _ask_all(self, interval_ms: float) -> None:
        if (now := self._now()) >= self._asked_at + interval_ms:
            self._asked_at, server = now, self._raft.server
            # A learner may know no other member than its leader.
            for peer in members(server.configuration) or [self._raft.leader_id]:
                if peer is not None and peer != server.server_id:
                    self.ask(peer)

    def ask(self, peer: ServerId) -> None:
        """Send a time request."""
        self._send(peer, TimeRequest(sent_us=ceil(1000 * self._now())))

    def on_entries_sent(self, peer: ServerId) -> None:
        """Ask again if in doubt: a peer's time counts only once it has the leader's whole log."""
        if self._checked_at == -inf:
            self.ask(peer)

    def answer(self, to: ServerId, request: TimeRequest) -> None:
        """Respond to a time request."""
        if self._raft.leads and not self.is_checked():
            return  # it might set back the followers from which it is about to learn the time
        response = TimeResponse(
            sent_us=request.sent_us,
            cluster_ms=max(0, self.now_ms()),
            is_known=self.is_known,
            wall_ms=max(0, self._clock.wall_ms()),
            last_entry=self._last_entry,
        )
        self._send(to, response)

    def on_answer(self, source: ServerId, answer: TimeResponse) -> None:
        """Handle the response to a time request."""
        asked, now = answer.sent_us / 1000, self._now()
        if not self._doubted_at <= asked <= now + 0.01:
            return  # it may be from before a suspension, or for an earlier process
        self._walls[source] = now, _bounds(answer.wall_ms, asked, now)
        is_leader = source == self._raft.leader_id
        last = answer.last_entry
        if answer.is_known and last and not rules.covers(last, self._last_entry):
            return  # one of the two has to catch up first
        self._responders.add(source)
        # Release 0.12 names no entry, so it is trusted only where there is no choice.
        is_trusted = last is not None or is_leader or not self.is_known
        if not (answer.is_known and is_trusted):
            return
        theirs = _bounds(answer.cluster_ms, asked, now)
        if is_leader:
            self._estimate, self._checked_at = rules.on_leader(self._estimate, theirs, now), now
        elif self._raft.leads and self._checked_at == -inf:
            # This would be safe at any time, but the cluster would follow its fastest clock.
            self._estimate = rules.on_peer(self._estimate, theirs, now)

    # --- Wall clocks --------------------------------------------------------------------------

    def _read_wall(self) -> Bounds:
        before = self._now()
        return _bounds(self._clock.wall_ms(), before, self._now())

    def _recent_walls(self) -> dict[ServerId, Bounds]:
        server, oldest = self._raft.server, self._now() - VALID_MS
        voters = members(server.configuration)
        walls = {i: wall for i, (at, wall) in self._walls.items() if at > oldest and i in voters}
        return walls | {server.server_id: self._read_wall()}

    @property
    def _knows_most_walls(self) -> bool:
        return self._is_quorum({*self._recent_walls()})

    @property
    def _median_wall(self) -> float:
        return _median(self._recent_walls().values())[0]

    def _follow_walls(self) -> None:
        """Give back what the monotonic clock has gained on the wall clocks, and approach them."""
        now, walls = self._now(), self._recent_walls()
        elapsed_ms, self._adjusted_at = now - self._adjusted_at, now
        error_ms = _nearest(self._unix_offset, _median(walls.values())) - self._unix_offset
        if len(walls) == 2:  # its own wall clock runs as fast, and would win the tie
            del walls[self._raft.server.server_id]
        # The reference moves only as far as it must, so a delayed response corrects nothing.
        gain_ms = self._reference - _nearest(self._reference, _median(walls.values()))
        self._reference -= gain_ms
        self._gained_ms *= exp(-elapsed_ms / DRIFT_MS)
        self._gained_ms += _limited(gain_ms, MAX_DRIFT * DRIFT_MS / 2)  # one step is no drift
        if self.is_known:
            back_ms = gain_ms if 0 < gain_ms <= TOLERATED_MS else 0
            slew_ms = _limited(error_ms, MAX_SLEW * elapsed_ms)
            self._estimate = rules.adjusted(self._estimate, slew_ms - back_ms)

    def median_wall_ms(self) -> int:
        """Return the median of the members' wall clocks, in milliseconds.

        If no quorum has reported its clock, the result is at least the cluster time.
        """
        walls_ms = int(self._now() + self._median_wall)
        return walls_ms if self._knows_most_walls else max(walls_ms, self.now_ms() - self.skew_ms())

    @property
    def _unix_offset(self) -> float:
        return self._estimate.offset - self.skew_ms()

    def skew_error_ms(self) -> int:
        """Return the least change of the skew that a quorum of wall clocks calls for, or 0."""
        if not self.is_known:
            return 0
        own = self._unix_offset
        errors = {i: round(own - sum(wall) / 2) for i, wall in self._recent_walls().items()}
        for sign in (1, -1):
            voters = {i for i, error in errors.items() if sign * error > TOLERATED_MS}
            if voters and is_quorum(self._raft.server.configuration, voters):
                return min((errors[i] for i in voters), key=abs)
        return 0

    # --- Reporting ----------------------------------------------------------------------------

    @property
    def runs_slow(self) -> bool:
        """Whether the monotonic clock is slower than most wall clocks."""
        return self._gained_ms < -MAX_DRIFT * DRIFT_MS

    @property
    def ahead_ms(self) -> int | None:
        """How far this node's wall clock is ahead; ``None`` while the time is in doubt."""
        return round(self._own_wall[0] - self._unix_offset) if self._checked_at > -inf else None

    @property
    def problem(self) -> Problem | None:
        """A warning if the cluster time is far from this node's wall clock, or most nodes'."""
        own = self.ahead_ms
        if own is None:
            return None
        majority = self._median_wall - self._unix_offset
        if abs(majority) > TOLERATED_MS:
            if self.can_correct(round(-majority)):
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
        elif abs(self._gained_ms) > MAX_DRIFT * DRIFT_MS:
            rate = "slow" if self.runs_slow else "fast"
            text = f"this node's monotonic clock runs {rate}: check its time service (NTP)"
        else:
            return None
        return Problem(kind="clock", text=text)


def _bounds(reading_ms: int, asked: float, answered: float) -> Bounds:
    """Return the offset of a clock that was read between two moments, and rounded down."""
    return reading_ms - answered, reading_ms + 1 - asked


def _median(clocks: Iterable[Bounds]) -> Bounds:
    """Return the lower median, since a late expiry is the smaller harm."""
    lows, highs = zip(*clocks, strict=True)
    return median_low(lows), median_low(highs)


def _nearest(value: float, bounds: Bounds) -> float:
    return max(bounds[0], min(value, bounds[1]))


def _limited(value: float, limit: float) -> float:
    return _nearest(value, (-limit, limit))


def _describe_offset(ms: float) -> str:
    """Describe a difference between clocks."""
    return f"{abs(ms) / 1000:.0f} s {'ahead of' if ms > 0 else 'behind'}"
