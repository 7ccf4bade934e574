"""Let any call of the operating system fail, with an error that its manual names.

The n-th call from one place in the product fails with a chance in proportion to 1/n, as in
``points``, and the very first calls with a higher one. So a rare call fails at least as often as a
frequent one, and no list says which matter.
"""

import builtins
import fcntl
import io
import os
import sys
import threading
from collections import Counter
from collections.abc import Callable
from errno import EADDRNOTAVAIL, EAGAIN, EIO, EMFILE, ENFILE, ENOBUFS, ENOLCK, ENOMEM, ENOSPC, EPIPE
from functools import partial
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any, NamedTuple
from unittest.mock import patch

import apsw

from impl.testing.simulator.clusters import Cluster
from impl.testing.simulator.filesystem import Disks, SqliteFile
from impl.testing.simulator.network import NetworkLoop
from impl.testing.simulator.nodes import Node
from impl.testing.simulator.scripts import InProcess
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE, Loop, Machine

CHANCE_AT_START = 0.015
"""That of each call while a node opens its files. It tries again at once, so no check notices."""
SHARE_OF_CALLS = 0.4
"""So many of the functions fail in one example. With all, no cluster would get far."""
FIRST_CHANCE, RARE_CHANCE = 0.015, 0.6
"""The n-th call fails with a chance of ``FIRST_CHANCE / n + RARE_CHANCE / n²``."""
SPELLS_S = *5 * [0], 0.2, 0.2, 2
"""How long an error goes on, in the calls of that machine which can have it."""
SPELL_SHARES = 1, 0.2
"""How many of them fail. A process that is at a limit gets some descriptors, and not others."""
NO_THREAD = "can't start new thread"


def _os_error(number: int) -> Exception:
    return OSError(number, os.strerror(number))


def _sqlite_error(number: int) -> Exception:
    return (apsw.FullError if number == ENOSPC else apsw.IOError)(os.strerror(number))


class SystemCall(NamedTuple):
    """A function that can fail."""

    owner: object
    name: str
    errors: tuple[int, ...]
    exception: Callable[[int], Exception] = _os_error
    is_about_file: bool = True
    """Whether its first argument is a file, which has to be one of the simulation."""


MOST_AT_START = 10
"""How many calls fail before a process runs. A start that makes thousands would never succeed."""
OPENING = EIO, EMFILE, ENFILE, ENOMEM
CONNECTING = EMFILE, ENFILE, ENOBUFS, ENOMEM, EADDRNOTAVAIL
CALLS = (
    *(SystemCall(owner, "open", OPENING) for owner in (builtins, io, os)),
    *(SystemCall(os, name, OPENING) for name in ("scandir", "listdir")),
    *(SystemCall(os, name, (EIO, ENOMEM)) for name in ("stat", "lstat", "fstat", "chmod", "chown")),
    *(SystemCall(os, name, (EIO,)) for name in ("read", "pread", "ftruncate", "rmdir")),
    *(SystemCall(os, name, (EIO, ENOSPC)) for name in ("write", "pwrite", "mkdir")),
    *(SystemCall(Path, name, (EIO, ENOMEM)) for name in ("rename", "unlink")),
    SystemCall(fcntl, "flock", (ENOLCK,)),
    *(SystemCall(SqliteFile, name, (EIO,), _sqlite_error) for name in ("xRead", "xFileSize")),
    *(SystemCall(SqliteFile, n, (EIO, ENOSPC), _sqlite_error) for n in ("xWrite", "xTruncate")),
    SystemCall(Disks, "xOpen", OPENING, lambda n: apsw.CantOpenError(os.strerror(n)), False),
    SystemCall(NetworkLoop, "create_connection", CONNECTING, is_about_file=False),
    SystemCall(NetworkLoop, "create_server", CONNECTING, is_about_file=False),
    SystemCall(threading.Thread, "start", (EAGAIN,), lambda _: RuntimeError(NO_THREAD), False),
    SystemCall(Loop, "start_default_thread", (EAGAIN,), lambda _: RuntimeError(NO_THREAD), False),
    SystemCall(InProcess, "_converse", (EMFILE, ENOMEM, EPIPE), is_about_file=False),
)
"""``filesystem`` has the failures of fsync, and ``network`` those of open connections."""
OF_OPEN_FILES = (
    *(SystemCall(io.FileIO, name, (EIO,)) for name in ("read", "readall", "readinto")),
    SystemCall(io.FileIO, "write", (EIO, ENOSPC)),
)
"""Python's file objects call the system from C, so each gets failing methods when it is opened."""
SMALL_BUFFER = 2
"""The simulation's files are so small that with the usual buffer, only a flush would write."""


