"""What a command of a client asks for, and how the reply is made from the result.

``Write`` goes through the log. ``Read`` is asked of the state machine once this node has confirmed
that its state is recent. ``Local`` needs neither. ``Script`` is for ``impl/redis/scripts.py``
and ``Admin`` for the node itself.

The node carries out several actions of one kind at once. It asks for the ``command`` or ``query``
of an action when all actions of another kind before it have been answered.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias, cast

import msgspec

from impl.machine import Result
from impl.redis.change_stream import Xread, found
from impl.redis.commands.data import Operation, unchanged
from impl.redis.replies import NO_ARRAY, OK, encode
from impl.store.preconditions import conditional

pack = msgspec.msgpack.Encoder().encode
"""An operation as the log has it."""
CHEAP = {"get", "exists", "strlen", "type", "pttl", "ttl", "pexpiretime", "expiretime"}


class Local(msgspec.Struct, frozen=True):
    """Answered already, or by this connection when the reply is due."""

    reply: bytes | Callable[[], bytes]
    """A long reply is only then made, so that thousands of them neither wait nor take memory."""
    close: bool = False
    """Close the connection when the reply is sent."""
    follows: bool = False
    """From now on, the client is told when the leader changes."""

    def render(self) -> bytes:
        """The reply."""
        return self.reply if isinstance(self.reply, bytes) else self.reply()


class Admin(msgspec.Struct, frozen=True):
    """``RAFT words...``: for the node, whose reply is sent as it is."""

    words: list[bytes]


class _Asking(msgspec.Struct, eq=False):
    protocol: int

    def render(self, result: Result) -> bytes:
        """The reply for the result, or for the failure to get one."""
        return encode(result, self.protocol)


class Script(_Asking):
    """EVAL and related commands: the node reads and writes for them; the result is the reply."""

    database: int
    words: list[bytes]
    answer: Callable[[list[bytes]], bytes]
    """Tells the reply to a command that is not on data, if a script calls one."""
    call: tuple[int, int, int] | None = None
    """What makes it a numbered request."""


class Queued(Script):
    """SCRIPT within a transaction: done at once, but EXEC tells the reply."""

    reply: bytes = b""

    def render(self, result: Result) -> bytes:
        """Keep the reply."""
        self.reply = super().render(result)
        return b"+QUEUED\r\n"


class Later(msgspec.Struct, frozen=True):
    """The words of a command behind an EXEC that may select another database, or not."""

    words: list[bytes]


class Write(_Asking):
    """To be replicated; its result is the reply."""

    packed: bytes
    """The operation, as the log has it."""

    @property
    def command(self) -> bytes:
        """What goes into the log."""
        return self.packed


class Grow(Write):
    """A write that builds a value which is longer than the command."""


class Read(_Asking):
    """To be asked of the state machine; its result is the reply."""

    query: Operation
    """What ``KeyValueStore.query`` takes."""

    @property
    def is_cheap(self) -> bool:
        """Whether it looks at one key and copies no value, so that every node may evaluate it."""
        match self.query:
            case ("in", _, (name, _)) | (name, _):
                return name in CHEAP
        return False


class Told(Read):
    """What the store has at a key, told in another way; nil if there is nothing."""

    tell: Callable[[bytes], object]

    def render(self, result: Result) -> bytes:
        """The reply for the value."""
        told = self.tell(result) if isinstance(result, bytes) else result
        return encode(told, self.protocol)


class Between(Write):
    """A read that stands between writes: it goes through the log with them, and costs no round."""

    read: Read

    def render(self, result: Result) -> bytes:
        """The reply for the result, which is that of a transaction."""
        return self.read.render(result[0] if isinstance(result, list) else result)


Watched: TypeAlias = dict[tuple[int, bytes], tuple[int, int]]
"""By database and key: the revision of the key, and that of the store when WATCH came, else -1."""
NOT_KNOWN = (-1, -1)


class Watch(Read):
    """WATCH: which revisions keys have now."""

    keys: list[tuple[int, bytes]]
    watched: Watched

    def render(self, result: Result) -> bytes:
        """OK. A key that is watched twice counts from the first time on."""
        if not isinstance(result, list):
            return super().render(result)
        revisions, now = cast(tuple[list[int], int], result)
        for key, revision in zip(self.keys, revisions, strict=True):
            if self.watched.get(key, NOT_KNOWN) == NOT_KNOWN:
                self.watched[key] = revision, now
        return OK


Step: TypeAlias = Operation | bytes | Queued
"""Of a transaction: an operation of the store, or the reply to a command that needs none."""


class Execute(Write):
    """EXEC: all commands of a transaction, if no watched key has changed."""

    watched: Watched
    steps: list[Step]
    call: tuple[int, int, int] | None
    settle: Callable[[bool], None]
    """Is told whether the transaction was carried out."""
    max_value: int

    @property
    def command(self) -> bytes:
        """What goes into the log: the revisions of the keys are known by now."""
        watched = self.watched.items()
        condition = [unchanged(*key, revision) for key, (revision, _) in watched]
        operations = [step for step in self.steps if isinstance(step, tuple)]
        command = self._pack(("exec", condition, operations))
        missing = [(*key, at) for key, (revision, at) in watched if revision == 0 <= at]
        otherwise = self._pack(("echo", None))
        return conditional(command, operations, self.max_value, missing, otherwise)

    def _pack(self, operation: Operation) -> bytes:
        return pack(operation if self.call is None else ("session_call", *self.call, operation))

    def render(self, result: Result) -> bytes:
        """The replies to all commands, or nil if a watched key has changed."""
        self.settle(isinstance(result, list))
        if not isinstance(result, list):
            is_nil = result is None and self.protocol == 2
            return NO_ARRAY if is_nil else super().render(result)
        results = iter(result)
        replies = [
            step.reply
            if isinstance(step, Queued)
            else step
            if isinstance(step, bytes)
            else encode(next(results), self.protocol)
            for step in self.steps
        ]
        return b"*%d\r\n%b" % (len(replies), b"".join(replies))


class ReadChanges(Read):
    """XREAD. With BLOCK, its query is repeated after each change until it finds one."""

    xread: Xread

    def render(self, result: Result) -> bytes:
        """The changes by stream, or nil if there are none."""
        return self.take(result) or self.nothing()

    def take(self, result: Result) -> bytes | None:
        """The reply, or None if there are no changes yet."""
        if not isinstance(result, list):
            return super().render(result)
        changes = found(self.xread, result)
        self.query = ("exec", [], self.xread.operations)
        if isinstance(changes, dict) and self.protocol == 2:
            return encode([list(item) for item in changes.items()]) if changes else None
        return encode(changes, self.protocol) if changes else None

    def nothing(self) -> bytes:
        """The reply when no change came."""
        return NO_ARRAY if self.protocol == 2 else b"_\r\n"


Action: TypeAlias = Write | Read | Local | Admin | Script
