"""The cluster's clock: the time that a leader puts into each log entry, so that keys expire by it.

**It runs by elapsed time.** The state machine's time is the latest that an entry has told. A leader
goes on from there by its monotonic clock, and so does the next one. No wall clock that jumps, or is
wrong on one node, changes how long a key lives. The cluster's clock approaches the middle one of
the members' wall clocks by at most half a millisecond a second, as ``adjtime`` does.

**It begins anew when all nodes were down.** A node that starts does not know what time it is in the
cluster, and asks the others. If none of them knows, the new leader waits a moment until all have
told their wall clocks, and takes the middle one: the time that the cluster was down counts, and one
wrong clock of three decides nothing. The clock never goes back behind the log.

**A single member follows its clock forward.** A virtual machine that was suspended shows it only by
a step of its wall clock, and so does one whose clock is set. Several members report such a step,
since to follow a wrong one would end all locks early. One alone has no second opinion, as Redis.

**Times that clients name** are times on the cluster's clock: ``EXAT``, ``PXAT``, ``EXPIREAT`` and
``EXPIRETIME`` agree with ``TIME``, on every node.

A question is a ``Forward`` without commands. A node of a version that does not know it does what a
forward without commands always did: if it leads, it puts its time into the log.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from impl.clock.local import LoopClock
from impl.conditions import Problem
from impl.machine import decode_result, encode_result
from impl.transport.wire import Forward, ForwardDone, ForwardFailed, NodeMessage
from spec.quorum import is_quorum, members
from spec.state import Configuration, Index, ServerId

QUESTION = (1 << 63) - 1
"""The ``request_id`` of a question; those of clients' commands are smaller."""
SLOWEST = 0.0005
"""How much the clock may run fast or slow to approach the wall clocks, as a part of the time."""
TOLERATED_MS = 1000
"""A wall clock that differs by more is reported."""
LONGEST_SLEEP_MS = 31 * 86_400_000
"""A longer step is taken for a mistake."""
RETRY_S = 0.1
"""After this time, a question that was not answered is asked again."""
REPEAT_S = 10.0
"""After this time, a question that was answered is asked again: clocks may be set."""
WAIT_FOR_ALL_S = 1.0
"""How long a leader waits for all wall clocks before those of a majority are enough."""


@dataclass(slots=True)
class _Peer:
    """What is known of another node's clock."""

    asked_at: float
    ask_at: float
    wall_at_0: float | None = None
    """Its wall clock when this node's monotonic clock was 0; ``None`` if it does not tell."""
    has_answered: bool = False


