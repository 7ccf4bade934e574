"""Durable writes, and the messages that wait for them: the durability contract of ``spec.events``.

Each ``Persist...`` effect has a number. A message that must not leave before a write is durable
waits together with the number of that write.
"""

from collections import deque
from collections.abc import Callable

from impl.consensus.clock.local import LoopClock
from impl.consensus.node.core import RaftCore
from impl.consensus.node.io_interfaces import Disk
from spec.driver.disk import durable_up_to, relies_on, writes_to_log
from spec.events import DurableUpTo, Persist, PersistSnapshot, PersistTermAndVote, Send
from spec.extensions.transfer import successors
from spec.log import last_index
from spec.messages import Message
from spec.quorum import is_quorum
from spec.state import Index, Leader, Log, Server, ServerId

QUICK_S = 0.001
"""A follower applies entries after its write only if the disk is usually quicker than this."""
SLOW_S = 0.02
"""After this time, applying no longer waits for a write."""
STUCK_S = 1.0
"""After this time, a leader may transfer leadership."""
HANGS_S = 2.0
"""A disk that is usually fast counts as hung when a write takes this long."""
MAX_WAITING = 10_000
"""The most messages that wait for writes; the oldest are dropped, as a network might."""


class Persistence:
    """Group commit: writes one batch at a time, and collects the next batch meanwhile."""

    def __init__(
        self,
        disk: Disk,
        clock: LoopClock,
        send: Callable[[ServerId, Message], object],
        on_durable: Callable[[], None],
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._send = send
        self._on_durable = on_durable
        self.is_writing = False
        self.durable_up_to: DurableUpTo | None = None
        """The pending event that reports how much of the log is durable."""
        self._unwritten: list[Persist] = []
        self._numbered = 0
        """The number of the last requested write."""
        self._pending: deque[tuple[int, Persist]] = deque()
        """The writes that are not yet durable, oldest first."""
        self._durable = 0
        """The number of the last durable write."""
        self._waiting: deque[tuple[int, Send]] = deque(maxlen=MAX_WAITING)
        self._began_at = 0.0
        self._is_quick = True
        self._last = Index(0)
        """The last index of the log when the current write began."""

    @property
    def busy_s(self) -> float:
        """How long the current write has been running; 0 if there is none."""
        return self._clock.now() - self._began_at if self.is_writing else 0.0

    @property
    def ends_soon(self) -> bool:
        """Whether a write is running that is worth waiting for."""
        return self.is_writing and self._is_quick and self.busy_s <= SLOW_S

    def check_speed(self) -> None:
        """Note whether the disk has been quick lately."""
        self._is_quick = self._disk.usual_s < QUICK_S

    @property
    def is_term_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return not any(type(write) is PersistTermAndVote for _, write in self._pending)

    def report_to(self, core: RaftCore) -> None:
        """Report to Raft how much of the log is durable, if that has changed."""
        if (durable := self.durable_up_to) is not None:
            self.durable_up_to = None
            core.handle(durable)

    def drop_messages(self) -> None:
        """Forget the messages that wait for a write."""
        self._waiting.clear()

    def is_slowest(self, server: Server, timeout_s: float) -> bool:
        """Return whether a leader's disk write is late, and the cluster could commit without it.

        That is certain if a quorum has stored all entries, or more than are being written. After
        ``timeout_s`` one follower that has stored them is enough: it may reach members that the
        leader does not. If no follower has, then every quorum includes a disk that is no better.
        """
        if self.busy_s <= STUCK_S or not isinstance(server.role, Leader):
            return False
        if server.commit_index == last_index(server.log) or server.commit_index > self._last:
            return True
        others, stored = successors(server), server.role.match_index
        is_possible = is_quorum(server.configuration, set(others))
        return is_possible and self.busy_s > timeout_s and stored[others[0]] >= self._last

    def persist(self, effect: Persist, applied: Index) -> None:
        """Add a write to the next batch.

        No message waits for a snapshot of locally applied entries, since those are already stored
        or about to be. A follower with a slow disk therefore keeps responding to heartbeats.
        """
        self._unwritten.append(effect)
        self._numbered += 1
        if isinstance(effect, PersistSnapshot) and effect.snapshot.last_included_index <= applied:
            return
        self._pending.append((self._numbered, effect))

    def send(self, effect: Send) -> None:
        """Send a message now, or when the writes that it must wait for are durable."""
        # Writes become durable in order, so it is enough to wait for the last that matters.
        for number, write in reversed(self._pending):
            if relies_on(effect.message, write):
                self._waiting.append((number, effect))
                return
        self._send(effect.to, effect.message)

    def write(self, log: Log) -> None:
        """Start the next batch if the disk is idle. Once it is durable, so is all of ``log``."""
        if self.is_writing or not self._unwritten:
            return
        batch, self._unwritten = self._unwritten, []
        self.is_writing = True
        self._began_at, self._last = self._clock.now(), last_index(log)
        written = durable_up_to(log) if writes_to_log(batch) else None
        self._disk.write(batch, lambda: self._finish(len(batch), written))

    def _finish(self, count: int, written: DurableUpTo | None) -> None:
        self.is_writing = False
        self._durable += count
        while self._pending and self._pending[0][0] <= self._durable:
            self._pending.popleft()
        if written is not None:
            self.durable_up_to = written
        for _ in range(len(self._waiting)):
            number, effect = self._waiting.popleft()
            if number <= self._durable:
                self._send(effect.to, effect.message)
            else:
                self._waiting.append((number, effect))
        self._on_durable()
