"""The bandwidth of one host, which all its connections to other hosts share."""

from collections import deque
from collections.abc import Callable
from types import MethodType

from impl.testing.simulator.network import RESET, Endpoint
from impl.testing.simulator.virtual_time_loop import Loop

TICK_S = 0.01
SMALL_BYTES = 1000
"""A write of at most this size waits only for earlier ones of its own connection."""

Link = Callable[[bytes | None], None]
"""Passes data on to the other end of a connection; ``None`` is the end of the stream."""


class NetworkCard:
    """A token bucket, which serves the waiting connections in equal shares."""

    def __init__(self, loop: Loop, bytes_per_s: float, burst_s: float = 0) -> None:
        """After an idle time, the card sends the bytes of ``burst_s`` at once."""
        self._loop, self._bytes_per_s = loop, bytes_per_s
        self._tokens = self._max_tokens = bytes_per_s * max(burst_s, TICK_S)
        self._filled_at = loop.now
        self._queues: dict[Link, deque[bytes | None]] = {}

    def send(self, link: Link, data: bytes | None) -> None:
        """Send data over a connection, after all that was sent over it before."""
        if link not in self._queues and len(data or b"") <= SMALL_BYTES:
            link(data)
            return
        if not self._queues:
            self._loop.call_later(TICK_S, self._tick, context=self._loop.outside)
        self._queues.setdefault(link, deque()).append(data)

    def discard(self, link: Link) -> int:
        """Drop what waits to be sent over a connection, and return its size."""
        queue = self._queues.get(link, deque())
        size = sum(len(data or b"") for data in queue)
        queue.clear()
        return size

    def _tick(self) -> None:
        earned = self._bytes_per_s * (self._loop.now - self._filled_at)
        self._tokens, self._filled_at = min(self._max_tokens, self._tokens + earned), self._loop.now
        share = max(int(self._tokens) // len(self._queues), 1)
        for link, queue in self._queues.items():
            left = share
            while queue and left:
                data = queue.popleft()
                if data and len(data) > left:
                    queue.appendleft(data[left:])
                    data = data[:left]
                left -= len(data or b"")
                link(data)
            self._tokens -= share - left
        self._queues = {link: queue for link, queue in self._queues.items() if queue}
        if self._queues:
            self._loop.call_later(TICK_S, self._tick, context=self._loop.outside)


def install(cards: dict[str, NetworkCard], monkeypatch) -> None:
    """Let each named machine send through its card. Clients, which have no machine, do not."""
    enqueue, discard_buffer = Endpoint._enqueue, Endpoint._discard_buffer

    def card_of(sender: Endpoint) -> NetworkCard | None:
        return cards.get(sender.machine.name) if sender.machine and sender.other.machine else None

    def send(receiver: Endpoint, data: bytes | None) -> None:
        if data is not RESET and (card := card_of(receiver.other)):
            card.send(MethodType(enqueue, receiver), data)
        else:
            enqueue(receiver, data)

    def discard(sender: Endpoint) -> None:
        if card := card_of(sender):
            sender._unread -= card.discard(MethodType(enqueue, sender.other))
        discard_buffer(sender)

    monkeypatch.setattr(Endpoint, "_enqueue", send)
    monkeypatch.setattr(Endpoint, "_discard_buffer", discard)
