"""A dataclass as a state machine.

A command in the log is a *batch*: the calls that one member made in one iteration of its event
loop, under one serial number of its session. So a batch that is sent again is executed once.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any
from zlib import crc32

import msgspec
from msgspec.msgpack import Decoder, decode, encode

from impl.embedding import result_encoding
from impl.embedding.base_state_machine import SLICE_BYTES, Application, is_local
from impl.embedding.internal_state import Coordination
from impl.embedding.schema import NOW_MS, Command, Schema
from impl.machine import Result
from impl.store.sessions import Packed, Sessions

log = logging.getLogger(__name__)

Call = tuple[str, int, bytes]
"""The name of a command, the number of its arguments, and their encoding."""
OPEN_SESSION = encode((0, 0, 0, []))
BUILTIN = {f".{name}": c for name, c in Schema(Coordination).commands.items()}
"""The commands of ``Coordination``, under names that no method has."""
for _name, _command in BUILTIN.items():
    _command.name = _name

_decode_batch = Decoder(tuple[int, int, int, list[Call]]).decode


class _Head(msgspec.Struct):
    """The part of a snapshot that precedes the fields of the object."""

    time_ms: int
    sessions: tuple[int, list[Packed]]
    coordination: Coordination
    changed: list[str]
    """The fields that do not have their default, so that another version must not drop them."""
    nested: list[str]


class ObjectMachine(Application):
    """The user's object, with the sessions of its callers."""

    KIND = "Replicated"
    RESULTS_ARE_BINDING = False

    def __init__(self, schema: Schema) -> None:
        super().__init__()
        self.schema = schema
        self.state: Any = schema.kind()
        self.coordination = Coordination()
        self.time_ms = 0
        self.on_change: Callable[[], None] = lambda: None
        signatures = sorted((n, c.versions, c.result_version) for n, c in schema.commands.items())
        self.version = f"{crc32(encode(signatures)):x}"
        self._sessions = Sessions()
        self._ran_after: dict[str, int] = {}
        """For each command, the last check before it ran."""
        self._checked_index = 0

    def _execute(self, time_ms: int, commands: Sequence[bytes]) -> list[Result]:
        self.time_ms = time_ms = max(self.time_ms, time_ms)
        outer = NOW_MS.set(time_ms)
        try:
            replies = [
                self._sessions.call(time_ms, session, serial, oldest, partial(self._run, calls))
                if session
                else self._sessions.open(time_ms)
                for session, serial, oldest, calls in map(_decode_batch, commands)
            ]
        finally:
            NOW_MS.reset(outer)
        self.on_change()
        return replies

    def _run(self, calls: list[Call]) -> Result:
        """Run a batch of command calls until their results reach the size limit of a reply.

        The caller submits the remaining calls again.
        """
        replies: list[Result] = []
        commands, size, checksum = self.schema.commands, 0, self.results or 0
        for name, count, data in calls:
            if (command := commands.get(name)) is not None:
                self._ran_after[name] = self._checked_index
                reply = self.invoke(command, self.state, count, data)
            elif name in BUILTIN:
                reply = ObjectMachine.invoke(self, BUILTIN[name], self.coordination, count, data)
            else:
                raise LookupError(
                    f"the log has the command {name}, which {self.schema.name} lacks in this "
                    "process: run a version that has it"
                )
            replies.append(reply)
            checksum = crc32(
                result_encoding.RAISED if reply[:1] == result_encoding.RAISED else reply, checksum
            )
            if (size := size + len(reply)) > result_encoding.MAX_BYTES:
                break
        if self.results is not None:
            self.results = checksum
        return replies

    def invoke(self, command: Command, target: object, count: int, data: bytes) -> bytes:
        """Run one command, and return its encoded result or exception."""
        args = command.decode(count, data)
        try:
            value = command.run(target, args)
        except BaseException as error:
            if is_local(error):
                raise
            return result_encoding.of_exception(command, error)
        return result_encoding.of_value(command, value)

    def checked(self, index: int) -> None:
        super().checked(index)
        self._checked_index = index

    def suspects(self, after: int) -> str:
        return ", ".join(sorted(name for name, index in self._ran_after.items() if index >= after))

    def parts(self) -> Iterator[tuple[str, bytes]]:
        """Yield each field's encoding by name, so code versions compare their shared fields."""
        self.schema.check_attributes(self.state)
        for name, version in self.schema.versions.items():
            part = f"field {name}:{version:x}"
            for piece in self.schema.pieces(self.state, name):
                yield part, piece

    def _chunks(self) -> Iterator[bytes]:
        """Yield one MessagePack array: the head, and a map of the fields."""
        schema, state = self.schema, self.state
        schema.check_attributes(state)
        changed = [n for n in schema.fields if getattr(state, n) != getattr(schema.initial, n)]
        head = _Head(self.time_ms, self._sessions.pack(), self.coordination, changed, schema.nested)
        chunk = bytearray(b"\x92" + encode(head) + b"\xde" + len(schema.fields).to_bytes(2))
        for name in schema.fields:
            chunk += encode(name)
            for piece in schema.pieces(state, name):
                chunk += piece
                if len(chunk) >= SLICE_BYTES:
                    yield bytes(chunk)
                    chunk.clear()
        yield bytes(chunk)

    def _restore(self, chunks: Iterable[bytes]) -> None:
        schema, state = self.schema, self.schema.kind()
        head, fields = decode(b"".join(chunks), type=tuple[_Head, dict[str, msgspec.Raw]])
        if lost := [name for name in head.changed if name not in schema.fields]:
            raise LookupError(
                f"the snapshot has data in the field {lost[0]}, which {schema.name} lacks"
            )
        for path in head.nested:
            if path not in schema.nested and path.partition(".")[0] in head.changed:
                log.warning("%s.%s is in the snapshot, but not in this code", schema.name, path)
        for name in fields.keys() & schema.fields.keys():
            try:
                object.__setattr__(state, name, decode(fields[name], type=schema.fields[name]))
            except msgspec.ValidationError as error:
                raise TypeError(
                    f"{schema.name}.{name} had another type when the snapshot was taken: {error}"
                ) from None
        self.state, self.coordination, self.time_ms = state, head.coordination, head.time_ms
        self._sessions.unpack(*head.sessions)
        self.on_change()
