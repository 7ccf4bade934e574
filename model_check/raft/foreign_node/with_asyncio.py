"""A node with asyncio, for ``raft_machine``: its clock moves only when a timer is to expire."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from selectors import SelectSelector
from typing import Any, cast

from model_check.core.errors import ModelError
from model_check.raft.foreign_node.protocol import Send

MOST_TIMERS = 100
"""An event lets so many timers expire, if none of them has an effect."""
MOST_TURNS = 100_000
"""After so many turns of a loop, some task should wait for a timer or a message."""


class _Clock(SelectSelector):
    """A selector that never waits. Its timeout tells when the loop's next timer is due."""

    def __init__(self, stop: Callable[[], None]) -> None:
        super().__init__()
        self.now = self.next_timer = 0.0
        self.turns, self._stop = 0, stop

    def select(self, timeout: float | None = None) -> list[Any]:
        self.turns += 1
        if timeout != 0 or self.turns > MOST_TURNS:
            self.next_timer = self.now + (timeout or 0)
            self._stop()
        return []


class _Loop(asyncio.SelectorEventLoop):
    """An event loop without sockets and threads, which never waits."""

    def __init__(self) -> None:
        self._clock, self._errors = _Clock(self.stop), list[BaseException]()
        super().__init__(self._clock)
        self.set_exception_handler(self._note)

    def time(self) -> float:
        return self._clock.now

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:  # type: ignore[override]
        (future := self.create_future()).set_result(func(*args))
        return future

    def _note(self, _: object, context: dict[str, Any]) -> None:
        self._errors += filter(None, [context.get("exception")])

    def settle(self) -> None:
        """Run until every task waits. Raise an error that no task has handled."""
        self._clock.turns = 0
        self.run_forever()
        if self._errors:
            raise self._errors[0]
        if self._clock.turns > MOST_TURNS:
            raise ModelError("a task of the node never waits for a timer or a message")

    def expire_next_timer(self) -> None:
        self._clock.now = self._clock.next_timer
        self.settle()

    def end(self) -> None:
        """End all tasks now. The garbage collector would do that at any time, with warnings."""
        for _ in range(MOST_TIMERS):  # a task may catch its cancellation, or start another one
            if not (tasks := asyncio.all_tasks(self)):
                break
            for task in tasks:
                task.cancel()
            with suppress(Exception):  # the node has crashed, so its errors do not count
                self.settle()
        for task in asyncio.all_tasks(self):
            with suppress(Exception):
                cast("Coroutine[Any, Any, Any]", task.get_coro()).close()
        self.close()


class AsyncNode(ABC):
    """Makes the five methods out of coroutines, which may ``asyncio.sleep`` and ``call``."""

    call_timeout_s = 1.0

    def __init__(self, name: str, peers: list[str], disk: dict[str, Any], send: Send) -> None:
        self.name, self.peers, self.disk, self._send = name, peers, disk, send
        self._loop = _Loop()
        self._calls: list[asyncio.Future[Any]] = []
        self._boot = disk["boots"] = disk.get("boots", 0) + 1
        try:
            self._run(self.start())
        except BaseException:  # no host gets this node
            self._end_tasks()
            raise

    def _end_tasks(self) -> None:
        """Crash. What the tasks write or send while they are cancelled is lost."""
        if not self._loop.is_closed():
            stored, self._send = dict(self.disk), lambda *_: None
            self._loop.end()
            dict.clear(self.disk)
            dict.update(self.disk, stored)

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
