"""EVAL and related commands: Lua scripts whose effects are one log entry.

The node that receives a script reads its keys and runs it in a worker process
(``impl.scripting.lua``). The script's changes become one command, like a transaction, which takes
effect if the keys have not changed meanwhile; otherwise the script runs again. So no replica runs
scripts, and a script whose process ends early has changed nothing.

A script may use undeclared keys: the worker then queries the node, and waits.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias, cast
from weakref import WeakValueDictionary

import msgspec

from impl.clock.local import monotonic
from impl.machine import Failure, Result, decode_result
from impl.node.requests import Answer, Done, NotDone, Outcome, Unknown, outcome_of
from impl.redis.command_actions import REVISION, Script
from impl.redis.commands.data import Operation, Refused, number, shown, within, wrong_number
from impl.redis.replies import Rendered
from impl.store.preconditions import CLOCK_AHEAD, conditional
from spec.state import Index

log = logging.getLogger(__name__)

MAX_SECONDS = 2.0
"""How long a script may run."""
ATTEMPTS = 100
"""The maximum number of runs of a script whose keys other clients keep changing."""
LONG_S = 0.05
"""A script that takes longer runs in a separate worker the next time."""
WAIT_FOR_KEY_S = 5.0
"""How long a script waits for others that use the same key."""
LEVELS = (logging.DEBUG, logging.INFO, logging.INFO, logging.WARNING)
"""The levels of ``redis.log``."""
FLAGS = {b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"}
"""The flags that a script may declare in its first line."""
STOPPED = Failure("TRYAGAIN", "SHUTDOWN this node is shutting down")
MAX_KNOWN = 1000
MAX_KNOWN_BYTES = 16 << 20
"""The limits of the script cache, which evicts the least recently used."""


Ask: TypeAlias = Callable[[Operation], Result]
"""Queries the node's store while a script runs, or asks for the reply to a local command."""


class Job(msgspec.Struct, array_like=True):
    """A script to be run."""

    source: bytes
    keys: list[bytes]
    arguments: list[bytes]
    may_write: bool
    max_value: int
    name: bytes = b""
    """Its SHA-1 digest."""
    database: int = 0
    protocol: int = 2
    """The client's version of RESP."""
    found: list[tuple[int, list[bytes], Any]] = []
    """The results of ``key_query``: database, keys, result."""
    time_us: int = 0
    """The cluster time, in microseconds."""
    quota: int = 0
    used_bytes: int = 0
    """The node's ``maxmemory`` and its usage, which bound the worker's copy of the keys."""


class ScriptResult(msgspec.Struct, array_like=True):
    """The outcome of a script."""

    reply: bytes
    """The output of ``encode_result``. For a RESP3 client it wraps the encoded reply."""
    changes: list[msgspec.Raw]
    """Operations of ``KeyValueStore``, in order."""
    condition: list[Any]
    """The keys that the script read, each in the form of ``unchanged``."""
    notes: list[tuple[int, bytes]]
    """The levels and messages of the script's calls to ``redis.log``."""
    question: tuple[Any, ...] | None = None
    """If set, the script is waiting for the result of this query, and the other fields are unused.
    """
    read_keys: list[bytes] = []
    """The keys of the read-only commands that the script called."""
    has_unix_time: bool = False
    """Whether it gave an absolute deadline, even one that changed nothing."""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ScriptResult).decode


def digest(source: bytes) -> bytes:
    """Return the SHA-1 digest by which a script is known."""
    return hashlib.sha1(source, usedforsecurity=False).hexdigest().encode()


