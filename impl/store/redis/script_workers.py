"""The processes that run Lua scripts (``scripting.lua``), and the messages to and from them.

A script may use undeclared keys: its worker then queries the node, and waits.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, TypeAlias

import msgspec

from impl.machine import Failure, Result
from impl.store.redis.commands.data import Operation, within

MAX_SECONDS = 2.0
"""The CPU time that a script may take."""
QUICK_S = 0.1
"""The same in the worker for quick scripts, for which the leader's writes wait."""
LONG_S = 0.05
"""A script that takes longer runs in a separate worker the next time."""
STOPPED = Failure("TRYAGAIN", "SHUTDOWN this node is shutting down")
TIMED_OUT = Failure(
    "ERR", f"the script was stopped after {MAX_SECONDS:g} s of CPU time: it has changed nothing"
)
MAX_SLOW = 1000
"""How many slow scripts are remembered."""
MIN_COPIED_BYTES = 32 << 20
"""The lowest limit on a worker's copy of keys. It leaves room for the largest read and write."""

Ask: TypeAlias = Callable[[Operation], Result]
"""Queries the node's store while a script runs, or asks for the reply to a local command."""


class Job(msgspec.Struct, array_like=True):
    """A script to be run. Followers send it to the leader, so add fields only at the end."""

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
    max_seconds: float = MAX_SECONDS
    max_copied_bytes: int = MIN_COPIED_BYTES
    """The limits on CPU time and on that copy, which the node that runs the script sets."""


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
    cpu_s: float = 0.0


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ScriptResult).decode


def digest(source: bytes) -> bytes:
    """Return the SHA-1 digest by which a script is known."""
    return hashlib.sha1(source, usedforsecurity=False).hexdigest().encode()


class Process:
    """A worker process that runs one script at a time. It is started on first use."""

    is_ready = False
    """Whether the worker has completed its start."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._reader: asyncio.StreamReader
        self._writer: asyncio.StreamWriter
        self._turn = asyncio.Lock()
        self._is_stopped = False
        self.took_s = 0.0
        """The CPU time of the last script."""

    async def _start(self) -> None:
        path = filter(None, (str(Path(__file__).parents[3]), os.environ.get("PYTHONPATH")))
        ours, theirs = socket.socketpair()
        with theirs:
            # The event loop's subprocess API forks, which is slow if the node uses much memory.
            self._process = subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    "-m",
                    "impl.store.scripting.lua",
                ],  # -P: not the working directory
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
                computed = await self._round_trip(job)
                while computed.question is not None:
                    computed = await self._round_trip(ask(computed.question))
                self.took_s, self.is_ready = computed.cpu_s, True
                return computed
            except (EOFError, OSError) as error:
                code, cause = self._kill(), error
            except BaseException:
                self._kill()  # the worker still awaits a reply, so it cannot be reused
                raise
        if code is None and isinstance(cause, EOFError | ConnectionError):  # ``close`` ended it
            return STOPPED
        if code == -signal.SIGPROF:
            self.took_s = job.max_seconds
            return TIMED_OUT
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
        self.is_ready = False
        self._writer.close()
        self._process.kill()
        code, self._process = self._process.wait(), None
        return code


class WorkerPool:
    """Two workers, one of them for slow scripts.

    So a short script, such as the release of a lock, does not wait behind a long one.
    """

    def __init__(self, quick: Process | None = None, slow: Process | None = None) -> None:
        self._quick = quick or Process()
        self._slow = slow or Process()
        self._long: set[bytes] = set()
        self._queues = {self._quick: asyncio.Lock(), self._slow: asyncio.Lock()}
        """Scripts that are not urgent wait here, so an urgent one waits for at most one of them."""
        self._starting: asyncio.Task[object] | None = None
        self.max_copied_bytes = MIN_COPIED_BYTES

    @property
    def is_ready(self) -> bool:
        """Whether the worker for quick scripts has started."""
        return self._quick.is_ready

    def start(self) -> None:
        """Start the worker for quick scripts in the background."""
        if self._starting is None or self._starting.done():
            empty = Job(b"", [], [], False, 0)
            self._starting = asyncio.create_task(self._quick.compute(empty, lambda _: None))

    def is_slow(self, job: Job) -> bool:
        """Return whether a script was slow the last time."""
        return bool(self._long) and digest(job.source) in self._long

    def note_slow(self, job: Job) -> None:
        """Remember that a script was slow."""
        if len(self._long) == MAX_SLOW:
            self._long.pop()
        self._long.add(digest(job.source))

    async def compute(
        self, job: Job, ask: Ask, *, is_urgent: bool = False
    ) -> ScriptResult | Failure:
        """Run a script in the worker that suits it."""
        if not self.is_slow(job):
            async with nullcontext() if is_urgent else self._queues[self._quick]:
                computed = await self.compute_if_quick(job, ask)
            if computed != TIMED_OUT:
                return computed
        async with nullcontext() if is_urgent else self._queues[self._slow]:
            return await self._compute_in(self._slow, MAX_SECONDS, job, ask)

    async def compute_if_quick(self, job: Job, ask: Ask) -> ScriptResult | Failure:
        """Run an urgent script; return ``TIMED_OUT`` if it takes more than ``QUICK_S``."""
        return await self._compute_in(self._quick, QUICK_S, job, ask)

    async def _compute_in(
        self, process: Process, max_seconds: float, job: Job, ask: Ask
    ) -> ScriptResult | Failure:
        job.max_seconds = max_seconds
        job.max_copied_bytes = max(self.max_copied_bytes, MIN_COPIED_BYTES)
        computed = await process.compute(job, ask)
        if process.took_s > LONG_S:
            self.note_slow(job)
        elif self._long:
            self._long.discard(digest(job.source))
        return computed

    def close(self) -> None:
        """Kill both workers."""
        self._quick.close()
        self._slow.close()


def key_query(database: int, keys: Sequence[bytes]) -> Operation:
    """Return the query for the revisions, TTLs and values of these keys."""
    left: Operation = ("exec", [], [within(database, ("pttl", key)) for key in keys])
    revisions, values = (within(database, (name, *keys)) for name in ("revisions", "mget"))
    return ("exec", [], [revisions, left, values])
