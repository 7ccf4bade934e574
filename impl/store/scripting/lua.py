"""Interprets Lua scripts, and passes their commands on to the node.

``impl.store.redis.scripts.runner`` runs this as a separate process, because nothing else can stop a
function such as ``string.find``, or survive its crash.

``sandbox.lua`` sets up a script's environment; ``libraries.lua`` has cjson and the other libraries.
"""

import os
import resource
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import count, takewhile
from pathlib import Path
from random import getrandbits
from time import monotonic
from typing import Any

import msgspec
from lupa.lua51 import LuaError, LuaRuntime, lua_type

from impl.machine import Failure, Result, encode_result
from impl.store.data.database import MAX_RESULT_BYTES, TOO_MUCH
from impl.store.data.dry_run import LimitExceeded
from impl.store.redis.replies import Rendered, encode
from impl.store.redis.scripts.messages import (
    AGAIN,
    MAX_LUA_S,
    Answer,
    Job,
    Progress,
    Start,
    digest,
    framed,
)
from impl.store.scripting.lua_code import CompileError, compiled
from impl.store.scripting.lua_numbers import BITS, bytes_of, number_from, text_of
from impl.store.scripting.prediction import Prediction

MAX_BYTES = 64 << 20
"""How much memory a script's own data may take."""
MAX_SHARED_BYTES = MAX_BYTES // 4
"""A script that takes more in a used interpreter is run again in a new one.

When garbage is collected depends on earlier scripts, but at the latest when the memory has doubled.
So a script that stays below this in one run stays below ``MAX_BYTES`` in all. Every other script
gets its verdict from a new interpreter.
"""
MAX_IDLE_BYTES = 512 << 10
"""An interpreter is replaced if it takes more after a script: the sandbox, and garbage."""
MAX_PROCESS_BYTES = 1 << 30
"""The limit on the whole worker."""
MIN_VALUE_BYTES = 8
"""The least that a value counts towards the size of a reply or a command."""
MAX_NOTES, MAX_NOTE_BYTES = 100, 1024
"""The limits on the number and length of the lines that a script writes to the node's log."""
MAX_DEPTH = 100
"""The deepest nesting of tables in a reply."""
AHEAD_S = 0.004
"""For how long further scripts begin without the node, which may have no time left for them."""
NO_MEMORY = Failure("ERR", "not enough memory")
LONG_COMMAND = Failure("ERR", f"the command is too large: at most {MAX_RESULT_BYTES} bytes")

_decode_start = msgspec.msgpack.Decoder(Start).decode
_decode_answer = msgspec.msgpack.Decoder(Answer).decode
_SANDBOX, _LIBRARIES = (
    compiled(Path(__file__).with_name(name).read_bytes(), b"=redis")
    for name in ("sandbox.lua", "libraries.lua")
)


