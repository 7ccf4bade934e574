"""A user's object without a cluster: the fast form of its tests, and their reference."""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from impl.embedding.classes import result_encoding
from impl.embedding.classes.commands import NOW_MS
from impl.embedding.classes.schema import Schema
from impl.embedding.codec.comparison import difference
from impl.machine import restore_at_once
from impl.testing.objects.misuse_detection import StrictMachine
from impl.testing.simulator.virtual_time_loop import EPOCH_MS

schema_of = cache(Schema)


class PlainObject:
    """One copy, on which each call runs once. A mistake of a command raises ``AssertionError``."""

    def __init__(self, kind: type) -> None:
        self.time_ms = EPOCH_MS
        """What ``now()`` returns."""
        self._mistakes: list[str] = []
        self._machine = self._create(kind)

    def _create(self, kind: type) -> StrictMachine:
        machine = StrictMachine(schema_of(kind))
        machine.report = self._mistakes.append
        return machine

    @property
    def state(self) -> Any:
        return self._machine.state

    def copy_of_state(self) -> Any:
        return self._machine.schema.copy(self.state)

    def call(
        self, method: Callable[..., Any], args: tuple[Any, ...], named: Mapping[str, Any]
    ) -> Any:
        """Return the result of a command, or raise its exception, as a member would."""
        machine, schema = self._machine, self._machine.schema
        names = [name for name in schema.commands if getattr(schema.kind, name) is method]
        name = names[0] if names else getattr(method, "__name__", "")  # of another version
        if (command := schema.commands.get(name)) is None:
            raise TypeError(f"{method!r} is not a @command of {schema.name}")
        _, form, data = command.encode(args, dict(named))

        def invoke() -> bytes:
            NOW_MS.set(self.time_ms)
            return machine.invoke(command, machine.state, form, data)

        reply = machine.environment.new_context().run(invoke)
        if self._mistakes:
            raise AssertionError(self._mistakes[0])
        return result_encoding.unpack(command, reply)

    def upgrade(self, kind: type) -> None:
        """Continue with another version of the class, from a snapshot."""
        self._machine.time_ms = self.time_ms
        chunks, self._machine = self._machine.snapshot(), self._create(kind)
        restore_at_once(self._machine, chunks)


def outcome_of(call: Callable[[], object]) -> object:
    """Return the result of a command or its own exception, and raise any other."""
    try:
        return call()
    except Exception as error:
        if not is_of_command(error):
            raise
        return error


def is_of_command(error: Exception) -> bool:
    """Return whether a command has raised an exception, and not the library."""
    return any(result_encoding.NOTE in note for note in getattr(error, "__notes__", ()))


def is_same(outcome: object, expected: object) -> bool:
    """Return whether two results are equal, or two exceptions have one class."""
    if type(outcome) is not type(expected):
        return False
    return isinstance(outcome, Exception) or difference(outcome, expected) is None
