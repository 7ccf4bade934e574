"""Connections in memory: what one end writes arrives at the other one, in order, after a while."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import copy_context
from random import Random
from types import SimpleNamespace

from tests.world.logs import Log
from tests.world.loop import HERE, Call, Loop, Machine

LATENCY_S = 0.0005, 0.002
GIVES_UP_S = 10.0
"""After so long without a sign of the other end, the system ends a connection."""
WINDOW = 1 << 16
"""Bytes that are on their way, or not read yet, before a sender is told to wait."""

Way = tuple[str, str]
"""From one machine to another, by their names."""


class NetworkLoop(Loop):
    """A loop with a network."""

    def __init__(self, *args: object) -> None:
        super().__init__(*args)
        self.cut: set[Way] = set()
        self.slow_s: dict[Way, float] = {}
        self.connections: list[End] = []
        self._listeners: dict[tuple[str, int], tuple[Machine, Callable[[], asyncio.Protocol]]] = {}
        self._ports = 40_000
        self.log = Log(self)

    def close(self) -> None:
        """The world ends, and with it all connections."""
        for end in list(self.connections):
            end.abort()
        super().close()

    async def create_server(self, factory, host=None, port=None, **_) -> SimpleNamespace:
        """Accept connections."""
        place, machine = (host, port), HERE.get()
        found = self._listeners.get(place)
        if found is not None and not found[0].is_dead:
            raise OSError(98, "Address already in use")
        self._listeners[place] = machine, factory

        async def closed() -> None:
            """At once."""

        return SimpleNamespace(
            close=lambda: self._listeners.pop(place, None), wait_closed=closed, sockets=()
        )

    async def create_connection(self, factory, host=None, port=None, **_):
        """Connect, if somebody listens; while the way is cut, that takes for ever."""
        here = HERE.get()
        while True:
            listener = self._listeners.get((host, port)) or self._listeners.get(("0.0.0.0", port))
            way = name_of(here), name_of(listener and listener[0])
            await asyncio.sleep(LATENCY_S[1] + self.slow_s.get(way, 0))
            if not {way, way[::-1]} & self.cut:
                break
            await asyncio.sleep(0.2)
        if listener is None or listener[0].is_dead:
            raise ConnectionRefusedError(111, "Connection refused")
        machine, accept = listener
        self._ports += 1
        one, other = End(self, here, (host, port)), End(self, machine, ("127.0.0.1", self._ports))
        one.other, other.other = other, one
        self.connections += one, other

        def accepted() -> None:
            other.protocol = accept()
            other.protocol.connection_made(other)

        machine.begin(accepted)
        one.protocol = factory()
        one.protocol.connection_made(one)
        return one, one.protocol


def name_of(machine: Machine | None) -> str:
    """Of a client, "clients"."""
    return machine.name if machine else "clients"


class End(asyncio.Transport):
    """One end of a connection."""

    protocol: asyncio.Protocol
    other: End

    def __init__(self, loop: NetworkLoop, machine: Machine | None, peer: tuple[str, int]) -> None:
        super().__init__({"peername": peer})
        self._loop = loop
        self.machine = machine
        self._random = Random(loop.random.random())
        """Its own: servers may use their connections in any order."""
        self._context = copy_context()
        self._context.run(HERE.set, machine)
        self._coming: deque[tuple[float, float, bytes | None]] = deque()
        """What is on its way here, each with the times when it was sent and when it is here."""
        self._timer: Call | None = None
        self._on_its_way = 0
        """Bytes that the other end has not read yet."""
        self.hangs = False
        """Has something on the way forgotten this connection?"""
        self._is_held_up = self._is_paused = self._is_closing = self._has_ended = False

    # --- What a protocol asks for ---------------------------------------------------------------

    def write(self, data: bytes) -> None:
        """Send."""
        if data and not self._is_closing:
            self._on_its_way += len(data)
            self.other._expect(bytes(data))
            if self._on_its_way > 2 * WINDOW and not self._is_held_up:
                self._is_held_up = True
                self.protocol.pause_writing()

    def get_write_buffer_size(self) -> int:
        """What does not fit into the window."""
        return max(0, self._on_its_way - WINDOW)

    def is_closing(self) -> bool:
        """Will no more be sent?"""
        return self._is_closing

    def close(self) -> None:
        """Send what was written, and end."""
        if not self._is_closing:
            self._is_closing = True
            self.other._expect(None)
            self._loop.call_soon(self._end, context=self._context)

    def abort(self) -> None:
        """End; what is on its way arrives."""
        self.close()

    def pause_reading(self) -> None:
        """Take no more."""
        self._is_paused = True

    def resume_reading(self) -> None:
        """Take what has come, and more."""
        self._is_paused = False
        self._look()

    # --- What happens ---------------------------------------------------------------------------

    def _expect(self, data: bytes | None) -> None:
        """Something was sent to this end."""
        loop, coming = self._loop, self._coming
        due = loop.now + LATENCY_S[0] + self._random.random() * (LATENCY_S[1] - LATENCY_S[0])
        if loop.slow_s:
            due += loop.slow_s.get(self._way, 0)
        coming.append((loop.now, due, data))
        if self._timer is None:
            self._look()

    @property
    def _way(self) -> Way:
        return name_of(self.other.machine), name_of(self.machine)

    def _look(self, at: float = 0) -> None:
        """Take what comes next when it is there."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._coming and not self._is_paused and not self._has_ended:
            at = max(at, self._coming[0][1])
            self._timer = self._loop.arrive_at(at, self._arrive, self._context)

    def _arrive(self) -> None:
        """Take it; while the way is cut, the system sends it again and again."""
        loop, self._timer = self._loop, None
        if self._is_paused or self._has_ended:
            return
        if self.hangs or self.other.hangs or (loop.cut and self._way in loop.cut):
            if loop.now - self._coming[0][0] > GIVES_UP_S:
                self.break_off()
            else:
                self._look(loop.now + 0.2)
            return
        _, _, data = self._coming.popleft()
        if data is None:
            self._end()
            return
        self.other._was_read(len(data))
        self.protocol.data_received(data)
        if self._coming:
            self._look()

    def _was_read(self, size: int) -> None:
        self._on_its_way -= size
        if self._is_held_up and not self.get_write_buffer_size() and not self._has_ended:
            self._is_held_up = False
            self._loop.call_soon(self.protocol.resume_writing, context=self._context)

    def _end(self) -> None:
        """Nothing more comes or goes here."""
        if not self._has_ended:
            self.close()
            self._has_ended = True
            self._loop.connections.remove(self)
            self._loop.call_soon(self.protocol.connection_lost, None, context=self._context)

    def break_off(self) -> None:
        """Lose what is on its way, both ways, but for the beginning of a message."""
        now = self._loop.time()
        for end in (self, self.other):
            cut = [(now, now, data[: len(data) // 2]) for *_, data in end._coming if data][:1]
            end._coming = deque([*cut, (now, now, None)])
            end._is_closing, end.hangs = True, False
            end._look()

    def vanish(self) -> None:
        """The process at this end is gone, and the system tells the other one."""
        self._has_ended = True
        self._loop.connections.remove(self)
        self.other._expect(None)