class Interpreter:
    """Runs scripts one after another. ``sandbox.lua`` keeps them apart."""

    def __init__(self, now: Callable[[], float] = monotonic) -> None:
        self._now = now
        self.prediction = Prediction()
        self._open()

    def _open(self) -> None:
        self._lua = lua = LuaRuntime(
            encoding=None,
            register_eval=False,
            register_builtins=False,
            attribute_filter=_refuse,
            max_memory=MAX_BYTES + MAX_IDLE_BYTES,
        )
        node = {
            b"call": self._command,
            b"note": self._note,
            b"digest": digest,
            b"bytes_of": bytes_of,
            b"number_from": number_from,
            b"bits": lua.table_from(BITS),
        }
        self._run, self._bare = lua.execute(_SANDBOX, lua.table_from(node), _LIBRARIES)
        self._is_new = True

    def run(self, start: Start, ask: Callable[[Progress], Answer]) -> Iterator[Progress]:
        """Run scripts without a time limit, and yield the last message of each for the node.

        Stop after one that leaves the store in a state which only the node knows.
        """
        jobs, ends_at = start[0], self._now() + AHEAD_S
        self.prediction.start(start, ask)
        for job in jobs:
            last = self._run_one(job)
            is_known = not (isinstance(last.outcome, Failure) or self.prediction.has_asked)
            last.runs_ahead = is_known and job is not jobs[-1] and self._now() <= ends_at
            yield last
            if not last.runs_ahead:
                return

    def _run_one(self, job: Job) -> Progress:
        self.prediction.begin(job)
        self._limit: Failure | None = None
        self._notes: list[tuple[int, bytes]] = []
        self._is_last = False
        outcome = self._outcome(job)
        if outcome == NO_MEMORY and not self._is_new:
            outcome, self._notes = AGAIN, []
        is_large = self._lua.get_memory_used() > MAX_IDLE_BYTES
        if self._is_last or is_large or isinstance(outcome, Failure):
            self._open()
        elif self._is_new:
            self._lua.set_max_memory(MAX_SHARED_BYTES)
            self._is_new = False
        return Progress(self.prediction.unsent, None, outcome, self._notes)

    def _outcome(self, job: Job) -> bytes | Failure:
        """Return the limit that the script meets, or its reply, which for RESP3 is rendered."""
        try:
            reply = self._reply(job)
        except CompileError as problem:
            reply = _error(f"Error compiling script (new function): {problem}")
        except LimitExceeded as exceeded:
            return exceeded.failure
        except (LuaError, MemoryError) as error:  # the sandbox catches all ordinary errors
            text = str(error).partition("\n")[0]
            return self._limit or (_error(text) if text else NO_MEMORY)
        return encode_result(encode(reply, 3) if job.protocol == 3 else reply)

    def _reply(self, job: Job) -> Any:
        # The leading space prevents Lua from loading the source as precompiled bytecode.
        script = compiled(b" " + job.source, b"@user_script")
        tables = map(self._lua.table_from, (job.keys, job.arguments))
        value, protocol, self._is_last = self._run(script, job.name, *tables, getrandbits(31))
        return _Reply(protocol, job.protocol, self._bare, _Allowance(TOO_MUCH).take).of(value)

    def _command(self, words: Any, size: int, protocol: int) -> object:
        """Return the result of ``redis.pcall``, or ``True`` to end the script at a limit."""
        try:
            take = _Allowance(LONG_COMMAND).take
            result = self._result([take(words[n]) for n in range(1, int(size) + 1)])
            return _to_lua(self._lua, result, protocol)
        except LimitExceeded as exceeded:
            self._limit = exceeded.failure
        except MemoryError:
            self._limit = NO_MEMORY
        return True

    def _result(self, given: list[Any]) -> Result:
        if not given:
            return _error("Please specify at least one argument for this redis lib call")
        if not {type(word) for word in given} <= {bytes, int, float}:
            return _error("Lua redis lib command arguments must be strings or integers")
        args = [word if isinstance(word, bytes) else text_of(word) for word in given]
        return self.prediction.call(args)

    def _note(self, level: float, text: bytes) -> None:
        if len(self._notes) < MAX_NOTES:
            self._notes.append((int(level), text[:MAX_NOTE_BYTES]))


@dataclass(slots=True)
class _Allowance:
    """Counts values as they leave Lua, where any number of references can share one string."""

    failure: Failure
    left: int = MAX_RESULT_BYTES

    def take(self, value: Any) -> Any:
        size = len(value) if type(value) is bytes else 0
        self.left -= size if size > MIN_VALUE_BYTES else MIN_VALUE_BYTES
        if self.left < 0:
            raise LimitExceeded(self.failure)
        return value


def _refuse(value: object, name: object, is_setting: bool) -> object:
    """Deny scripts the attributes of Python objects, should they ever obtain one."""
    raise AttributeError(name)


def _error(text: str) -> Failure:
    return Failure("ERR", text)


def _to_lua(lua: LuaRuntime, result: Result, protocol: int) -> object:
    """Convert a command's result to a Lua value."""
    match result:
        case None:
            return False if protocol == 2 else None
        case list():
            return lua.table_from([_to_lua(lua, item, protocol) for item in result])
        case Failure():
            return lua.table_from({b"err": str(result).encode()})
        case str():
            return lua.table_from({b"ok": result.encode()})
    return result


