"""Check that concurrent calls of a replicated object run as often as their outcomes say.

The members tell in which order the commands have run, and a plain object repeats that. A call that
has returned must be one of these runs, between its start and its end, and with the same outcome.
Each other run needs a call whose outcome is unknown.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any, NamedTuple

from impl.embedding.classes.commands import Call, Command
from impl.embedding.objects.dataclass_state_machine import ObjectMachine
from impl.embedding.replicated import Replicated
from impl.testing.objects.plain_objects import PlainObject, is_of_command, is_same, outcome_of
from impl.testing.objects.simulation import ObjectNode
from impl.testing.observation.outcomes import CALL, Outcome
from impl.testing.observation.taps import tap
from impl.testing.simulator.clusters import Cluster


class UserCall(NamedTuple):
    """A command with its arguments."""

    method: Callable[..., Any]
    args: tuple[Any, ...]
    named: Mapping[str, Any]

    def __str__(self) -> str:
        named = (f"{name}={value!r}" for name, value in self.named.items())
        return f"{self.method.__name__}({', '.join([*map(repr, self.args), *named])})"


class _Run(NamedTuple):
    encoded: Call
    time_ms: int


@dataclass(eq=False)
class _Operation:
    encoded: Call
    first: int
    """How many runs there were when it began."""
    end: float = inf
    """How many there were when it returned, if it has."""
    outcome: object = None


class CallHistory:
    """The calls from now on. Every member must restart before the first."""

    def __init__(self, cluster: Cluster[ObjectNode[Any]], plain: PlainObject) -> None:
        self._plain = plain
        self._calls: dict[Call, UserCall] = {}
        self._operations: list[_Operation] = []
        """Those that have not been refused."""
        self._runs: list[_Run] = []
        self.last_index: int = max(node.raft.applied_index for node in cluster.nodes)
        """The log index of the last run."""
        self._recorder: ObjectMachine | None = None
        """The machine that was the first to apply that entry."""
        for node in cluster.nodes:
            node.on_start.append(partial(self._watch, node))

    def _watch(self, node: ObjectNode[Any], _: object) -> None:
        machine = node.host._object

        def invoke(
            original: Callable[..., bytes], command: Command, target: object, form: int, data: bytes
        ) -> bytes:
            if machine.entry_index() > self.last_index:
                self.last_index, self._recorder = machine.entry_index(), machine
            if machine.entry_index() == self.last_index and machine is self._recorder:
                self._runs.append(_Run((command.name, form, data), machine.now_ms))
            return original(command, target, form, data)

        tap(machine, "invoke", invoke)

    async def call(self, call: UserCall, own: Replicated[Any]) -> None:
        """Make a call at a member, and record its outcome unless that is unknown."""
        encoded = own._commands[call.method].encode(call.args, dict(call.named))
        self._calls[encoded] = call
        self._operations.append(operation := _Operation(encoded, len(self._runs)))
        try:
            operation.outcome = await own.call(call.method, *call.args, **call.named)
        except Exception as error:
            if not is_of_command(error):
                if CALL.outcome(error) is Outcome.NOT_DONE:
                    self._operations.remove(operation)
                raise
            operation.outcome = error
        operation.end = len(self._runs)

    def check(self) -> None:
        """Repeat the runs on the plain object, and compare. Raises ``AssertionError``."""
        unexplained = dict(enumerate(map(self._repeat, self._runs)))
        for operation in sorted(self._operations, key=lambda each: (each.end, each.first)):
            is_unknown = operation.end == inf
            fitting = (
                position
                for position, expected in unexplained.items()
                if operation.first <= position < operation.end
                and self._runs[position].encoded == operation.encoded
                and (is_unknown or is_same(operation.outcome, expected))
            )
            if (position := next(fitting, None)) is not None:
                del unexplained[position]
            elif not is_unknown:
                raise AssertionError(
                    f"the cluster gave {operation.outcome!r} for {self._calls[operation.encoded]}, "
                    "which a plain object does not"
                )
        for position in unexplained:
            call = self._calls[self._runs[position].encoded]
            raise AssertionError(f"{call} has run twice, or although it raised Unavailable")

    def _repeat(self, run: _Run) -> object:
        self._plain.time_ms = run.time_ms
        return outcome_of(partial(self._plain.call, *self._calls[run.encoded]))
