"""A node with asyncio, for ``raft_machine``: its clock moves only when a timer is to expire."""

from __future__ import annotations

import asyncio
import atexit
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any

from model_check.raft.foreign_node.protocol import Send

MOST_TIMERS = 100
"""An event lets so many timers expire, if none of them has an effect."""


class _Loop(asyncio.BaseEventLoop):
    """An event loop without sockets and threads, which never waits."""

    _ready: list[asyncio.Handle]
    _scheduled: list[asyncio.TimerHandle]

    def __init__(self) -> None:
        super().__init__()
        self._selector, self._now, self.errors = self, 0.0, list[BaseException]()

    def time(self) -> float:
        return self._now

    def select(self, _: object = None) -> None:
        """Find no socket that is ready."""

    _process_events = _write_to_self = __del__ = select

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:
        (future := self.create_future()).set_result(func(*args))
        return future

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        self.errors += filter(None, [context.get("exception")])

    def settle(self) -> None:
        """Run until every task waits. Raise an error that no task has handled."""
        self.call_soon(self.stop)
        self.run_forever()
        while self._ready and not self.errors:
            self.stop()
            self.run_forever()
        if self.errors:
            raise self.errors[0]

    def expire_next_timer(self) -> None:
        due = (timer.when() for timer in self._scheduled if not timer.cancelled())
        self._now = max(self._now, min(due, default=0))
        self.settle()

    def end_tasks(self) -> None:
        """End all tasks now. The garbage collector would do that at any time, with warnings."""
        task: Any
        for task in asyncio.all_tasks(self):
            task._log_destroy_pending = False
            for _ in range(MOST_TIMERS):  # it may catch the exception, and await again
                with suppress(Exception):
                    task.get_coro().close()
                    break


_LOOPS: dict[str, _Loop] = {}
"""The loop of the latest node with each name."""
atexit.register(lambda: [loop.end_tasks() for loop in _LOOPS.values()])


class AsyncNode(ABC):
    """Makes the five methods out of coroutines, which may ``asyncio.sleep`` and ``call``."""

    call_timeout_s = 1.0

    def __init__(self, name: str, peers: list[str], disk: dict[str, Any], send: Send) -> None:
        if name in _LOOPS:  # it has crashed, so nothing that it still writes is stored
            stored = dict(disk)
            _LOOPS[name].end_tasks()
            disk.clear()
            disk.update(stored)
        self.name, self.peers, self.disk, self._send = name, peers, disk, send
        self._loop = _LOOPS[name] = _Loop()
        self._calls: list[asyncio.Future[Any]] = []
        self._boot = disk["boots"] = disk.get("boots", 0) + 1
        self._run(self.start())

    @abstractmethod
    async def start(self) -> None:
        """Build the server from ``self.disk``, and start its tasks."""

    @abstractmethod
    async def handle(self, source: str, request: Any) -> Any:
        """Return the reply to another server's ``call``."""

    @abstractmethod
    async def submit(self, command: str) -> None:
        """Take a client's command, as leader."""

    @abstractmethod
    def state(self) -> Mapping[str, Any]:
        """Return the same as ``RaftNode.state``."""

    def store(self) -> None:  # noqa: B027 (most servers write to the disk themselves)
        """Write to ``self.disk`` for a server that has none. It is called after each event."""

    async def call(self, to: str, request: Any) -> Any:
        """Return the reply of a server. Raises ``TimeoutError``."""
        self._calls.append(reply := self._loop.create_future())
        self._send(to, ("request", self._boot, len(self._calls), request))
        return await asyncio.wait_for(reply, self.call_timeout_s)

    def election_timeout(self) -> None:
        if not self._is_leader():
            self._wait_for_a_call()

    def heartbeat(self) -> None:
        if self._is_leader():
            self._wait_for_a_call()

    def propose(self, command: str) -> None:
        self._run(self.submit(command))

    def receive(self, source: str, message: Any) -> None:
        self._run(self._dispatch(source, *message))

    async def _dispatch(self, source: str, kind: str, boot: int, number: int, body: Any) -> None:
        if kind == "request":
            self._send(source, ("reply", boot, number, await self.handle(source, body)))
        elif boot == self._boot and not (reply := self._calls[number - 1]).done():
            reply.set_result(body)

    def _is_leader(self) -> bool:
        return str(self.state()["role"]).lower() == "leader"

    def _wait_for_a_call(self) -> None:
        calls = len(self._calls)
        for _ in range(MOST_TIMERS):
            if len(self._calls) == calls:
                self._loop.expire_next_timer()
        self.store()

    def _run(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(coroutine)
        task.add_done_callback(lambda done: done.cancelled() or done.result())  # raises its error
        self._loop.settle()
        self.store()