class ClusterClock:
    """The cluster's clock as one node knows it."""

    def __init__(
        self, clock: LoopClock, me: ServerId, send: Callable[[ServerId, NodeMessage], object]
    ) -> None:
        self._clock = clock
        self.me = me
        self._send = send
        self._time_at_0 = -1000 * clock.now()
        """The cluster's time when this node's monotonic clock was 0, in milliseconds."""
        self.is_known = False
        """Has another node told the time, or was it agreed when all had been down?"""
        self._adjusted_at = clock.now()
        self._last_wall_at_0 = self._wall_at_0()
        self._give_up_at: float | None = None
        self._peers: dict[ServerId, _Peer] = {}

    def now_ms(self) -> int:
        """The time in the cluster, in milliseconds since 1970."""
        return int(self.exact_ms())

    def exact_ms(self) -> float:
        """The same with its fraction."""
        return 1000 * self._clock.now() + self._time_at_0

    def _wall_at_0(self) -> float:
        return self._clock.wall_ms() - 1000 * self._clock.now()

    def most_walls_ms(self, configuration: Configuration) -> int:
        """What the middle one of the members' wall clocks shows.

        A node that knows fewer than a majority of them does not believe that the log is ahead.
        """
        walls_ms = int(1000 * self._clock.now() + self._middle_wall_at_0())
        told = {i for i, peer in self._peers.items() if peer.wall_at_0 is not None}
        knows_most = is_quorum(configuration, {self.me, *told})
        return walls_ms if knows_most else max(walls_ms, self.now_ms())

    def not_before(self, time_ms: int) -> None:
        """An entry of the log, or another node, has told this time."""
        self._time_at_0 = max(self._time_at_0, time_ms - 1000 * self._clock.now())

    # --- A leader begins ----------------------------------------------------------------------

    def can_stamp(self, configuration: Configuration) -> bool:
        """Is the time known, so that a leader can put it into an entry?"""
        if self.is_known:
            return True
        now = self._clock.now()
        if self._give_up_at is None:
            self._give_up_at = now + WAIT_FOR_ALL_S
        answered = {self.me, *(i for i, peer in self._peers.items() if peer.has_answered)}
        is_late = now >= self._give_up_at
        if not is_quorum(configuration, answered) or not (
            is_late or answered.issuperset(members(configuration))
        ):
            return False
        self.not_before(int(self._middle_wall_at_0() + 1000 * now))
        self.is_known = True
        return True

    def _middle_wall_at_0(self) -> float:
        """Of an even number the earlier one: a key that lives too long is the smaller harm."""
        told = [p.wall_at_0 for p in self._peers.values() if p.wall_at_0 is not None]
        walls = sorted([self._wall_at_0(), *told])
        return walls[(len(walls) - 1) // 2]

    # --- Nodes ask each other -----------------------------------------------------------------

    def tend(self, configuration: Configuration) -> None:
        """Ask the others, and approach the wall clocks; call it often."""
        now = self._clock.now()
        everyone = members(configuration)
        for peer in [i for i in self._peers if i not in everyone]:
            del self._peers[peer]
        for peer in everyone:
            if peer != self.me:
                self._ask_if_due(peer, now)
        wall_at_0, before = self._wall_at_0(), self._last_wall_at_0
        self._last_wall_at_0 = wall_at_0
        if self.is_known and everyone == (self.me,):
            slept_ms = min(wall_at_0 - before, wall_at_0 - self._time_at_0)
            self._time_at_0 += slept_ms if TOLERATED_MS < slept_ms < LONGEST_SLEEP_MS else 0
        if self.is_known:
            most = 1000 * SLOWEST * (now - self._adjusted_at)
            missing = self._middle_wall_at_0() - self._time_at_0
            self._time_at_0 += max(-most, min(most, missing))
        self._adjusted_at = now

    def _ask_if_due(self, peer: ServerId, now: float) -> None:
        known = self._peers.setdefault(peer, _Peer(now, now))
        if now >= known.ask_at:
            known.asked_at, known.ask_at = now, now + RETRY_S
            self._send(peer, Forward(request_id=QUESTION, commands=()))

    def connected(self, peer: ServerId) -> None:
        """The node at the other end may be another version now, or have another clock."""
        self._peers.pop(peer, None)

    def answer(self, to: ServerId, request_id: int) -> None:
        """Tell another node what is known here."""
        told = encode_result([self.now_ms(), self.is_known, self._clock.wall_ms()])
        self._send(to, ForwardDone(request_id=request_id, index=Index(0), results=(told,)))

    def on_answer(self, source: ServerId, answer: ForwardDone | ForwardFailed) -> None:
        """Another node has answered."""
        peer = self._peers.get(source)
        if peer is None:
            return
        peer.has_answered = True
        match answer:
            case ForwardDone(results=(told,)):
                self._learn(peer, decode_result(told))
            case ForwardDone():  # a former version leads, and has put the time into the log
                self.is_known = True
                peer.ask_at = float("inf")
            case ForwardFailed() if self.is_known:  # a former version; else it may lead later
                peer.ask_at = float("inf")

    def _learn(self, peer: _Peer, told: object) -> None:
        match told:
            case [int(time_ms), bool(is_known), int(wall_ms)]:
                now = self._clock.now()
                peer.wall_at_0 = wall_ms - 500 * (now + peer.asked_at)
                if is_known:
                    self.not_before(time_ms)
                    self.is_known = True
                peer.ask_at = now + (REPEAT_S if self.is_known else RETRY_S)

    # --- Reporting ----------------------------------------------------------------------------

    @property
    def ahead_ms(self) -> int | None:
        """How far this node's wall clock is ahead; ``None`` while the cluster's is not known."""
        return round(self._wall_at_0() - self._time_at_0) if self.is_known else None

    @property
    def problem(self) -> Problem | None:
        """A difference between this node's wall clock, or most wall clocks, and the cluster's."""
        own = self.ahead_ms
        if own is None:
            return None
        most = self._middle_wall_at_0() - self._time_at_0
        if abs(most) > TOLERATED_MS:
            remedy = (
                "if the machines were suspended, keys expire that much later; to set it, stop all "
                "nodes and start them again"
                if most > 0
                else "to set it, save a snapshot and restore it"
            )
            text = (
                f"the cluster's clock is {_apart(-most)} most nodes' clocks: TIME, EXPIREAT and "
                f"EXAT differ by that; {remedy}"
            )
        elif abs(own) > TOLERATED_MS:
            text = f"this node's clock is {_apart(own)} the cluster's: check its time service (NTP)"
        else:
            return None
        return Problem(kind="clock", text=text)


def _apart(ms: float) -> str:
    """A difference in words."""
    return f"{abs(ms) / 1000:.0f} s {'ahead of' if ms > 0 else 'behind'}"
