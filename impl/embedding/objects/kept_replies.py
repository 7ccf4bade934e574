"""The replies to recent batches of calls, for callers that have to send a batch again.

Two versions of a class encode one result in different sizes. So the size of a reply must not decide
which calls run, or which session ends: the session table records only *that* a batch has run. Its
replies are kept here, where members may differ in what they have dropped.
"""

from impl.consensus.sessions import Sessions

MAX_KEPT_BYTES = 16 << 20
"""Beyond this, the replies to the least recently active of the other members are dropped."""

BySerial = dict[int, list[bytes]]


class Incomplete:
    """The first replies to a batch of which all calls have run.

    It has no encoding, so that a leader refers the caller to the caller's own copy.
    """

    def __init__(self, replies: list[bytes]) -> None:
        self.replies = replies


class KeptReplies:
    """Replies by session and serial number."""

    def __init__(self) -> None:
        self.own_session = 0
        """The session of this member's calls, whose replies are kept until they have arrived."""
        self._sessions: dict[int, BySerial] = {}
        self._bytes = 0

    def keep(self, session: int, serial: int, oldest: int, replies: list[bytes]) -> None:
        """Keep the replies to a batch, and drop those to its session before ``oldest``."""
        kept = self._sessions[session] = self._sessions.pop(session, {})
        for number in [number for number in kept if number < oldest]:
            self._bytes -= _size(kept.pop(number))
        kept[serial] = replies
        self._bytes += _size(replies)
        if self._bytes > MAX_KEPT_BYTES:
            for other in list(self._sessions):
                if other != self.own_session and self._bytes > MAX_KEPT_BYTES:
                    self._drop(other)

    def get(self, session: int, serial: int, count: int) -> list[bytes] | Incomplete:
        """Return the replies to a batch of ``count`` calls that has run."""
        replies = self._sessions.get(session, {}).get(serial, [])
        return replies if len(replies) == count else Incomplete(replies)

    def keep_only(self, sessions: Sessions) -> None:
        """Drop the replies of the sessions that have ended."""
        for session in list(self._sessions):
            if not sessions.is_open(session):
                self._drop(session)

    def _drop(self, session: int) -> None:
        self._bytes -= sum(map(_size, self._sessions.pop(session).values()))

    def pack(self) -> dict[int, BySerial]:
        """Return what a snapshot has of the replies."""
        if self._bytes > MAX_KEPT_BYTES:  # then all are this member's own
            return {}
        return {session: dict(kept) for session, kept in self._sessions.items()}

    def unpack(self, sessions: dict[int, BySerial]) -> None:
        """Load what ``pack`` returned."""
        self._sessions = sessions
        self._bytes = sum(_size(replies) for kept in sessions.values() for replies in kept.values())


def _size(replies: list[bytes]) -> int:
    return 64 * len(replies) + sum(map(len, replies))