class FailingCalls:
    """Fails calls of a cluster's nodes: at each start, while ``is_active``, and of a ``victim``."""

    def __init__(
        self, cluster: Cluster[Any], is_active: Callable[[], bool], note: Callable[[str], None]
    ) -> None:
        self._cluster, self._loop = cluster, cluster.loop
        self._root = f"{cluster._disks.root}/"
        self._is_active, self._note = is_active, note
        self._random = Random(cluster.loop.random.random())
        self._counts: Counter[tuple[str, str]] = Counter()
        self._at_start: Counter[Machine] = Counter()
        self._spells: dict[str, tuple[int, float, float]] = {}
        """By the name of a machine: an error, until when it goes on, and in which share."""
        self._chosen = [c for c in CALLS + OF_OPEN_FILES if self._random.random() < SHARE_OF_CALLS]
        self.victim: Node | None = None
        for call in CALLS:
            cluster.loop.cleanup.enter_context(patch.object(call.owner, call.name, self._of(call)))

    def _of(self, call: SystemCall) -> Callable[..., Any]:
        original = getattr(call.owner, call.name)

        def may_fail(*arguments: Any, **keywords: Any) -> Any:
            machine = CURRENT_MACHINE.get()
            is_ours = machine and (not call.is_about_file or self._is_simulated(*arguments[:1]))
            if not (machine and is_ours and (caller := _caller(sys._getframe(1)))):
                return original(*arguments, **keywords)
            self._counts[call.name, caller] += 1
            if number := self._draw(call, machine, caller):
                machine.has_failed_calls = True
                machine.failures.add(NO_THREAD if number == EAGAIN else os.strerror(number))
                raise call.exception(number)
            result = original(*arguments, **keywords)
            return self._failing(result) if isinstance(result, io.IOBase) else result

        return may_fail

    def _failing(self, file: Any) -> Any:
        """Return a file that was just opened, with reads and writes that may fail."""
        if isinstance(file, io.BufferedWriter) and self._random.random() < SHARE_OF_CALLS:
            file = io.BufferedWriter(file.detach(), SMALL_BUFFER)
        buffer = getattr(file, "buffer", file)
        raw = getattr(buffer, "raw", buffer)
        for call in OF_OPEN_FILES:
            setattr(raw, call.name, partial(self._of(call), raw))
        return file

    def _is_simulated(self, file: object = "") -> bool:
        if isinstance(file, io.FileIO):
            return True  # only the simulation's files get failing methods
        if isinstance(file, int):
            file = os.readlink(f"/proc/self/fd/{file}")
        return str(file.path if isinstance(file, SqliteFile) else file).startswith(self._root)

    def _draw(self, call: SystemCall, machine: Machine, caller: str) -> int:
        """Return the error of a spell that still lasts, sometimes a new one, or else 0."""
        random, count = self._random, self._counts[call.name, caller]
        node = next((each for each in self._cluster.nodes if each.machine is machine), None)
        if node is not None and node.task is None and not machine.is_dead:
            if random.random() >= CHANCE_AT_START or self._at_start[machine] == MOST_AT_START:
                return 0
            self._at_start[machine] += 1
            return random.choice(call.errors)
        if node is None or not (node is self.victim or self._is_active()):
            return 0
        number, until, share = self._spells.get(machine.name, (0, 0, 0))
        if self._loop.now < until and number in call.errors and random.random() < share:
            return number
        may_begin = node is self.victim or call in self._chosen
        if not may_begin or random.random() >= FIRST_CHANCE / count + RARE_CHANCE / count**2:
            return 0
        number, lasts_s = random.choice(call.errors), random.choice(SPELLS_S)
        self._spells[machine.name] = number, self._loop.now + lasts_s, random.choice(SPELL_SHARES)
        failure = f"{call.name}() in {caller} fails at {machine.name}"
        self._note(f"{failure}: {os.strerror(number)}, for {lasts_s} s")
        return number


def _caller(frame: FrameType | None) -> str:
    """Return the line of the product that makes a call, and the function in which that work began.

    One helper serves many operations, each of which has to handle its errors. A call of the
    simulator itself gives "".
    """
    frames = []
    while frame is not None and frame.f_code is not Loop._run.__code__:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("impl.") and not module.startswith("impl.testing"):
            frames.append(frame)
        elif not (frames or module == Loop.__module__ or _is_of_python(module)):
            break
        frame = frame.f_back
    if not frames:
        return ""
    first, last = frames[0], frames[-1]
    return f"{first.f_code.co_qualname}:{first.f_lineno} for {last.f_code.co_qualname}"


def _is_of_python(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names
