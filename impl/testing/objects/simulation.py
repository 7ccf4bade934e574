"""A user's replicated object on simulated members, behind methods that block."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any, Concatenate, Self, Unpack, cast

from impl.embedding.classes.schema import Schema
from impl.embedding.options import Options
from impl.embedding.replicated import Replicated
from impl.testing.monitors.every_run import simulate
from impl.testing.objects.misuse_detection import StrictMachine
from impl.testing.simulator.clusters import Cluster
from impl.testing.simulator.nodes import EmbeddedNode

Use = Callable[[Replicated[Any]], Awaitable[object]]

SETTINGS: Options = {"snapshot_entries": 8, "request_timeout": 30, "heartbeat": 0.1}
"""Snapshots are frequent, so that short tests restore some."""


class _StrictReplicated[S](Replicated[S]):
    _machine_type = StrictMachine

    def _evaluate[R](self, query: Callable[[S], R], time_ms: int) -> R:
        machine = cast(StrictMachine, self._object)
        before = machine.image(machine.state)
        try:
            return super()._evaluate(query, time_ms)
        finally:
            if machine.image(machine.state) != before:
                machine.report("a read has changed the object: only a @command may")


class ObjectNode[S](EmbeddedNode[Replicated[S]]):
    """Runs a program that embeds a ``Replicated``."""

    kind: type[S]
    is_strict = True

    @property
    def state_machine(self) -> object:
        return self.host._object.state

    def _create(self, **flags: Any) -> Replicated[S]:
        host = (_StrictReplicated if self.is_strict else Replicated)(self.kind, **flags)
        if isinstance(machine := host._object, StrictMachine):
            machine.report = self._loop.errors.append
        return host

    @property
    def _is_removed(self) -> bool:
        return hasattr(self, "host") and self.host._is_removed

    def _on_exit(self, reason: str | None) -> None:
        super()._on_exit(None if self._is_removed else reason)

    async def call[R](self, begin: Callable[[], Awaitable[R]]) -> R:
        """Run a coroutine in the process, which outlives the removal of its member."""
        return await (begin() if self._is_removed else super().call(begin))

    async def use(self, use: Use) -> object:
        """Make a ``request`` with the member of the current process."""
        return await self.request(partial(use, self.host))


class _Objects[S](Cluster[ObjectNode[S]]):
    def _create(self, member: int, port: int) -> ObjectNode[S]:
        return ObjectNode(self.loop, self._disks, member, f"n{member}-{port}")


class Simulation[S]:
    """Members of a replicated object, with simulated time, network and disks; use it in ``with``.

    One seed always gives the same run, and time passes only inside these methods. They raise
    ``AssertionError`` if a member stops, or, if ``strict``, when a command makes a mistake.
    """

    def __init__(
        self,
        kind: type[S],
        members: int = 3,
        *,
        seed: int = 0,
        strict: bool = True,
        **options: Unpack[Options],
    ) -> None:
        self._kind: type[S] = Schema(kind).kind
        self._size, self._seed, self._is_strict = members, seed, strict
        self._options: dict[str, Any] = {**SETTINGS, **options}
        self._versions: set[type] = {kind}
        self._isolated: set[int] = set()
        self._stack = ExitStack()
        self._nodes: dict[int, ObjectNode[S]] = {}

    def __enter__(self) -> Self:
        """Start all members, and wait until they have a leader."""
        with ExitStack() as stack:
            self._simulation = simulation = stack.enter_context(simulate(self._seed))
            stack.callback(self._release)
            self._cluster = _Objects[S](simulation.loop, simulation.disks, self._size)
            self._nodes = {node.member: node for node in self._cluster.nodes}
            self._cluster.for_each_node(self._configure)
            simulation.run(self._cluster.start())
            self._stack = stack.pop_all()
        return self

    def _configure(self, node: ObjectNode[S]) -> None:
        node.kind, node.is_strict = self._kind, self._is_strict
        node.flags |= self._options

    def _release(self) -> None:
        self._nodes = {}
        vars(self).pop("_cluster", None)

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _node(self, member: int) -> ObjectNode[S]:
        if not self._nodes:
            raise RuntimeError("this Simulation is not running: use it inside `with`")
        if member not in self._nodes:
            raise ValueError(f"there is no member {member}, only {sorted(self._nodes)}")
        return self._nodes[member]

    # --- Requests -------------------------------------------------------------------------------

    @property
    def available(self) -> list[int]:
        """The members that run, and are not partitioned off."""
        running = [m for m, node in self._nodes.items() if node.task and not node.host._failure]
        return [member for member in running if member not in self._isolated]

    @property
    def leader(self) -> int:
        """The Raft leader among the available members. Time passes until there is one."""

        async def find() -> int:
            while not (leaders := [m for m in self.available if self._nodes[m].leads]):
                await asyncio.sleep(0.05)
            return leaders[0]

        return self._simulation.run(find(), 60)

    def spawn[R](
        self, member: int, work: Callable[[Replicated[S]], Awaitable[R]]
    ) -> asyncio.Task[R]:
        """Start ``work`` in a member's process. If that crashes, it ends in ``OutcomeUnknown``."""
        node = self._node(member)
        return self._simulation.loop.create_task(node.call(lambda: work(node.host)))

    def result[R](self, task: Awaitable[R]) -> R:
        """Let time pass until a task has ended, and return its result."""
        return self._simulation.run(task)

    def run[R](self, member: int, work: Callable[[Replicated[S]], Awaitable[R]]) -> R:
        """Run ``work`` in a member's process, and return its result."""
        return self.result(self.spawn(member, work))

    def call[**P, R](
        self, method: Callable[Concatenate[S, P], R], /, *args: P.args, **named: P.kwargs
    ) -> R:
        """Call a command at an available member, if possible one with its version of the class."""
        member = self._any(self.members_with(method))
        name, node = getattr(method, "__name__", ""), self._nodes[member]
        if any(getattr(kind, name, None) is method for kind in self._versions):
            method = getattr(node.kind, name, method)
        return self.run(member, lambda replicated: replicated.call(method, *args, **named))

    def members_with(self, method: Callable[..., object]) -> list[int]:
        """Return the available members whose version of the class has this very command."""
        return [m for m in self.available if method in self._nodes[m].host._commands]

    def _last_call_ms(self) -> int:
        """Return the time at which the last command has run, in a strict simulation."""
        machines = [cast(StrictMachine, node.host._object) for node in self._nodes.values()]
        return max(machine.called_at_ms for machine in machines)

    def read[R](self, query: Callable[[S], R]) -> R:
        """Read at some available member."""
        return self.run(self._any(), lambda replicated: replicated.read(query))

    def _any(self, preferred: Sequence[int] = ()) -> int:
        self._node(1)
        if not self.available:
            raise ValueError("no member is available")
        return self._simulation.loop.random.choice(preferred or self.available)

    def wait(self, seconds: float) -> None:
        """Let time pass."""
        self._simulation.run(asyncio.sleep(seconds), seconds + 1)

    # --- Faults ---------------------------------------------------------------------------------

    def crash(self, member: int) -> None:
        """Cut a member's power: it loses its memory, and what was not fsynced."""
        self._node(member).lose_power()

    def stop(self, member: int) -> None:
        """Let a member leave its ``async with``."""
        self.result(self._node(member).stop())

    def start(self, member: int, kind: type[Any] | None = None, **options: Unpack[Options]) -> None:
        """Start a member, with another version of the class or other settings if given.

        A new number joins. Its ``members`` are all that have been started so far.
        """
        if member not in self._nodes:
            self._nodes[member] = self._cluster.prepare(member)
        node = self._nodes[member]
        if kind is not None:
            if node.task is not None:
                raise ValueError(f"member {member} is running: stop it before its upgrade")
            node.kind = Schema(kind).kind
            self._versions.add(kind)
        node.flags |= {"members": self._cluster.members()} | cast(dict[str, Any], options)
        node.start()
        self.wait(0.01)

    def address(self, member: int) -> str:
        """Return a member's address, for ``add_member``."""
        return str(self._node(member).process.settings.peer_address)

    def partition(self, *members: int) -> None:
        """Cut these members off from the others, in place of any earlier partition."""
        inside = {str(self._node(member)) for member in members}
        outside = {str(node) for node in self._nodes.values()} - inside
        self._isolated = set(members)
        self._simulation.loop.cut = {w for a in inside for b in outside for w in ((a, b), (b, a))}

    def heal(self) -> None:
        """End the partition."""
        self.partition()