class Process:
    """A worker process that runs one script at a time. It is started on first use."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._reader: asyncio.StreamReader
        self._writer: asyncio.StreamWriter
        self._turn = asyncio.Lock()
        self._is_stopped = False
        self.took_s = 0.0
        """The duration of the last script."""

    async def _start(self) -> None:
        path = filter(None, (str(Path(__file__).parents[2]), os.environ.get("PYTHONPATH")))
        ours, theirs = socket.socketpair()
        with theirs:
            # The event loop's subprocess API forks, which is slow if the node uses much memory.
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "impl.scripting.lua"],  # -P: not the working directory
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                env=os.environ | {"PYTHONPATH": os.pathsep.join(path)},
            )
        self._reader, self._writer = await asyncio.open_connection(sock=ours)

    async def compute(self, job: Job, ask: Ask) -> ScriptResult | Failure:
        """Run a script; return a failure if the worker ends first."""
        async with self._turn:
            if self._is_stopped:
                return STOPPED
            try:
                if self._process is None:
                    await self._start()
                began_at = monotonic()
                try:
                    computed = await self._round_trip(job)
                    while computed.question is not None:
                        computed = await self._round_trip(ask(computed.question))
                finally:
                    self.took_s = monotonic() - began_at
                return computed
            except (EOFError, OSError) as error:
                code, cause = self._kill(), error
            except BaseException:
                self._kill()  # the worker still awaits a reply, so it cannot be reused
                raise
        if code is None and isinstance(cause, EOFError | ConnectionError):  # ``close`` ended it
            return STOPPED
        if code == -signal.SIGPROF:
            text = f"the script was stopped after {MAX_SECONDS:g} s of CPU time"
            return Failure("ERR", f"{text}: it has changed nothing")
        return Failure(
            "ERR", f"the script was not executed: its worker process exited ({code}, {cause})"
        )

    async def _round_trip(self, message: Job | Result) -> ScriptResult:
        data = _encode(message)
        self._writer.write(len(data).to_bytes(4) + data)
        size = int.from_bytes(await self._reader.readexactly(4))
        return _decode(await self._reader.readexactly(size))

    def close(self) -> None:
        """End the worker for good. Clients may send its unfinished scripts to another node."""
        self._is_stopped = True
        self._kill()

    def _kill(self) -> int | None:
        """Kill the worker, if there is one, and return its exit code."""
        if self._process is None:
            return None
        self._writer.close()
        self._process.kill()
        code, self._process = self._process.wait(), None
        return code


class WorkerPool:
    """Two workers, one of them for scripts that were slow the last time.

    So a short script, such as the release of a lock, does not wait behind a long one.
    """

    def __init__(self, quick: Process | None = None, slow: Process | None = None) -> None:
        self._quick = quick or Process()
        self._slow = slow or Process()
        self._long: set[bytes] = set()

    async def compute(self, job: Job, ask: Ask) -> ScriptResult | Failure:
        """Run a script in the worker that suits it."""
        name = digest(job.source)
        process = self._slow if name in self._long else self._quick
        computed = await process.compute(job, ask)
        self._long.discard(name)
        if process.took_s > LONG_S:
            if len(self._long) == MAX_KNOWN:
                self._long.pop()
            self._long.add(name)
        return computed

    def close(self) -> None:
        """Kill both workers."""
        self._quick.close()
        self._slow.close()


Request: TypeAlias = Callable[[Sequence[Any], Answer], None]
"""The signature of ``Node.read`` and ``Node.write``."""


@dataclass(eq=False)
class Scripts:
    """Caches and runs the scripts of one node."""

    process: Process | WorkerPool
    read: Request
    query: Callable[[object], Result]
    write: Request
    max_value: int
    memory: Callable[[], tuple[int, int]] = lambda: (0, 0)
    """Returns the quota and its usage."""
    is_clock_ahead: Callable[[], bool] = lambda: False

    def __post_init__(self) -> None:
        self._known: dict[bytes, bytes] = {}
        self._turns: WeakValueDictionary[bytes, asyncio.Lock] = WeakValueDictionary()
        """Serialises scripts with the same first argument, which would make each other retry."""

    async def run(self, action: Script) -> Outcome:
        """Handle SCRIPT, EVAL or a related command."""
        args, call = action.args, action.call
        try:
            if args[0].upper() == b"SCRIPT":
                return _done(await self._manage(args))
            job = self._job(args)
            # A SESSION CALL may be retried on any node, including one that cannot handle
            # pre-rendered replies, so it always uses RESP2.
            job.database, job.protocol = action.database, 2 if call else action.protocol
        except Refused as refused:
            return _done(refused.failure)
        turn = self._turns.setdefault(b"".join(args[3:4]), asyncio.Lock())
        try:
            async with asyncio.timeout(WAIT_FOR_KEY_S):
                await turn.acquire()
        except TimeoutError:
            return NotDone("too many scripts wait for the same key", "TRYAGAIN")
        try:
            return await self._evaluate(job, action)
        finally:
            turn.release()

    async def _evaluate(self, job: Job, action: Script) -> Outcome:
        """Run a script optimistically: retry if a key it read changes before its writes apply."""
        call = action.call

        def ask(question: Operation) -> Result:
            match question:
                case ["answer", args]:
                    return action.answer(cast(list[bytes], args))
            return self.query(question)

        known = {job.database: job.keys}
        for _ in range(ATTEMPTS):
            queries = [key_query(number, keys) for number, keys in known.items()]
            outcome = await outcome_of(partial(self.read, [("revision",), *queries]))
            if not isinstance(outcome, Done):
                return outcome
            revision, *found = cast(list[Any], outcome.results)
            action.revisions = revision, revision
            job.found = [(*item, x) for item, x in zip(known.items(), found, strict=True)]
            seconds, rest_us = cast(list[Any], self.query(("time",)))
            job.time_us = 1_000_000 * int(seconds) + int(rest_us)
            was_clock_ahead = self.is_clock_ahead()
            job.quota, job.used_bytes = self.memory()
            computed = await self.process.compute(job, ask)
            if isinstance(computed, Failure):
                return _done(computed)
            if computed.has_unix_time and was_clock_ahead:
                return NotDone(CLOCK_AHEAD, "TRYAGAIN")
            for level, text in computed.notes:
                log.log(LEVELS[level], "script: %s", shown(text))
            if action.is_cached and computed.read_keys:  # Redis tracks the declared keys
                action.cached_keys = [*job.keys, *computed.read_keys]
            condition = computed.condition
            if not computed.changes and call is None:
                was_read_atomically = len(condition) == sum(map(len, known.values()))
                if was_read_atomically or self.query(("exec", condition, [])) is not None:
                    return _reply(job, computed.reply)
            else:
                written = await self._commit(action, computed)
                match written:
                    case Done(results=[[[bytes(reply), *_]]]):
                        return _reply(job, reply)
                    case Done(results=[[failure]] | [Failure() as failure]):
                        return _done(failure)
                    case NotDone() | Unknown():
                        return written
            known = {}
            for key, _, *other in condition:
                known.setdefault(other[0] if other else 0, []).append(key)
        return NotDone("other clients kept changing the keys of the script", "TRYAGAIN")

    async def _commit(self, action: Script, computed: ScriptResult) -> Outcome:
        """Write a script's changes, with its reply so that a retried request gets the same one."""
        change: Operation = ("exec", [], [("echo", computed.reply), *computed.changes])
        if action.call is not None:
            change = ("session_call", *action.call, change)
        changes = [*map(msgspec.msgpack.decode, computed.changes)]
        command = _encode(("exec", computed.condition, [change]))
        commands = [REVISION, conditional(command, changes, self.max_value), REVISION]
        written = await outcome_of(partial(self.write, commands))
        if not isinstance(written, Done):
            return written
        before, result, after = written.results
        action.revisions = cast(int, before), cast(int, after)
        return _done(result)

    def _job(self, args: list[bytes]) -> Job:
        """Parse EVAL or a related command."""
        name = args[0].lower()
        if len(args) < 3:
            raise Refused(wrong_number(name.decode()))
        count = number(args[2])
        if count > len(args) - 3:
            raise _refused("Number of keys can't be greater than number of args")
        if count < 0:
            raise _refused("Number of keys can't be negative")
        if name.startswith(b"evalsha"):
            source = self._known.get(args[1].lower())
            if source is None:
                raise Refused(Failure("NOSCRIPT", "No matching script. Please use EVAL."))
        else:
            source = args[1]
        name = self._cache(source)
        source, only_reads = without_shebang(source)
        keys, arguments = args[3 : 3 + count], args[3 + count :]
        may_write = not (only_reads or args[0].lower().endswith(b"_ro"))
        return Job(source, keys, arguments, may_write, self.max_value, name)

    def _cache(self, source: bytes) -> bytes:
        """Cache a script as the most recently used, and return its digest."""
        name, known = digest(source), self._known
        known.pop(name, None)
        known[name] = source
        while len(known) > MAX_KNOWN or sum(map(len, known.values())) > MAX_KNOWN_BYTES:
            del known[next(iter(known))]
        return name

    async def _manage(self, args: list[bytes]) -> Result:
        """Handle SCRIPT LOAD, EXISTS and FLUSH for this node; clients reload after NOSCRIPT."""
        match args[1].upper():
            case b"LOAD":
                source = args[2]
                check = b"do return end " + without_shebang(source)[0]  # compiled but not executed
                computed = await self.process.compute(Job(check, [], [], False, 0), self.query)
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


def key_query(database: int, keys: Sequence[bytes]) -> Operation:
    """Return the query for the revisions, TTLs and values of these keys."""
    left: Operation = ("exec", [], [within(database, ("pttl", key)) for key in keys])
    revisions, values = (within(database, (name, *keys)) for name in ("revisions", "mget"))
    return ("exec", [], [revisions, left, values])


def _reply(job: Job, reply: bytes) -> Done:
    """Decode the reply of a Lua script, and wrap it as the outcome of a successful request."""
    result: Any = decode_result(reply)
    return _done(Rendered(result) if job.protocol == 3 else result)


def _done(result: Any) -> Done:
    return Done([result], Index(0))


def _refused(text: str) -> Refused:
    return Refused(Failure("ERR", text))
