"""At the leader: runs the scripts of the next log entry, and puts their effects in their place.

The commands of the entry are executed in order on a copy of the store, which has first applied the
rest of the log. A script thus sees every write that precedes it, and cannot conflict with any.

All other writes wait meanwhile. So an entry has a budget of time and bytes, beyond which prepared
batches are postponed, and a slow script is left to its client's node unless it conflicts there.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import repeat

import msgspec

from impl.consensus.node.preparation import Draft
from impl.machine import Failure, Result
from impl.store.data.batch_header import HEADER, POSTPONE, POSTPONED, failing
from impl.store.data.database import result_size
from impl.store.data.preconditions import CLOCK_AHEAD, with_quota
from impl.store.redis.command_actions import pack
from impl.store.redis.commands.server import KNOWN
from impl.store.redis.fair_scheduling import LARGE, SLICE_S
from impl.store.redis.prepared_batches import DECLINED, TOO_SLOW, Header, ScriptRequest
from impl.store.redis.script_workers import MAX_SECONDS, STOPPED, TIMED_OUT, ScriptResult, key_query
from impl.store.redis.scripts import asking, effects_of, log_notes, time_us, with_limits
from impl.store.redis.services import ClientServices
from impl.store.redis.session import Session

log = logging.getLogger("impl.redis.entry_preparation")

BUDGET_S = 0.05
BUDGET_BYTES = 4 << 20
"""What the prepared batches of one entry may take: time, and bytes of effects and results."""
MAX_ENTRY_BYTES = 28 << 20
"""No script makes an entry longer than this, since it must fit into one message."""
STARVING = 2
"""A batch that was postponed so often gets the budget before those that have waited less."""
WORKER_TIMEOUT_S = 0.5
CONTENDED_TIMEOUT_S = 2 * MAX_SECONDS
"""How long writes wait for one script, even if its worker gets no CPU time."""

_NOTHING = pack(("echo", None))
_FOREIGN = b"\x00"
"""Begins the logged commands that are not for the store, such as those of the address book."""
_decode_header = msgspec.msgpack.Decoder(Header).decode


class EntryPreparer:
    """The store's ``impl.consensus.node.preparation.Preparer``."""

    def __init__(self, services: ClientServices) -> None:
        self._services = services

    def is_needed(self, commands: Sequence[bytes]) -> bool:
        """Return whether there is a prepared batch among the commands."""
        return any(map(bytes.startswith, commands, repeat(HEADER)))

    def prepare(self, draft: Draft, done: Callable[[Sequence[bytes]], None]) -> bool:
        """Copy the store now, and work out the entry's commands in a task."""
        for _, commands in draft.unapplied:
            if any(map(bytes.startswith, commands, repeat(_FOREIGN))):
                return False  # the store will be given such an entry in pieces
        self._services.in_background(_Entry(self._services, draft).prepare(), done)
        return True


