"""Execution of XREAD, which is scheduled fairly among clients and may block until a change."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from impl.consensus.node.requests.pending import NotDone, Unknown
from impl.machine import Result
from impl.store.redis.command_actions import ReadChanges
from impl.store.redis.containment import serve
from impl.store.redis.services import ClientServices


@dataclass(eq=False)
class StreamRead:
    """An XREAD in progress, which lasts until it finds a change, times out, or fails."""

    services: ClientServices
    action: ReadChanges
    on_reply: Callable[[bytes], None]
    on_failure: Callable[[NotDone | Unknown], None]
    on_error: Callable[[], None]

    def __post_init__(self) -> None:
        self.is_over = False
        self.is_blocked = self.action.xread.block_ms is not None
        self._timer: asyncio.TimerHandle | None = None
        self._stop_watching: Callable[[], None] = lambda: None

    def answer(self, results: Sequence[Result] = ()) -> None:
        """Queue this XREAD's check for changes, since thousands of readers may wake at once."""
        self.services.stream_queue.add(self, self._poll)

    def _poll(self) -> None:
        if self.is_over:
            return
        xread = self.action.xread
        reply = self.action.take(self.services.query(self.action.query))
        if reply is not None or not self.is_blocked:
            self.end()
            self.on_reply(reply or self.action.nothing())
            return
        self._stop_watching = self.services.watchers.add(xread, partial(serve, self, self.answer))
        if xread.block_ms and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(
                xread.block_ms / 1000, serve, self, self.time_out
            )

    def time_out(self) -> None:
        """Stop blocking, as at a timeout."""
        if self.is_blocked:
            self.end()
            self.on_reply(self.action.nothing())

    def fail(self, outcome: NotDone | Unknown) -> None:
        """Reply with an error: the node cannot know whether there was a change."""
        if not self.is_over:
            self.end()
            self.on_failure(outcome)

    def abort(self) -> None:
        self.on_error()

    def end(self) -> None:
        """Stop reading, without a reply."""
        self.is_over, self.is_blocked = True, False
        self._stop_watching()
        if self._timer is not None:
            self._timer.cancel()
        self._stop_watching, self._timer = lambda: None, None  # both refer to this object
