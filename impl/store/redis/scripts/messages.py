"""The messages between a node and the process that interprets its scripts (``scripting.lua``)."""

import hashlib

import msgspec

from impl.machine import Failure
from impl.store.data.database import Record

MAX_LUA_S = 2.0
"""The CPU time after which a script's worker ends itself."""
AGAIN = Failure("ERR", "the script needs a new interpreter")
"""The outcome of a script that must be run again at once. No client sees it."""

type Records = dict[bytes, Record | None] | None
"""The present records of some keys. ``None`` withdraws all that the worker has been sent."""


class Job(msgspec.Struct, array_like=True):
    """A script to be run. Followers send it to the leader, so its fields keep their positions."""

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
    reserved_list: tuple[()] = ()
    reserved_number: int = 0
    quota: int = 0
    """The ``maxmemory`` of the node that received it."""


type Moment = tuple[int, int, float, int]
"""The ``time_ms``, ``skew_ms``, ``clock_ms`` and ``revision`` of a store."""
type Start = tuple[list[Job], Moment, Records, int]
"""To the worker: a script and some that follow, their store and keys, and ``predicted_bytes``."""


class Progress(msgspec.Struct, array_like=True):
    """From the worker: what a script has done since the last message."""

    predicted: list[list[bytes]]
    """Commands whose results it has predicted; see ``scripting.prediction``."""
    call: list[bytes] | None = None
    """The next command, whose result it awaits."""
    outcome: bytes | Failure | None = None
    """At its end: the limit that it has met, or its reply as the log has it."""
    notes: list[tuple[int, bytes]] = []
    """At its end: the levels and messages of its calls to ``redis.log``."""
    runs_ahead: bool = False
    """At its end: whether the worker begins the next script, without waiting for the node."""


class Answer(msgspec.Struct, array_like=True):
    """To the worker: the encoded result of a call, and its keys afterwards."""

    result: bytes
    records: Records
    limit: Failure | None
    """The limit that the script has met."""


def digest(source: bytes) -> bytes:
    """Return the SHA-1 digest by which a script is known."""
    return hashlib.sha1(source, usedforsecurity=False).hexdigest().encode()


def framed(message: Start | Progress | Answer) -> bytes:
    """Encode a message, behind its length."""
    data = msgspec.msgpack.encode(message)
    return len(data).to_bytes(4) + data
