"""Executes the commands of one connection in their order, and renders their replies.

Consecutive commands of one kind are executed together, and what follows waits for their replies. So
a client reads its own writes, and its commands enter the log in their order.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import repeat
from math import inf
from typing import assert_never

from impl.machine import Result
from impl.node.requests import Done, NotDone, Outcome, Unknown
from impl.redis.batching import Requester
from impl.redis.client_interfaces import Connection
from impl.redis.command_actions import (
    Action,
    Admin,
    Local,
    LoggedRead,
    Read,
    ReadChanges,
    Script,
    Unparsed,
    Write,
)
from impl.redis.fair_scheduling import (
    COMMAND_COST,
    LARGE,
)
from impl.redis.pipeline_batches import COPYING, Backlog, extend_batch, limit_copying
from impl.redis.replies import encode, failure_of
from impl.redis.services import ClientServices
from impl.redis.session import Session
from impl.redis.tracker import Tracker
from impl.redis.xread_execution import StreamRead
from impl.store.preconditions import refuse_unix_time


def _do_nothing() -> None:
    """Stand in for a callback."""


class Pipeline:
    """The queued and the running commands of one connection.

    The connection fills ``backlog`` and calls ``start_next``. When there are ``replies``, at once
    or at a later call of its ``proceed``, it writes them and calls ``finish``.
    """

    def __init__(self, services: ClientServices, session: Session) -> None:
        self._services = services
        self._session = session
        self._proceed: Callable[[], None] = _do_nothing
        """Set only while commands run, since a reference cycle would outlive the connection."""
        self.backlog: Backlog = deque()
        """The commands that have not begun."""
        self.running: Sequence[Action] = ()
        """The commands in flight, all of one kind, until their replies are written."""
        self.replies: Iterator[bytes] | None = None
        """Builds each reply, and evaluates each read, only when there is room for it."""
        self.answered_at = -float("inf")
        self._stream_read: StreamRead | None = None
        self.tracker: Tracker | None = None
        self._large_write: Callable[[], None] | None = None
        """Begins the running commands, if they were put into ``LargeWriteQueue``."""

    # --- From commands to requests --------------------------------------------------------------

    def start_next(self, client: Connection, is_gone: bool) -> None:
        """Start the next commands. If the client is gone, reads are skipped."""
        self._proceed = client.proceed
        services = self._services
        first = self.backlog.popleft()
        action = self._now(first) if isinstance(first, Unparsed) else first
        self.running = running = [action]
        if self.backlog and not isinstance(action, Admin | Script | ReadChanges):
            extend_batch(running, self.backlog, services.limits.commands_at_once)
        if self._session.tracking is not None and self.tracker is None:
            self.tracker = Tracker(services, client, self)
        if self.tracker is not None:
            self.tracker.update()
        if isinstance(action, Write):  # the frequent kinds avoid the cost of class patterns
            self._write(running)
        elif isinstance(action, Read):
            self._read(action, client, is_gone)
        else:
            self._run(action, client)

    def _read(self, action: Read, client: Connection, is_gone: bool) -> None:
        services = self._services
        if (refusal := services.refusal or services.node.refusal) is not None:
            self.replies = self._failures(refusal)
        elif is_gone:
            self.replies = iter(())
        elif type(action) is not ReadChanges:
            services.commands["read"] += len(self.running)
            services.reads.add(self, idle_s=services.now() - self.answered_at)
        elif client.has_ended and action.xread.block_ms is not None:
            self.replies = iter((action.nothing(),))
        else:
            services.commands["read"] += 1
            self._stream_read = StreamRead(services, action, self.reply, self.fail)
            services.stream_queue.add(partial(services.reads.add, self._stream_read, idle_s=inf))

    def _run(self, action: Local | Admin | Script, client: Connection) -> None:
        services = self._services
        match action:
            case Local():
                self.replies = self._rendered(iter(()), services.query)
                if action.follows:
                    services.announcer.add(client)
            case Admin():
                services.commands["admin"] += 1
                services.in_background(services.admin(action.args), self.reply)
            case Script() if services.refusal is not None:
                self.replies = self._failures(services.refusal)
            case Script():
                services.commands["write"] += 1
                end: Callable[[Outcome], None] = self.end
                if self.tracker is not None:
                    self.tracker.hold(self.running)
                    end = partial(self.tracker.end_script, action, self.end)
                services.in_background(services.scripts.run(action), end)
            case _:
                assert_never(action)

    def _now(self, later: Unparsed) -> Action:
        action = self._session.now(later)
        if type(action) is Local and action.close:
            self._session.is_closed = True
            self.backlog.clear()
        return action

    def _write(self, running: list[Action]) -> None:
        services = self._services
        if (refusal := services.refusal or services.node.refusal) is not None:
            self.replies = self._failures(refusal)
            return
        commands = []
        cost = 0
        if not COPYING.isdisjoint(map(type, running)):
            cost = limit_copying(running, self.backlog, services.watchers.store)
        for action in running:
            if isinstance(action, Write):
                commands.append(action.packed if type(action) is Write else action.command)
                cost += len(commands[-1]) + COMMAND_COST
                services.commands["read" if type(action) is LoggedRead else "write"] += 1
        if services.node.time.is_ahead:
            commands = [*map(refuse_unix_time, commands)]
        requester: Requester = self
        if self.tracker is not None:
            self.tracker.hold(running)
            requester, commands = self.tracker, self.tracker.enclose(commands)
        if cost <= LARGE:
            idle_s = services.now() - self.answered_at
            services.writes.add(requester, commands, cost=cost, idle_s=idle_s)
            return
        queue = services.large_writes  # a large request queues behind those of other clients

        def answer(outcome: Outcome) -> None:
            self._large_write = None
            queue.end(cost)
            if isinstance(outcome, Done):
                requester.answer(outcome.results)
            else:
                requester.fail(outcome)

        self._large_write = partial(services.node.write, commands, answer)
        queue.take(cost, self._large_write)

    # --- Replies --------------------------------------------------------------------------------

    def answer(self, results: Sequence[Result]) -> None:
        """Reply to writes with their results, or to confirmed reads from the store."""
        services = self._services
        if services.is_log_late and any(map(self._awaits_tick, self.running)):
            services.node.read((), self.end)
        else:
            self.replies = self._rendered(iter(results), services.query)
            self._proceed()

    def _awaits_tick(self, action: Action) -> bool:
        query = self._services.query
        return isinstance(action, Read) and bool(query(("awaits_tick", action.query)))

    def fail(self, outcome: NotDone | Unknown) -> None:
        """Reply with an error to all running commands."""
        self.replies = self._failures(outcome)
        self._proceed()

    def _failures(self, outcome: NotDone | Unknown) -> Iterator[bytes]:
        failure = failure_of(outcome)
        return self._rendered(repeat(failure), lambda query: failure)

    def end(self, outcome: Outcome) -> None:
        """Reply to the running commands, whatever their outcome."""
        if isinstance(outcome, Done):
            self.replies = self._rendered(iter(outcome.results), self._services.query)
            self._proceed()
        else:
            self.fail(outcome)

    def reply(self, reply: bytes) -> None:
        """Send the reply to the only running command."""
        self.replies = iter((reply,))
        self._proceed()

    def _rendered(
        self, results: Iterator[Result], query: Callable[[object], Result]
    ) -> Iterator[bytes]:
        """Yield the RESP replies to the running commands; reads are evaluated with ``query``.

        ``results`` holds the results of the writes and scripts among them.
        """
        tracker = self.tracker
        for action in self.running:
            if tracker is not None and isinstance(action, Read):
                self._services.tracking.note_reads(tracker, action.cached_keys)
            if type(action) is Write:
                yield encode(next(results), action.protocol)
            elif type(action) is Read:
                yield encode(query(action.query), action.protocol)
            elif isinstance(action, Read):
                yield action.render(query(action.query))
            elif isinstance(action, Write | Script):
                yield action.render(next(results))
            elif isinstance(action, Local):
                yield action.render()

    def finish(self) -> None:
        """End the running commands, whose replies are written."""
        self.running, self.replies, self._stream_read = (), None, None
        self._proceed = _do_nothing
        self.answered_at = self._services.now()
        if self.tracker is not None:
            self.tracker.release()

    # --- Ending commands early ------------------------------------------------------------------

    @property
    def is_blocked(self) -> bool:
        """Whether an XREAD waits for a change."""
        return (
            self._stream_read is not None
            and self._stream_read.blocks
            and not self._stream_read.is_over
        )

    def unblock(self, refusal: NotDone | None) -> bool:
        """End a blocked XREAD, with an error if one is given; return whether there was one."""
        if self._stream_read is None or not self.is_blocked:
            return False
        if refusal is None:
            self._stream_read.time_out()
        else:
            self._stream_read.fail(refusal)
        return True

    def cancel_large_write(self) -> bool:
        """Drop all commands if a large write still awaits its turn; return whether one did."""
        if self._large_write is None or not self._services.large_writes.cancel(self._large_write):
            return False
        self._large_write, self.running, self._proceed = None, (), _do_nothing
        self.backlog.clear()
        return True
