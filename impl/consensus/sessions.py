"""Client sessions, which make retried commands execute exactly once (§8, D6.3).

The table is replicated state: only committed commands change it, every snapshot has it, and
eviction depends only on the commands and their timestamps. A client numbers its requests, may have
several in flight, and names with each the oldest that it still awaits; older results are dropped.
``spec/driver/sessions.py`` decides whether a request is executed or answered from the table.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import assert_never

import msgspec

from impl.machine import Failure, Result, revived
from spec.driver.sessions import Fresh, Outdated, Repeated, recognise

MAX_SESSIONS = 10_000
"""When there are more, the least recently used one ends."""
MAX_OUTSTANDING = 1024
"""The most results that a session keeps, and so the most requests in flight."""
MAX_RESULT_BYTES = 16 << 20
"""The approximate limit on all results; beyond it, the least recently used sessions end."""
IDLE_MS = 3_600_000
"""A session that was not used for this long may end when another one begins."""

EXPIRED = Failure(
    "SESSIONEXPIRED", "the session has ended: whether its last requests were done is not known"
)
ACKNOWLEDGED = Failure("ERR", "the session no longer waits for this request")
TOO_MANY = Failure("ERR", f"the session waits for {MAX_OUTSTANDING} results already")

Packed = tuple[int, int, int, dict[int, object]]


class _Session(msgspec.Struct):
    used_ms: int
    oldest: int = 0
    results: dict[int, Result] = {}


def _size(result: Result) -> int:
    """Estimate the memory of a result."""
    match result:
        case bytes():
            return 64 + len(result)
        case list():
            return 64 + sum(map(_size, result))
        case _:
            return 64


class Sessions:
    """All sessions, least recently used first."""

    def __init__(
        self,
        max_sessions: int = MAX_SESSIONS,
        max_bytes: int = MAX_RESULT_BYTES,
        idle_ms: int = IDLE_MS,
    ) -> None:
        self._max_sessions = max_sessions
        self._max_bytes = max_bytes
        self._idle_ms = idle_ms
        self._sessions: OrderedDict[int, _Session] = OrderedDict()
        self._opened = 0
        self._bytes = 0

    def is_open(self, client_id: int) -> bool:
        """Return whether a session is open."""
        return self._sessions.get(client_id) is not None

    def open(self, time_ms: int) -> int:
        """Open a session, and return its unique number."""
        while self._sessions:
            oldest = next(iter(self._sessions.values()))
            if (
                len(self._sessions) < self._max_sessions
                and oldest.used_ms + self._idle_ms > time_ms
            ):
                break
            self._end_oldest()
        self._opened += 1
        self._sessions[self._opened] = _Session(time_ms)
        return self._opened

    def call(
        self, time_ms: int, client_id: int, serial: int, oldest: int, run: Callable[[], Result]
    ) -> Result:
        """Return the result of request ``serial``; call ``run`` only if the request is new."""
        session = self._sessions.get(client_id)
        if session is None:
            return EXPIRED
        session.used_ms = time_ms
        self._sessions.move_to_end(client_id)
        if oldest > session.oldest:
            session.oldest = oldest
            for number in [n for n in session.results if n < oldest]:
                self._bytes -= _size(session.results.pop(number))
        match known := recognise(session.oldest, session.results, serial):
            case Outdated():
                return ACKNOWLEDGED
            case Repeated():
                return session.results[serial]
            case Fresh():
                return self._execute(session, serial, run)
            case _:
                assert_never(known)

    def _execute(self, session: _Session, serial: int, run: Callable[[], Result]) -> Result:
        if len(session.results) >= MAX_OUTSTANDING:
            return TOO_MANY
        result = session.results[serial] = run()
        self._bytes += _size(result)
        while self._bytes > self._max_bytes and len(self._sessions) > 1:
            self._end_oldest()
        return result

    def _end_oldest(self) -> None:
        _, session = self._sessions.popitem(last=False)
        self._bytes -= sum(map(_size, session.results.values()))

    def skip(self, count: int) -> None:
        """Never give out the next ``count`` session numbers."""
        self._opened += count

    def set_back(self, ms: int) -> None:
        """Move each session's time of last use back by ``ms``, because the time was set back."""
        for session in self._sessions.values():
            session.used_ms -= ms

    def pack(self) -> tuple[int, list[Packed]]:
        """Return a copy of the table as plain values."""
        return self._opened, [
            (client_id, s.used_ms, s.oldest, dict(s.results))
            for client_id, s in self._sessions.items()
        ]

    def unpack(self, opened: int, sessions: list[Packed]) -> None:
        """Load what ``pack`` returned."""
        self._opened = opened
        self._sessions = OrderedDict(
            (client_id, _Session(used_ms, oldest, {n: revived(r) for n, r in results.items()}))
            for client_id, used_ms, oldest, results in sessions
        )
        results = (r for s in self._sessions.values() for r in s.results.values())
        self._bytes = sum(map(_size, results))
