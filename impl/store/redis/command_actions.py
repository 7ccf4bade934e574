"""Actions: the work that a client's command requires, and how its result becomes a reply.

``Write`` goes through the log. ``Read`` queries the state machine once this node has confirmed that
its state is recent. ``Local`` needs neither. ``Script`` is for
``impl.store.redis.scripts.eval_commands``, and ``Admin`` for the node itself.

A connection executes several actions at once; see ``impl.store.redis.execution.pipeline_batches``.
It takes the ``command`` or ``query`` of an action only when all earlier batches have been answered.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import cast, final

import msgspec

from impl.machine import Result
from impl.store.data.operations import FIRST, OPERATIONS
from impl.store.data.preconditions import conditional, first_version
from impl.store.redis.commands.data import Operation, unchanged
from impl.store.redis.replies import NO_ARRAY, OK, encode
from impl.store.redis.scripts.messages import Job
from impl.store.redis.watching.change_stream import Xread, found

pack = msgspec.msgpack.Encoder().encode
"""Encodes an operation for the log."""
REVISION = pack(("revision",))
CHEAP = {name for name, declaration in OPERATIONS.items() if declaration.is_cheap}


@final
class Local(msgspec.Struct, frozen=True):
    """A command that the connection answers by itself."""

    reply: bytes | Callable[[], bytes]
    """A long reply is built just before it is sent, so that queued replies take no memory."""
    close: bool = False
    """Close the connection when the reply is sent."""
    follows: bool = False
    """Whether the client is notified of leader changes from now on."""

    def render(self) -> bytes:
        """Return the reply."""
        return self.reply if isinstance(self.reply, bytes) else self.reply()


@final
class Admin(msgspec.Struct, frozen=True):
    """A ``RAFT ...`` command. The node's reply is sent unchanged."""

    args: list[bytes]


class _Notes(msgspec.Struct, eq=False, kw_only=True):
    cached_keys: Sequence[bytes] = ()
    """The keys that it reads, if the client is to be notified when they change."""
    deadline: float = inf
    """Set when a batch first begins with it; see ``impl.consensus.node.requests.deadlines``."""


class _Request(_Notes):
    protocol: int

    def render(self, result: Result) -> bytes:
        """Return the reply for a result or a failure."""
        return encode(result, self.protocol)


class Script(_Request):
    """EVAL or a related command, which ``impl.store.redis.scripts.eval_commands`` runs."""

    database: int
    args: list[bytes]
    client: int = 0
    """The ``token`` of its connection."""
    call: tuple[int, int, int] | None = None
    """The session, the serial number and the oldest pending number, for ``SESSION CALL``."""
    is_cached: bool = False
    """Whether running it fills ``cached_keys``."""
    revisions: tuple[int, int] = (0, 0)
    """The store's revision before and after it, once it has run at this node."""
    job: Job | None = None
    """Its arguments, once they are parsed."""

    @property
    def is_management(self) -> bool:
        """Whether it is SCRIPT, which runs no script."""
        return self.args[0].upper() == b"SCRIPT"


class Queued(Script):
    """SCRIPT within a transaction: it runs at once, but its reply is part of EXEC's."""

    reply: bytes = b""

    def render(self, result: Result) -> bytes:
        """Reply QUEUED, and keep the command's real reply for EXEC."""
        self.reply = super().render(result)
        return b"+QUEUED\r\n"


@final
class Unparsed(msgspec.Struct, frozen=True):
    """A command whose parsing waits for an earlier EXEC, which may select another database."""

    args: list[bytes]


class Write(_Request):
    """A command that goes through the log."""

    packed: bytes
    """The encoded operation."""

    @property
    def command(self) -> bytes:
        """The command for the log."""
        return self.packed


class Rewrite(Write):
    """A write, such as APPEND, that can store a value which is longer than the command."""

    operation: Operation


class Read(_Request):
    """A command that queries the state machine."""

    query: Operation
    """The argument of ``KeyValueStore.query``."""

    @property
    def is_cheap(self) -> bool:
        """Whether the read touches one key and copies no value, so it needs no preparation."""
        match self.query:
            case ("in", _, (name, _)) | (name, _):
                return name in CHEAP
        return False

    @property
    def is_in_all_versions(self) -> bool:
        """Whether every member can apply the read, if it goes in the log."""
        return first_version(self.query) == FIRST


class DerivedRead(Read):
    """A read whose reply is derived from a value; nil if the key does not exist."""

    derive: Callable[[bytes], object]

    def render(self, result: Result) -> bytes:
        derived = self.derive(result) if isinstance(result, bytes) else result
        return encode(derived, self.protocol)


class LoggedRead(Write):
    """A read after a write. It joins that log entry, which saves a ReadIndex round."""

    read: Read

    def render(self, result: Result) -> bytes:
        """Return the read's reply, unwrapping the one-command transaction that logged it."""
        return self.read.render(result[0] if isinstance(result, list) else result)


type Watched = dict[tuple[int, bytes], tuple[int, int]]
"""Maps (database, key) to the key's revision and the store's revision at WATCH (-1 if unknown)."""
NOT_KNOWN = (-1, -1)


class Watch(Read):
    """WATCH, which reads the revisions of keys."""

    keys: list[tuple[int, bytes]]
    watched: Watched

    def render(self, result: Result) -> bytes:
        """Record the revisions. A key that is watched twice keeps its first revision."""
        if not isinstance(result, list):
            return super().render(result)
        revisions, now = cast(tuple[list[int], int], result)
        for key, revision in zip(self.keys, revisions, strict=True):
            if self.watched.get(key, NOT_KNOWN) == NOT_KNOWN:
                self.watched[key] = revision, now
        return OK


type Step = Operation | bytes | Queued
"""A step of a transaction: an operation of the store, or the reply to a command that needs none."""


class Execute(Write):
    """EXEC: all commands of a transaction, if no watched key has changed."""

    watched: Watched
    steps: list[Step]
    call: tuple[int, int, int] | None
    settle: Callable[[bool], None]
    """Called with whether the transaction was executed."""
    max_value: int

    @property
    def command(self) -> bytes:
        """The transaction as one log command, conditional on the watched keys' revisions."""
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
        """Return the replies to all commands, or nil if a watched key has changed."""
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
        """Return the changes by stream, or nil if there are none."""
        return self.take(result) or self.nothing()

    def take(self, result: Result) -> bytes | None:
        """Return the XREAD reply for a query's result, or ``None`` if no key has changed yet."""
        if not isinstance(result, list):
            return super().render(result)
        changes = found(self.xread, result)
        self.query = ("exec", [], self.xread.operations)
        if isinstance(changes, dict) and self.protocol == 2:
            return encode([list(item) for item in changes.items()]) if changes else None
        return encode(changes, self.protocol) if changes else None

    def nothing(self) -> bytes:
        """Return the reply for no changes."""
        return NO_ARRAY if self.protocol == 2 else b"_\r\n"


type Action = Write | Read | Local | Admin | Script
