"""Servers on simulated machines: they are started again, as a supervisor does, and watched."""

from __future__ import annotations

import logging
import shutil
from asyncio import Event, Task, TimerHandle
from collections.abc import Callable
from pathlib import Path
from random import Random

from impl.clock.local import LoopClock
from impl.conditions import Problem
from impl.config.address import ConfigError
from impl.config.settings import configure
from impl.member import open_directory
from impl.node.node import Observer
from impl.redis.scripts import Lanes
from impl.server.server import Server
from impl.storage.files import StorageError
from tests.soak.faults import SETTINGS, ask
from tests.support.redis_commands import InProcess
from tests.world.disk import Disk, Disks
from tests.world.loop import Machine
from tests.world.network import NetworkLoop

BEGINS_MS = 1_700_000_000_000
REST_S = 0.5
"""After which a supervisor starts again what has ended."""
EXPLAINED = (
    *("Input/output error", "No space left", "File too large", "no room", "is full"),
    "upgrade this node",
)
"""A node may end because its disk fails, or its version is too old. Else it is wrong."""


class Clock(LoopClock):
    """The clocks of one machine: that of the world, and one that may be wrong."""

    def __init__(self, loop: NetworkLoop, node: Node) -> None:
        self.random = Random(loop.random.random())
        self.call_soon = loop.call_soon
        self._loop = loop
        self._node = node
        self._looked, self._passed = loop.time(), loop.time()

    def now(self) -> float:
        """Seconds, which may be longer or shorter than those of others."""
        looked, self._looked = self._looked, self._loop.now
        self._passed += (self._looked - looked) * self._node.speed
        return self._passed

    def call_later(self, delay_s: float, call: Callable[[], None]) -> TimerHandle:
        """Measured with the same clock."""
        return self._loop.call_later(delay_s / self._node.speed, call)

    def wall_ms(self) -> int:
        """Milliseconds since 1970, as this machine believes."""
        return BEGINS_MS + int(1000 * self._loop.time()) + self._node.wrong_ms


class Node:
    """A member that is started again and again."""

    def __init__(
        self,
        loop: NetworkLoop,
        member: int,
        members: str,
        place: Path,
        disks: Disks | None = None,
        *,
        joins: bool = False,
        clients: int = 0,
    ) -> None:
        """Without ``disks``, its files lie on that of this machine, and it cannot lose power."""
        self.member = member
        self.clients = clients or 7000 + member
        self.wrong_ms = 0
        self.speed = 1.0
        """Of its monotonic clock."""
        self.place = place / f"n{member}-{self.clients}"
        self.place.mkdir()
        if disks is not None:
            disks.settle(self.place)
        self.disk = Disk(Random(loop.random.random()))
        self.data = self.place / "data"
        self._loop = loop
        self._disks = disks
        self.flags = {
            "member": str(member),
            "members": members,
            "data_dir": str(self.data),
            "listen_clients": f"127.0.0.1:{self.clients}",
            "join": str(joins).lower(),
            **SETTINGS,
        }
        self._past: list[object] = []
        """What dead processes had in memory: kept, so that nothing more happens with it."""
        self.is_spoilt = False
        """Was something done to it for which it may end?"""
        self.is_up = False
        """Is it meant to run?"""
        self.observe: Observer | None = None
        """Is told of each step of the rules."""
        self.task: Task[str | None] | None = None
        """It runs."""
        self.machine = Machine(str(self), loop, self.disk)

    def __str__(self) -> str:
        """As others call it."""
        return f"n{self.member}"

    def problems(self) -> dict[str, Problem]:
        """What its status says, by kind."""
        return {problem.kind: problem for problem in self.server.status().problems}

    async def ask(self, *words: str) -> object:
        """Its reply to a command; an error as its text, and nothing if it gives none."""
        reply = await ask(self, *words)
        return str(reply) if isinstance(reply, Exception) else reply

    # --- Its process ----------------------------------------------------------------------------

    def start(self) -> None:
        """Begin a new life."""
        self.is_up = True
        self.machine = Machine(str(self), self._loop, self.disk)
        self.machine.begin(self._run)

    def _run(self) -> None:
        try:
            settings = configure(self.flags, {}, None).settings
            storage = open_directory(settings)
            try:
                clock, scripts = Clock(self._loop, self), Lanes(InProcess(), InProcess())
                self.server = Server(
                    settings, storage, lambda: settings, clock, self._on_step, scripts
                )
            except BaseException:
                storage.close()
                raise
        except (ConfigError, StorageError) as error:
            self._ended(str(error))
            return
        self.storage = storage
        self._stop = Event()
        self.task = self._loop.create_task(self.server.run(self._stop))
        self.task.add_done_callback(lambda task: self._ended(task.result()))

    def _on_step(self, *step: object) -> None:
        if self.observe is not None:
            self.observe(*step)

    def _ended(self, reason: str | None) -> None:
        """The process has ended by itself, or at SIGTERM: then there is no reason."""
        machine, self.task, self.reason = self.machine, None, reason
        machine.is_dead = True
        self._past.append(machine)  # a file that its threads have left open would be written to
        if reason is not None:
            logging.critical("ended: %s", reason)
            if not (self.is_spoilt or any(words in reason for words in EXPLAINED)):
                self._loop.errors.append(f"n{self.member} has ended: {reason}")
            self._loop.call_later(REST_S, self._start_again, machine, context=self._loop.outside)

    def _start_again(self, ended: Machine) -> None:
        if self.is_up and self.machine is ended:
            self.start()

    async def stop(self) -> None:
        """As SIGTERM does."""
        self.is_up = False
        if self.task is not None:
            self.machine.begin(self._stop.set)
            await self.task

    def kill(self) -> None:
        """As SIGKILL does: what the process has not written is lost."""
        self.is_up = False
        if self.task is not None:
            self.machine.is_dead = True
            for end in [end for end in self._loop.connections if end.machine is self.machine]:
                end.vanish()
            self.server.member.disk.close()
            self.storage.close()
            self._past.append((self.server, self.task))
            self.task = None

    # --- Its files ------------------------------------------------------------------------------

    def lose_power(self, *, are_names_durable: bool) -> None:
        """Kill it, and lose what was not synchronised."""
        self.kill()
        left = self.place.with_suffix(".left")
        self._disks.cut(left, self.place, are_names_durable=are_names_durable)
        self._put(left)

    def copy(self) -> Path:
        """A copy of all data, as it is; the node may run."""
        copy = self.place.with_suffix(".copy")
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(self.place, copy)
        return copy

    def restore(self, copy: Path) -> None:
        """Put a copy in the place of the data."""
        self._put(copy)

    def remove(self, name: str) -> None:
        """Remove a file or a folder of its directory, for good."""
        path = self.data / name
        shutil.rmtree(path) if path.is_dir() else path.unlink()
        self._disks.note_names(path.parent)
        self.is_spoilt = True

    def empty(self, name: str) -> None:
        """Cut a file of its directory off, as ``>`` does in a shell."""
        (self.data / name).write_bytes(b"")
        self._disks.settle(self.data / name)
        self.is_spoilt = True

    def settle(self) -> None:
        """Let the disk have all files as they are."""
        self._disks.settle(self.place)

    def wipe(self) -> None:
        """Remove all data."""
        self.is_spoilt = False
        shutil.rmtree(self.data, ignore_errors=True)
        self.settle()

    def _put(self, content: Path) -> None:
        shutil.rmtree(self.place)
        content.rename(self.place)
        self.settle()
