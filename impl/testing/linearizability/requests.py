"""What a client asks of the store, and the record of what became of it."""

import re
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property
from hashlib import sha1
from math import inf
from typing import Literal

import hiredis

from impl.client.failover import NOT_DONE
from impl.store.redis.commands.data import COMMANDS
from impl.store.redis.limits import ClientLimits
from impl.store.redis.scripts import calls, runner

Words = tuple[bytes, ...]
DATABASES = 0, 0, 1
NO_WORKER = "ERR the script was not executed: its worker process exited"
REFUSALS = {*NOT_DONE, "EXECABORT", "SESSIONEXPIRED"}
"""The error codes that a valid request may get without being executed, whatever the data is."""
TOO_SLOW, TOO_LARGE = str(runner.TIMED_OUT), str(calls.TOO_MANY_CHANGES)
"""The errors of a script that meets one of the small limits of an example."""
ENDINGS = {
    "result": b"return results",
    "error": b"error('on purpose')",
    "limit": b"redis.pcall('SETRANGE', 'too long', 2^30, 'x')",
}
"""The last statement of a script. After an error its changes stay, and at a limit they do not."""
EXEC = (b"EXEC",)
TRANSACTION_ENDINGS: dict[str, list[Words]] = {
    "result": [EXEC],
    "discard": [(b"DISCARD",)],
    "mistake": [(b"GET",), EXEC],
}
"""The last commands of a transaction. Only with the first does it run."""


@dataclass(frozen=True)
class Request:
    """Commands that take effect at one instant: one alone, a transaction, or a script."""

    commands: tuple[Words, ...]
    kind: Literal["command", "transaction", "script"] = "command"
    ending: str = "result"
    """How a script or a transaction ends: a key of ``ENDINGS`` or ``TRANSACTION_ENDINGS``."""
    hides_names: bool = False
    """Whether a script computes the names of its commands, so that it seems only to read."""
    is_loaded: bool = False
    """Whether a script is sent with SCRIPT LOAD, and then called by its digest."""

    @classmethod
    def of(cls, *words: bytes) -> Request:
        """Return the request for one command."""
        return cls((words,))

    @cached_property
    def keys(self) -> list[bytes]:
        """The keys that its commands name."""
        known = ((COMMANDS.get(name_of(words)), words) for words in self.commands)
        return [key for command, words in known if command for key in command.keys_in([*words])]

    @cached_property
    def writes(self) -> bool:
        """Whether one of its commands may change data."""
        names = map(name_of, self.commands)
        return any(COMMANDS[name].writes for name in names if name in COMMANDS)

    @property
    def selects(self) -> list[int]:
        """The databases that it selects for its connection. A script selects only for itself."""
        commands = self.commands if self.kind != "script" and self.ending == "result" else ()
        return [int(words[1]) for words in commands if words[0] == b"SELECT"]

    def as_sent(self) -> list[Words]:
        """Return the Redis commands to send. The reply to the last is the request's."""
        match self.kind:
            case "transaction":
                return [(b"MULTI",), *self.commands, *TRANSACTION_ENDINGS[self.ending]]
            case "script":
                return self._evaluation()
        return [*self.commands]

    def _evaluation(self) -> list[Words]:
        arguments: list[bytes] = []
        made = []
        for name, *rest in self.commands:
            literal = b"'%b' .. '%b'" % (name[:1], name[1:]) if self.hides_names else b"'%b'" % name
            places = [b"ARGV[%d]" % (len(arguments) + n + 1) for n in range(len(rest))]
            made.append(b"redis.pcall(%b)" % b", ".join([literal, *places]))
            arguments += rest
        source = b"local results = {%b} %b" % (b", ".join(made), ENDINGS[self.ending])
        declared = [] if self.hides_names else self.keys
        words = b"%d" % len(declared), *declared, *arguments
        suffix = b"_RO" if self.hides_names and not self.writes and self.ending != "limit" else b""
        if self.is_loaded:
            digest = sha1(source).hexdigest().encode()
            return [(b"SCRIPT", b"LOAD", source), (b"EVALSHA" + suffix, digest, *words)]
        return [(b"EVAL" + suffix, source, *words)]

    def __str__(self) -> str:
        text = "; ".join(" ".join(map(shown, words)) for words in self.commands)
        ending = "" if self.ending == "result" else f" ({self.ending})"
        return text if self.kind == "command" else f"{self.kind} [{text}]{ending}"


