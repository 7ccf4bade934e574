"""Submits a batch that the leader must execute in advance, and handles what it has postponed.

That is a batch with scripts, or with reads whose cost only the leader can know. It travels as an
ordinary write, behind a header. ``impl.store.redis.entry_preparation`` is the leader's side.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from impl.consensus.node.requests import NotDone, Unknown
from impl.machine import Failure, Result
from impl.store.data.batch_header import HEADER, POSTPONE, POSTPONED, failing
from impl.store.data.preconditions import refuse_unix_time
from impl.store.redis.batching import Requester
from impl.store.redis.command_actions import Action, LoggedRead, Place, Script, Write, pack
from impl.store.redis.commands.data import Refused
from impl.store.redis.pipeline_batches import Backlog, put_back
from impl.store.redis.script_workers import Job
from impl.store.redis.scripts import logged_reply
from impl.store.redis.services import ClientServices

DECLINED = Failure(POSTPONED.code, "declined")
TOO_SLOW = Failure(POSTPONED.code, "slow")
"""The results of a script that the leader leaves to the client's node."""


class ScriptRequest(msgspec.Struct, array_like=True):
    """A script for the leader."""

    job: Job
    call: tuple[int, int, int] | None
    is_cached: bool
    """As in ``Script``."""
    is_contended: bool
    """Whether it has met a conflict at the client's node, so that it must run here even if slow."""


class Header(msgspec.Struct, array_like=True):
    """Describes the commands that follow it."""

    count: int
    scripts: dict[int, ScriptRequest]
    """By the position of the command that stands in for each."""
    postponements: int
    """How often in a row the whole batch has been postponed."""


class PreparedBatch:
    """The running commands of a connection, until the leader has answered."""

    def __init__(
        self, services: ClientServices, running: list[Action], backlog: Backlog, client: Requester
    ) -> None:
        self._services = services
        self._running = running
        self._backlog = backlog
        self._client = client
        self._actions = [action for action in running if isinstance(action, Write | Script)]
        self._scripts: dict[int, ScriptRequest] = {}

    def commands(self) -> list[bytes]:
        """Return the header and the commands."""
        commands = [self._command(*numbered) for numbered in enumerate(self._actions)]
        postponements = self._actions[0].postponements
        return [HEADER + pack(Header(len(commands), self._scripts, postponements)), *commands]

    def _command(self, position: int, action: Write | Script) -> bytes:
        if isinstance(action, Write):
            is_clock_ahead = self._services.node.time.is_ahead
            return refuse_unix_time(action.command) if is_clock_ahead else action.command
        try:
            job = self._services.scripts.job(action)
        except Refused as refused:
            return failing(refused.failure)
        is_contended = action.place is Place.LEADER
        self._scripts[position] = ScriptRequest(job, action.call, action.is_cached, is_contended)
        return POSTPONE

    def answer(self, results: Sequence[Result]) -> None:
        """Pass on the results of the executed commands, and queue the others again.

        Results before the header and after the batch, which a ``Tracker`` asks for, are kept.
        """
        margin = (len(results) - len(self._actions) - 1) // 2
        start, end = margin + 1, len(results) - margin
        executed: list[Result] = []
        for action, result in zip(self._actions, results[start:end], strict=True):
            request = self._scripts.get(len(executed))
            if isinstance(result, Failure) and result.code == POSTPONED.code:
                self._postpone(action, result, request)
                break
            if isinstance(action, Script) and request is not None:
                result = logged_reply(action, request.job, result)
            executed.append(result)
        if not executed:
            self._actions[0].postponements += 1
        self._count(self._actions[: len(executed)])
        self._client.answer([*results[:margin], *executed, *results[end:]])

    def _postpone(self, first: Action, reason: Failure, request: ScriptRequest | None) -> None:
        if isinstance(first, Script) and request is not None and reason != POSTPONED:
            first.place = Place.HERE
            first.postponements = 0
            if reason == TOO_SLOW:
                self._services.interpreter.note_slow(request.job)
        kept = next(index for index, action in enumerate(self._running) if action is first)
        put_back(self._running, self._backlog, kept)

    def fail(self, outcome: NotDone | Unknown) -> None:
        """Pass on the failure of the whole batch."""
        self._count(self._actions)
        self._client.fail(outcome)

    def _count(self, answered: Sequence[Action]) -> None:
        for action in answered:
            self._services.commands["read" if type(action) is LoggedRead else "write"] += 1