class _Entry:
    """One entry in preparation."""

    def __init__(self, services: ClientServices, draft: Draft) -> None:
        self._services = services
        self._draft = draft
        self._store = services.watchers.store.copy([*draft.unapplied, (draft.time_ms, ())])
        self._is_clock_ahead = services.node.time.is_ahead
        self._logged: list[bytes] = []
        self._entry_bytes = sum(len(c) for c in draft.commands if not c.startswith(HEADER))
        self._spent_bytes = 0
        self._spent_s = 0.0
        self._yields_at = services.now() + SLICE_S

    async def prepare(self) -> list[bytes]:
        """Return the commands for the log."""
        with closing(self._store):
            try:
                await self._add_all(self._draft.commands)
            except Exception:  # without a result, the leader would never write again
                log.exception("cannot prepare a log entry")
                failure = Failure("ERR", "the leader failed to prepare the command: see its log")
                return [failing(failure)] * len(self._draft.commands)
        return self._logged

    async def _add_all(self, commands: Sequence[bytes]) -> None:
        headers = {
            start: _decode_header(command.removeprefix(HEADER))
            for start, command in enumerate(commands)
            if command.startswith(HEADER)
        }
        starving = [start for start in headers if headers[start].postponements >= STARVING]
        first_served = max(starving, key=lambda start: headers[start].postponements, default=0)
        for start, header in headers.items():
            self._execute([*commands[len(self._logged) : start], _NOTHING])
            end = start + 1 + header.count
            if start >= first_served:
                await self._add_batch(header, commands[start + 1 : end])
            self._logged += [POSTPONE] * (end - len(self._logged))
        self._add(commands[len(self._logged) :])

    async def _add_batch(self, header: Header, commands: Sequence[bytes]) -> None:
        """Add the commands of a batch, up to the first that must be postponed."""
        now = self._services.now
        for position, command in enumerate(commands):
            if self._spent_s > BUDGET_S or self._spent_bytes > BUDGET_BYTES:
                return
            began_at = now()
            if position in header.scripts:
                command = await self._effects(header.scripts[position])
                self._entry_bytes += len(command)
                self._spent_bytes += len(command)
            elif began_at > self._yields_at:
                await asyncio.sleep(0)
                self._yields_at = now() + SLICE_S
            (result,) = self._execute([command])
            self._spent_s += now() - began_at
            self._spent_bytes += result_size(result)
            if isinstance(result, Failure) and result.code == POSTPONED.code:
                return

    def _add(self, commands: Sequence[bytes]) -> list[bytes]:
        """Check the preconditions of commands, and add them or their substitutes to the entry."""
        draft = self._draft
        decided = self._store.decide(commands, draft.version, draft.member, time_ms=draft.time_ms)
        self._logged += decided
        return decided

    def _execute(self, commands: Sequence[bytes]) -> list[Result]:
        """Add commands, and apply them to the copy."""
        return self._store.apply(self._draft.time_ms, self._add(commands))

    async def _effects(self, request: ScriptRequest) -> bytes:
        """Run a script, and return the command that takes its place."""
        computed = await self._run(request)
        if isinstance(computed, Failure):
            return failing(DECLINED if computed == STOPPED else computed)
        if computed.has_unix_time and self._is_clock_ahead:
            return failing(Failure("TRYAGAIN", CLOCK_AHEAD))
        effects = effects_of(computed, request.call, is_cached=request.is_cached)
        command = with_limits(effects, computed, request.job)
        needs_log = computed.changes or request.call or request.is_contended
        if len(computed.reply) > LARGE and not needs_log:
            return failing(DECLINED)
        if self._entry_bytes + len(command) > MAX_ENTRY_BYTES:
            return failing(DECLINED)
        log_notes(computed)
        if request.job.quota == self._store.quota:
            return command
        return with_quota(command, request.job.quota)

    async def _run(self, request: ScriptRequest) -> ScriptResult | Failure:
        job, store, workers = request.job, self._store, self._services.interpreter
        if not workers.is_ready and not request.is_contended:
            workers.start()
            return DECLINED
        job.found = [(job.database, job.keys, self._query(key_query(job.database, job.keys)))]
        job.time_us = time_us(self._query)
        job.quota = min(filter(None, (job.quota, store.quota)), default=0)
        job.used_bytes = store.used_bytes
        ask = asking(self._query, self._answer)
        try:
            if request.is_contended:
                async with asyncio.timeout(CONTENDED_TIMEOUT_S):
                    return await workers.compute(job, ask, is_urgent=True)
            async with asyncio.timeout(WORKER_TIMEOUT_S):
                computed = await workers.compute_if_quick(job, ask)
        except TimeoutError:
            text = f"the script did not end within {CONTENDED_TIMEOUT_S:g} s"
            return Failure("TRYAGAIN", text) if request.is_contended else TOO_SLOW
        return TOO_SLOW if computed == TIMED_OUT else computed

    def _query(self, query: object) -> Result:
        return self._store.query(self._draft.time_ms, query)

    def _answer(self, args: list[bytes]) -> bytes:
        """Return the reply to a script's command that is not about data, such as INFO."""
        services = self._services
        return Session(KNOWN, services.about, sentinel=services.sentinel).answer(args)
