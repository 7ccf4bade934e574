"""EVAL and related commands: Lua scripts whose effects are one log entry.

A script runs once, in a worker process (``impl.store.redis.script_workers``), and its changes
become one command, like a transaction. So no replica runs scripts, and a script whose process ends
early has changed nothing.

A script that writes normally runs at the leader (``impl.store.redis.prepared_batches``). This
module runs the others at the node that received them: those that only read, slow ones, and all
while the leader has an earlier version. Here a script is optimistic: its changes take effect only
if its keys have not changed meanwhile. After such a conflict it goes to the leader, or else runs
again.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias, cast
from weakref import WeakValueDictionary

import msgspec

from impl.consensus.node.requests import Answer, Done, NotDone, Outcome, outcome_of
from impl.machine import Failure, Result, decode_result
from impl.store.data.database import MAX_RESULT_BYTES, TOO_MUCH
from impl.store.data.preconditions import CLOCK_AHEAD, conditional
from impl.store.redis.command_actions import REVISION, Place, Script, pack
from impl.store.redis.commands.data import (
    COMMANDS,
    Operation,
    Refused,
    number,
    shown,
    wrong_number,
)
from impl.store.redis.replies import Rendered
from impl.store.redis.script_workers import Ask, Job, ScriptResult, WorkerPool, digest, key_query
from spec.state import Index

log = logging.getLogger("impl.redis.scripts")

ATTEMPTS = 100
"""The maximum number of runs of a script whose keys other clients keep changing."""
WAIT_FOR_KEY_S = 5.0
"""How long a script waits for others that use the same key."""
LEVELS = (logging.DEBUG, logging.INFO, logging.INFO, logging.WARNING)
"""The levels of ``redis.log``."""
FLAGS = {b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"}
"""The flags that a script may declare in its first line."""
MAX_KNOWN = 1000
MAX_KNOWN_BYTES = 16 << 20
"""The limits of the script cache, which evicts the least recently used."""
MAX_EFFECTS_BYTES = 24 << 20
"""The limit on the changes of a script and its reply together, which share a log entry."""
CONFLICT = NotDone("other clients kept changing the keys of the script", "TRYAGAIN")

_WRITES = {name.encode() for name, command in COMMANDS.items() if command.writes}
_QUOTED_WORD = re.compile(rb"""['"](\w+)['"]""")

Request: TypeAlias = Callable[[Sequence[Any], Answer], None]
"""The signature of ``Node.read`` and ``Node.write``."""


@dataclass(slots=True)
class _Cached:
    source: bytes
    writes: bool
    """A guess: whether it names a command that writes, or has written before."""