@dataclass
class _Reply:
    """Converts what a script returns to a reply."""

    protocol: int
    """The version of RESP that the script has chosen."""
    client: int
    """The client's version of RESP."""
    bare: Callable[[Any], Any]
    """Removes a table's metatable, so that its fields are read raw."""
    take: Callable[[Any], Any]

    def of(self, value: Any, depth: int = 0) -> Any:
        """Convert a Lua value that a script returned, or one nested in it, to a Redis reply."""
        if isinstance(self.take(value), bytes):
            return value
        if isinstance(value, bool):
            if self.protocol == 2:
                return 1 if value else None
            return value if self.client == 3 else int(value)
        if isinstance(value, (int, float)):
            return int(value) if abs(value) < 1 << 63 else -1 << 63
        if lua_type(value) != "table":
            return None
        self.bare(value)
        if isinstance(problem := value[b"err"], bytes):
            code, _, text = self.take(problem).decode(errors="replace").partition(" ")
            return Failure(code, text)
        if isinstance(word := value[b"ok"], bytes):
            return _line(self.take(word)).decode(errors="replace")
        if depth == MAX_DEPTH:
            return _error("reached lua stack limit")
        typed = self._typed(value, depth + 1)
        if typed is None:
            items = takewhile(lambda item: item is not None, (value[n] for n in count(1)))
            return [self.of(item, depth + 1) for item in items]
        mark, content = typed
        if self.client == 2:
            return content
        if isinstance(content, bytes):
            return Rendered(mark + content + b"\r\n")
        size = len(content) // 2 if mark == b"%" else len(content)
        return Rendered(b"%b%d\r\n" % (mark, size) + b"".join(encode(x, 3) for x in content))

    def _typed(self, value: Any, depth: int) -> tuple[bytes, bytes | list[Any]] | None:
        """Convert a Lua table of a RESP3-only type, such as a map, to a marker and RESP2 form."""
        double = value[b"double"]
        if isinstance(double, int | float) and not isinstance(double, bool):
            return b",", text_of(double)
        if isinstance(number := value[b"big_number"], bytes):
            return b"(", _line(self.take(number))
        if lua_type(verbatim := value[b"verbatim_string"]) == "table":
            self.bare(verbatim)
            kind, text = verbatim[b"format"], verbatim[b"string"]
            if isinstance(kind, bytes) and isinstance(text, bytes):
                return b"=%d\r\n%b:" % (len(text) + 4, kind[:3]), self.take(text)
        if lua_type(fields := value[b"map"]) == "table":
            self.bare(fields)
            return b"%", [self.of(part, depth) for pair in fields.items() for part in pair]
        if lua_type(fields := value[b"set"]) == "table":
            self.bare(fields)
            return b"~", [self.of(key, depth) for key in fields]
        return None


def _line(text: bytes) -> bytes:
    return text.replace(b"\r", b" ").replace(b"\n", b" ")


def main() -> None:
    """Run each job from standard input, until end of file."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)  # the worker exits with the node, after its scripts
    given = {*resource.getrlimit(resource.RLIMIT_AS)} - {resource.RLIM_INFINITY}
    limit = min({MAX_PROCESS_BYTES, *given})  # never raise a limit set by the operator
    with suppress(ValueError, OSError):  # macOS refuses; Lua's own memory limit still holds
        resource.setrlimit(resource.RLIMIT_AS, (limit, limit))
    source, sink = sys.stdin.buffer, sys.stdout.buffer

    def send(progress: Progress) -> None:
        try:
            sink.write(framed(progress))
            sink.flush()
        except ConnectionError:
            os._exit(0)

    def receive() -> bytes:
        with suppress(ConnectionError):
            if message := source.read(int.from_bytes(source.read(4))):
                return message
        os._exit(0)  # the node has ended

    def ask(progress: Progress) -> Answer:
        send(progress)
        return _decode_answer(receive())

    interpreter = Interpreter()
    send(Progress([], outcome=b""))  # it is ready, as after a script
    while True:
        start = _decode_start(receive())
        signal.setitimer(signal.ITIMER_PROF, MAX_LUA_S)  # also if the node is killed meanwhile
        for last in interpreter.run(start, ask):
            send(last)
            signal.setitimer(signal.ITIMER_PROF, MAX_LUA_S)


if __name__ == "__main__":
    main()
