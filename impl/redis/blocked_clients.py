"""Clients that wait for a change of keys: XREAD with BLOCK."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from impl.machine import Result
from impl.node.requests import NotDone, Unknown
from impl.redis.actions import Wait

if TYPE_CHECKING:
    from impl.redis.connection import Client
    from impl.redis.listener import ClientListener


@dataclass(eq=False)
class Parked:
    """A command that waits for a change, until one comes or its time is over."""

    source: ClientListener
    wait: Wait
    client: Client

    def __post_init__(self) -> None:
        self.is_over = False
        self._timer: asyncio.TimerHandle | None = None
        self._forget: Callable[[], None] = lambda: None

    def answer(self, results: Sequence[Result]) -> None:
        """The state machine may be asked from now on."""
        if self.wait.timeout_ms and not self.is_over:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(self.wait.timeout_ms / 1000, self.give_up)
        self._ask()

    def _wake(self) -> None:
        self.source.later(self._ask)

    def _ask(self) -> None:
        if self.is_over:
            return
        reply = self.wait.take(self.source.query(self.wait.query))
        if reply is None:
            self._forget = self.source.watchers.add(self.wait.xread, self._wake)
        else:
            self._end(reply)

    def give_up(self) -> None:
        """The time is over, or the client is gone."""
        if not self.is_over:
            self._end(self.wait.nothing())

    def _end(self, reply: bytes) -> None:
        self._cancel()
        self.client.reply(reply)

    def fail(self, outcome: NotDone | Unknown) -> None:
        """The node cannot say whether there was a change."""
        if not self.is_over:
            self._cancel()
            self.client.fail(outcome)

    def _cancel(self) -> None:
        self.is_over = True
        self._forget()
        if self._timer is not None:
            self._timer.cancel()