@dataclass(eq=False)
class Scripts:
    """Caches and runs the scripts of one node."""

    workers: WorkerPool
    read: Request
    query: Callable[[object], Result]
    write: Request
    max_value: int
    memory: Callable[[], tuple[int, int]] = lambda: (0, 0)
    """Returns the quota and its usage."""
    is_clock_ahead: Callable[[], bool] = lambda: False
    leader_prepares: Callable[[], bool] = lambda: False
    """Returns whether the leader's version runs scripts."""

    def __post_init__(self) -> None:
        self._known: dict[bytes, _Cached] = {}
        self._turns: WeakValueDictionary[bytes, asyncio.Lock] = WeakValueDictionary()
        """Serialises scripts with the same first argument, which would make each other retry."""

    # --- Where a script runs --------------------------------------------------------------------

    def may_run_at_leader(self, action: Script) -> bool:
        """Return whether a script may be part of a prepared batch."""
        if action.place is Place.HERE or action.is_management or not self.leader_prepares():
            return False
        try:
            return action.place is Place.LEADER or not self.workers.is_slow(self.job(action))
        except Refused:
            return True  # the error becomes its result

    def needs_log(self, action: Script) -> bool:
        """Guess whether a script needs a log entry. A wrong guess only costs time."""
        try:
            job = self.job(action)
        except Refused:
            return False
        cached = self._known.get(job.name)
        writes = job.may_write and cached is not None and cached.writes
        return writes or action.call is not None or action.place is Place.LEADER

    def size_of(self, action: Script) -> int:
        """Return the bytes of a script's text and arguments."""
        cached = self._known.get(b"".join(action.args[1:2]).lower())
        return sum(map(len, action.args)) + (len(cached.source) if cached else 0)

    # --- Running a script at this node ----------------------------------------------------------

    async def run(self, action: Script) -> Outcome:
        """Handle SCRIPT, EVAL or a related command. After ``CONFLICT``, the leader may run it."""
        try:
            if action.is_management:
                return _done(await self._manage(action.args))
            job = self.job(action)
        except Refused as refused:
            return _done(refused.failure)
        is_conflict_cheap = self.leader_prepares() and not self.workers.is_slow(job)
        if is_conflict_cheap or not self.needs_log(action):
            return await self._evaluate(job, action)
        turn = self._turns.setdefault(b"".join(action.args[3:4]), asyncio.Lock())
        try:
            async with asyncio.timeout(WAIT_FOR_KEY_S):
                await turn.acquire()
        except TimeoutError:
            return CONFLICT
        try:
            return await self._evaluate(job, action)
        finally:
            turn.release()

    async def _evaluate(self, job: Job, action: Script) -> Outcome:
        """Run a script optimistically: retry if a key it read changes before its writes apply."""
        known = {job.database: job.keys}
        for _ in range(ATTEMPTS):
            computed = await self._compute(job, action, known)
            if not isinstance(computed, ScriptResult):
                return computed
            condition = computed.condition
            if not computed.changes and action.call is None:
                was_read_atomically = len(condition) == sum(map(len, known.values()))
                if was_read_atomically or self.query(("exec", condition, [])) is not None:
                    return _done(_reply(job, computed.reply))
            elif (written := await self._commit(job, action, computed)) != CONFLICT:
                return written
            if self.leader_prepares():
                break
            known = {}
            for key, _, *other in condition:
                known.setdefault(other[0] if other else 0, []).append(key)
        return CONFLICT

    async def _compute(
        self, job: Job, action: Script, known: dict[int, list[bytes]]
    ) -> ScriptResult | Outcome:
        """Read the known keys and run a script on them; return an outcome if either fails."""
        queries = [key_query(number, keys) for number, keys in known.items()]
        outcome = await outcome_of(partial(self.read, [("revision",), *queries]))
        if not isinstance(outcome, Done):
            return outcome
        revision, *found = cast(list[Any], outcome.results)
        action.revisions = revision, revision
        job.found = [(*item, x) for item, x in zip(known.items(), found, strict=True)]
        job.time_us = time_us(self.query)
        was_clock_ahead = self.is_clock_ahead()
        job.quota, job.used_bytes = self.memory()
        computed = await self.workers.compute(job, asking(self.query, action.answer))
        if isinstance(computed, Failure):
            return _done(computed)
        if computed.has_unix_time and was_clock_ahead:
            return NotDone(CLOCK_AHEAD, "TRYAGAIN")
        log_notes(computed)
        _note_reads(action, job, computed.read_keys)
        if computed.changes and job.name in self._known:
            self._known[job.name].writes = True
        return computed

    async def _commit(self, job: Job, action: Script, computed: ScriptResult) -> Outcome:
        """Write a script's changes, unless one of its keys has changed."""
        guarded: Operation = ("exec", computed.condition, [effects_of(computed, action.call)])
        commands = [REVISION, with_limits(guarded, computed, job), REVISION]
        written = await outcome_of(partial(self.write, commands))
        if not isinstance(written, Done):
            return written
        before, result, after = written.results
        action.revisions = cast(int, before), cast(int, after)
        if result is None:
            return CONFLICT
        return _done(logged_reply(action, job, result[0]) if isinstance(result, list) else result)

    # --- The cache ------------------------------------------------------------------------------

    def job(self, action: Script) -> Job:
        """Parse EVAL or a related command, and cache its script. Raise ``Refused``."""
        args = action.args
        name = args[0].lower()
        if len(args) < 3:
            raise Refused(wrong_number(name.decode()))
        count = number(args[2])
        if count > len(args) - 3:
            raise _refused("Number of keys can't be greater than number of args")
        if count < 0:
            raise _refused("Number of keys can't be negative")
        if name.startswith(b"evalsha"):
            if (cached := self._known.get(args[1].lower())) is None:
                raise Refused(Failure("NOSCRIPT", "No matching script. Please use EVAL."))
            source = cached.source
        else:
            source = args[1]
        name = self._cache(source)
        source, only_reads = without_shebang(source)
        keys, arguments = args[3 : 3 + count], args[3 + count :]
        may_write = not (only_reads or args[0].lower().endswith(b"_ro"))
        job = Job(source, keys, arguments, may_write, self.max_value, name, action.database)
        # A SESSION CALL may be retried on any node, including one that cannot handle
        # pre-rendered replies, so it always uses RESP2.
        job.protocol = 2 if action.call else action.protocol
        job.quota, job.used_bytes = self.memory()
        return job

    def _cache(self, source: bytes) -> bytes:
        """Cache a script as the most recently used, and return its digest."""
        name, known = digest(source), self._known
        if name in known:
            known[name] = known.pop(name)
            return name
        known[name] = _Cached(source, not _WRITES.isdisjoint(_QUOTED_WORD.findall(source.lower())))
        size = sum(len(cached.source) for cached in known.values())
        while len(known) > MAX_KNOWN or size > MAX_KNOWN_BYTES:
            size -= len(known.pop(next(iter(known))).source)
        return name

    async def _manage(self, args: list[bytes]) -> Result:
        """Handle SCRIPT LOAD, EXISTS and FLUSH for this node; clients reload after NOSCRIPT."""
        match args[1].upper():
            case b"LOAD":
                source = args[2]
                check = b"do return end " + without_shebang(source)[0]  # compiled but not executed
                computed = await self.workers.compute(Job(check, [], [], False, 0), self.query)
                if isinstance(computed, Failure):
                    return computed
                return decode_result(computed.reply) or self._cache(source)
            case b"EXISTS":
                return [int(name.lower() in self._known) for name in args[2:]]
        self._known.clear()  # FLUSH
        return "OK"


