"""Let any call of the operating system fail, with an error that its manual names.

The n-th call from one line of the product fails with a chance in proportion to 1/n, as in
``points``. So a rare call fails about as often as a frequent one, and no list says which matter.
"""

from __future__ import annotations

import builtins
import fcntl
import io
import os
import sys
import threading
from collections import Counter
from collections.abc import Callable
from errno import EADDRNOTAVAIL, EAGAIN, EIO, EMFILE, ENFILE, ENOBUFS, ENOLCK, ENOMEM, ENOSPC
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any, NamedTuple
from unittest.mock import patch

import apsw

from impl.testing.simulator.clusters import Cluster
from impl.testing.simulator.filesystem import Disks, SqliteFile
from impl.testing.simulator.network import NetworkLoop
from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE, Machine

FIRST_CHANCE = 0.01
SPELLS_S = 0, 0, 0, 0.2, 2
"""How long an error goes on, in every call of that machine which can have it."""
NO_THREAD = "can't start new thread"


def _os_error(number: int) -> Exception:
    return OSError(number, os.strerror(number))


class SystemCall(NamedTuple):
    """A function that can fail."""

    owner: object
    name: str
    errors: tuple[int, ...]
    exception: Callable[[int], Exception] = _os_error
    is_about_file: bool = True
    """Whether its first argument is a file, which has to be one of the simulation."""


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
    *(
        SystemCall(SqliteFile, name, (EIO,), lambda number: apsw.IOError(os.strerror(number)))
        for name in ("xRead", "xWrite", "xTruncate", "xFileSize")
    ),
    SystemCall(Disks, "xOpen", OPENING, lambda n: apsw.CantOpenError(os.strerror(n)), False),
    SystemCall(NetworkLoop, "create_connection", CONNECTING, is_about_file=False),
    SystemCall(NetworkLoop, "create_server", CONNECTING, is_about_file=False),
    SystemCall(threading.Thread, "start", (EAGAIN,), lambda _: RuntimeError(NO_THREAD), False),
)
"""``filesystem`` has the failures of fsync, and ``network`` those of open connections."""


class FailingCalls:
    """Fails calls of the nodes of a cluster while ``is_active``, until the simulation ends."""

    def __init__(
        self, cluster: Cluster[Any], is_active: Callable[[], bool], note: Callable[[str], None]
    ) -> None:
        self._cluster, self._loop = cluster, cluster.loop
        self._root = f"{cluster._disks.root}/"
        self._is_active, self._note = is_active, note
        self._random = Random(cluster.loop.random.random())
        self._counts: Counter[tuple[str, str]] = Counter()
        self._spells: dict[str, tuple[int, float]] = {}
        """By the name of a machine: an error, and until when it goes on."""
        for call in CALLS:
            cluster.loop.cleanup.enter_context(patch.object(call.owner, call.name, self._of(call)))

    def _of(self, call: SystemCall) -> Callable[..., Any]:
        original = getattr(call.owner, call.name)

        def may_fail(*arguments: Any, **keywords: Any) -> Any:
            machine = CURRENT_MACHINE.get()
            if machine is not None and self._is_active() and self._is_established(machine):
                caller = _caller(sys._getframe(1))
                if caller and (not call.is_about_file or self._is_simulated(*arguments[:1])):
                    self._draw(call, machine, caller)
            return original(*arguments, **keywords)

        return may_fail

    def _is_established(self, machine: Machine) -> bool:
        """Return whether it is a node that has run before. The checks look at its last process."""
        nodes = self._cluster.nodes
        return any(node.machine is machine and hasattr(node, "process") for node in nodes)

    def _is_simulated(self, file: object = "") -> bool:
        if isinstance(file, int):
            file = os.readlink(f"/proc/self/fd/{file}")
        return str(file.path if isinstance(file, SqliteFile) else file).startswith(self._root)

    def _draw(self, call: SystemCall, machine: Machine, caller: str) -> None:
        """Raise the error of a spell that still lasts, or sometimes a new one."""
        number, until = self._spells.get(machine.name, (0, 0))
        if self._loop.now >= until or number not in call.errors:
            self._counts[call.name, caller] += 1
            if self._random.random() * self._counts[call.name, caller] >= FIRST_CHANCE:
                return
            number, lasts_s = self._random.choice(call.errors), self._random.choice(SPELLS_S)
            self._spells[machine.name] = number, self._loop.now + lasts_s
            failure = f"{call.name}() in {caller} fails at {machine.name}"
            self._note(f"{failure}: {os.strerror(number)}, for {lasts_s} s")
        machine.has_failed_calls = True
        machine.failures.add(NO_THREAD if number == EAGAIN else os.strerror(number))
        raise call.exception(number)


def _caller(frame: FrameType | None) -> str:
    """Return the line of the product that makes a call; "" if the simulator makes it."""
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if module.partition(".")[0] not in sys.stdlib_module_names:
            is_product = module.startswith("impl.") and not module.startswith("impl.testing")
            return f"{frame.f_code.co_qualname}:{frame.f_lineno}" if is_product else ""
        frame = frame.f_back
    return ""