@dataclass(frozen=True, slots=True)
class Error:
    """An error reply. Two are equal if their codes are."""

    code: str
    text: str = field(default="", compare=False)

    def __repr__(self) -> str:
        return f"(error) {self.text or self.code}"


class Status(Enum):
    """What a client knows of its request."""

    PENDING = auto()
    ANSWERED = auto()
    REFUSED = auto()
    UNKNOWN = auto()
    """It may have taken effect, or may still do so."""


@dataclass(eq=False, slots=True)
class Operation:
    """A request that was sent. ``first`` and ``last`` are versions of ``history``."""

    request: Request
    where: str
    first: int
    """The latest committed version when it was sent."""
    sent_s: float
    last: float = inf
    """The latest committed version when its reply arrived."""
    answered_s: float = inf
    clock_ms: int = 0
    """What the slowest node took for the cluster's time when it was sent; 0 if none knew."""
    status: Status = Status.PENDING
    reply: object = None
    databases: frozenset[int] = frozenset({0})
    """The selected database. There are several after a SELECT whose outcome is unknown."""
    earlier: tuple[Operation, ...] = ()
    """The operations of its connection that had no result yet when it was sent."""
    watches: tuple[Operation, ...] = ()
    """The WATCH commands on which a transaction depends."""

    def check_limit(self, now_s: float, limits: ClientLimits) -> None:
        """Check that a script which is stopped at a limit can have reached it."""
        text = self.reply.text if isinstance(self.reply, Error) else ""
        is_quick = now_s - self.sent_s < limits.script_s / 2  # a node's clock may be fast
        is_small = len(self.request.commands) <= limits.script_changes
        assert not (text == TOO_SLOW and is_quick), f"a quick script times out:\n{self}"
        assert not (text == TOO_LARGE and is_small), f"a small script is too large:\n{self}"

    def __str__(self) -> str:
        database = " or ".join(map(str, sorted(self.databases)))
        where = f"{self.where}, database {database}" if database != "0" else self.where
        outcome = f"{shown(self.reply)} at {self.answered_s:.3f} s"
        if self.status is not Status.ANSWERED:
            outcome = self.status.name.lower()
        return f"{self.sent_s:8.3f} s  {where}: {self.request} -> {outcome}"


def name_of(words: Words) -> str:
    """Return the name of a command, as the store's table has it."""
    return words[0].decode().lower()


def text_of(words: Words) -> str:
    """Return a command as one line, with the padding of a large value as in "1000x{696}"."""
    return re.sub("x{9,}", lambda run: f"x{{{len(run[0])}}}", b" ".join(words).decode())


def words_in(text: str) -> Words:
    """Return the command for a line of ``text_of``."""
    return tuple(re.sub(r"x\{(\d+)\}", lambda run: int(run[1]) * "x", text).encode().split())


def parsed(reply: object) -> object:
    """Return a reply with each error as an ``Error``."""
    if isinstance(reply, hiredis.ReplyError):
        return Error(str(reply).partition(" ")[0], str(reply))
    return [parsed(item) for item in reply] if isinstance(reply, list) else reply


def status_of(reply: object) -> Status:
    """Return what a parsed reply, or the exception in its place, says of its request."""
    match reply:
        case Error(code="UNKNOWN") | OSError():
            return Status.UNKNOWN
        case Error(code=code, text=text) if code in REFUSALS or text in (TOO_SLOW, TOO_LARGE):
            return Status.REFUSED
        case Error(text=text) if text.startswith(NO_WORKER):
            return Status.REFUSED
    return Status.ANSWERED


def shown(value: object) -> str:
    """Return a word or a reply as text, with long values shortened."""
    match value:
        case bytes() if len(value) > 30:
            return f"{shown(value[:12])}...({len(value)} bytes)"
        case bytes():
            return repr(value)[2:-1]
        case list():
            return f"[{', '.join(map(shown, value))}]"
    return "nil" if value is None else repr(value)