def without_shebang(source: bytes) -> tuple[bytes, bool]:
    """Return a script without its ``#!lua flags=...``, and whether that makes it read-only."""
    if not source.startswith(b"#!"):
        return source, False
    head, end, rest = source.partition(b"\n")
    if not end:
        raise _refused("Invalid script shebang")
    engine, *options = head.split()
    if engine != b"#!lua":
        raise _refused(f"Unexpected engine in script shebang: {shown(engine)}")
    flags: set[bytes] = set()
    for option in options:
        if not option.startswith(b"flags="):
            raise _refused(f"Unknown lua shebang option: {shown(option)}")
        flags |= set(option.removeprefix(b"flags=").split(b",")) - {b""}
    if unknown := flags - FLAGS:
        raise _refused(f"Unexpected flag in script shebang: {shown(min(unknown))}")
    return end + rest, b"no-writes" in flags  # keep the newline, to preserve line numbers


def asking(query: Callable[[object], Result], answer: Callable[[list[bytes]], bytes]) -> Ask:
    """Return a function that answers a worker's questions, about data and about the node."""

    def ask(question: Operation) -> Result:
        match question:
            case ["answer", args]:
                return answer(cast(list[bytes], args))
        return query(question)

    return ask


def time_us(query: Callable[[object], Result]) -> int:
    """Return the time that a script sees, in microseconds."""
    seconds, rest_us = cast(list[bytes], query(("time",)))
    return 1_000_000 * int(seconds) + int(rest_us)


def log_notes(computed: ScriptResult) -> None:
    """Write what a script has passed to ``redis.log`` to this node's log."""
    for level, text in computed.notes:
        log.log(LEVELS[level], "script: %s", shown(text))


def effects_of(
    computed: ScriptResult, call: tuple[int, int, int] | None, *, is_cached: bool = False
) -> Operation:
    """Return a script's changes, with its reply so that a retried request gets the same one."""
    read_keys = [("echo", computed.read_keys)] if is_cached else []
    effects: Operation = ("exec", [], [("echo", computed.reply), *read_keys, *computed.changes])
    returned = len(computed.reply) + (sum(map(len, computed.read_keys)) if is_cached else 0)
    if returned > min(MAX_RESULT_BYTES, MAX_EFFECTS_BYTES - sum(map(len, computed.changes))):
        effects = ("fail", TOO_MUCH.code, TOO_MUCH.text)
    return effects if call is None else ("session_call", *call, effects)


def with_limits(operation: Operation, computed: ScriptResult, job: Job) -> bytes:
    """Encode an operation that has a script's changes, with the preconditions of these."""
    changes = [*map(msgspec.msgpack.decode, computed.changes)]
    return conditional(pack(operation), changes, job.max_value)


def logged_reply(action: Script, job: Job, result: Result) -> Result:
    """Return a script's reply, given the result of ``effects_of``; note the keys that it read."""
    if not isinstance(result, list) or not isinstance(result[0], bytes):
        return result
    if len(result) > 1 and isinstance(result[1], list):  # no change has a list as its result
        _note_reads(action, job, cast(list[bytes], result[1]))
    return _reply(job, result[0])


def _note_reads(action: Script, job: Job, read_keys: Sequence[bytes]) -> None:
    if action.is_cached and read_keys:  # Redis tracks the declared keys
        action.cached_keys = [*job.keys, *read_keys]


def _reply(job: Job, reply: bytes) -> Result:
    """Decode the reply of a Lua script."""
    result = decode_result(reply)
    return cast(Result, Rendered(cast(bytes, result))) if job.protocol == 3 else result


def _done(result: Any) -> Done:
    return Done([result], Index(0))


def _refused(text: str) -> Refused:
    return Refused(Failure("ERR", text))
