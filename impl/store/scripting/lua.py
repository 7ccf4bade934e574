"""Runs a Lua script as a function from the values of its keys to a reply and a list of changes.

This module knows nothing of Raft or clients. ``impl.store.redis.script_workers`` runs it as a
separate process, so scripts do not block the node, and the operating system kills one that runs too
long.

A script calls the commands of ``impl/store/redis/commands/data.py`` on a scratch store that holds
only its keys. The commands that modify this store are recorded as the script's changes. Other keys
are fetched from the node on demand. When the copy grows large, unchanged keys are dropped.

``sandbox.lua`` sets up a script's environment; ``libraries.lua`` has cjson and the other libraries.
"""

from __future__ import annotations

import os
import resource
import signal
import sys
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count, takewhile
from math import inf
from pathlib import Path
from random import getrandbits
from time import process_time
from typing import Any, cast

import hiredis
import msgspec
from lupa.lua51 import LuaError, LuaRuntime, lua_type

from impl.machine import Failure, Result, decode_result, encode_result
from impl.store.data.database import (
    MAX_RESULT_BYTES,
    MAX_SCAN,
    NOT_AN_INTEGER,
    TOO_MUCH,
    Database,
    integer,
)
from impl.store.data.dry_run import (
    OUT_OF_MEMORY,
    SCRATCH,
    Meter,
    QuotaExceeded,
    ValueTooLong,
    too_long,
)
from impl.store.data.operations import Stores, keys_read, stored_by
from impl.store.data.preconditions import has_unix_time
from impl.store.data.store import DATABASES, KeyValueStore
from impl.store.redis.commands.command_info import find
from impl.store.redis.commands.data import (
    COMMANDS,
    Command,
    Convert,
    Operation,
    Refused,
    unchanged,
    within,
)
from impl.store.redis.commands.server import KNOWN
from impl.store.redis.replies import Rendered, encode
from impl.store.redis.script_workers import Ask, Job, ScriptResult, digest, key_query
from impl.store.scripting.lua_code import CompileError, compiled
from impl.store.scripting.lua_numbers import BITS, bytes_of, number_from, text_of

MAX_BYTES = 64 << 20
"""How much memory a script's own data may take."""
MAX_PROCESS_BYTES = 1 << 30
"""The limit on the whole worker, including the values of the keys."""
FETCH_BYTES = 300
"""The memory that a fetched key takes until the script ends, besides its name."""
MAX_CHANGES = 10_000
MAX_CHANGED_BYTES = 16 << 20
"""The limits on a script's changes; the byte limit is that of a transaction."""
MAX_NOTES, MAX_NOTE_BYTES = 100, 1024
"""The limits on the number and length of the lines that a script writes to the node's log."""
MAX_DEPTH = 100
"""The deepest nesting of tables in a reply."""
RANDOMKEY_ATTEMPTS = 20
"""How often RANDOMKEY tries to find a key that the script has not touched."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Job).decode
_FILES = {
    name: compiled(Path(__file__).with_name(name).read_bytes(), b"=redis")
    for name in ("libraries.lua", "sandbox.lua")
}
_EMPTY = KeyValueStore()


class Interpreter:
    """Runs scripts one at a time, isolated from each other."""

    def __init__(self) -> None:
        self._store = KeyValueStore(SCRATCH)

    def run(self, job: Job, time_ms: int, ask: Ask) -> ScriptResult:
        """Run a script, without a time limit."""
        self._store.timeline.time_ms = time_ms  # the clock may have been set back
        calls = _Calls(self._store, job, time_ms, ask)
        is_known = all(calls.load(*loaded) for loaded in job.found)
        reply = _run(job, calls) if is_known else encode_result(TOO_MUCH)
        for number, keys in calls.known.items():
            self._store.apply(time_ms, [_encode(within(number, ("del", *keys)))])
        if calls.out_of_memory is not None:  # also if the script has caught the error
            reply = _for_client(job, calls.out_of_memory)
            calls.changes.clear()
        return ScriptResult(
            reply,
            calls.changes,
            calls.condition,
            calls.notes,
            read_keys=sorted(calls.read_keys),
            has_unix_time=calls.has_unix_time,
        )


class _Calls:
    """The commands that one script calls."""

    def __init__(self, store: KeyValueStore, job: Job, time_ms: int, ask: Ask) -> None:
        self._store, self._job, self._time_ms, self._ask = store, job, time_ms, ask
        self._database = job.database
        self._flushed: set[int] = set()
        """The databases that the script has flushed."""
        self._remaining_bytes = MAX_CHANGED_BYTES
        self._meter = Meter(job.max_value, job.quota - job.used_bytes if job.quota else inf)
        self.out_of_memory: Failure | None = None
        self._unchanged: set[tuple[int, bytes]] = set()
        """The loaded keys that have a value, and that the script has not changed."""
        self._fetched_bytes = 0
        self.protocol = 2
        """The version of RESP in which the script sees replies."""
        self.known: defaultdict[int, dict[bytes, bool]] = defaultdict(dict)
        """For each database, the keys loaded so far, and whether each exists on the node."""
        self.condition: list[tuple[object, ...]] = []
        self.changes: list[msgspec.Raw] = []
        self.read_keys: set[bytes] = set()
        self.has_unix_time = False
        self.notes: list[tuple[int, bytes]] = []

    def load(self, number: int, keys: Sequence[bytes], found: Any) -> bool:
        """Copy keys fetched from the node into the script's private store, noting their revisions.

        ``found`` is the result of ``key_query``. Return ``False`` if the values are too large.
        """
        revisions, left_ms, values = found
        if not isinstance(values, list):
            return False
        self.known[number] |= {k: v is not None for k, v in zip(keys, values, strict=True)}
        self.condition += [unchanged(number, *item) for item in zip(keys, revisions, strict=True)]
        for key, value, left in zip(keys, values, left_ms, strict=True):
            self._fetched_bytes += len(key) + FETCH_BYTES
            if value is not None:
                self._unchanged.add((number, key))
                # A key exists until the Raft log records its expiry, so keep its TTL positive.
                expiry = ("in", max(1, left)) if left >= 0 else ("none", 0)
                operation = "set_with", key, value, "", False, expiry
                self._store.apply(self._time_ms, [_encode(within(number, operation))])
        return True

    def call(self, *given: Any) -> Result:
        """Execute a command, and return its result."""
        if not given:
            return _error("Please specify at least one argument for this redis lib call")
        if not {type(word) for word in given} <= {bytes, int, float}:
            return _error("Lua redis lib command arguments must be strings or integers")
        args = [word if isinstance(word, bytes) else text_of(word) for word in given]
        command = COMMANDS.get(args[0].decode("latin-1").lower())
        if command is None:
            return self._other(args)
        if not command.min_args <= len(args) <= command.max_args:
            return _error("Wrong number of args calling Redis command from script")
        if command.writes and not self._job.may_write:
            return _error("Write commands are not allowed from read-only scripts.")
        if command.name == "time":
            return [b"%d" % part for part in divmod(self._job.time_us, 1_000_000)]
        try:
            return self._execute(command, args)
        except Refused as refused:
            return refused.failure

    def _execute(self, command: Command[Convert], args: list[bytes]) -> Result:
        self._make_room()
        first, last, step = command.keys
        if not first:
            reply: Result = self._on_all_keys(command, args)
            return reply
        missing = {*args[first : last + 1 or None : step]} - self.known[self._database].keys()
        if missing and not self._fetch(sorted(missing)):
            return TOO_MUCH
        longest = max(map(len, args)) if command.writes else 0
        if longest > self._job.max_value:
            return _error(too_long(longest, self._job.max_value))
        operation = command.operation(args)
        self.has_unix_time |= has_unix_time(operation)
        self.read_keys.update(keys_read(operation))
        return self._apply(operation)

    def _make_room(self) -> None:
        """Drop unchanged keys if the copy is large. Raise ``Refused`` if it stays too large."""
        limit = self._job.max_copied_bytes
        room = limit - self._fetched_bytes
        if self._store.used_bytes <= min(room, MAX_RESULT_BYTES):
            return
        while self._unchanged:
            number, key = self._unchanged.pop()
            self._store.database(number).load(key, None)
            del self.known[number][key]
        if self._store.used_bytes > room:
            text = f"the script's keys take more than {limit} bytes: raise max-client-memory"
            self.out_of_memory = self.out_of_memory or Failure("OOM", text)
            raise Refused(self.out_of_memory)

    def _before_change(self, database: Database, key: bytes | None, value: bytes | None) -> None:
        self._meter.count(database, key, value)
        self._unchanged.discard((database.number, key or b""))

    def _fetch(self, keys: list[bytes]) -> bool:
        """Fetch keys that the script has not loaded yet; return ``False`` if they are too large."""
        if self._database in self._flushed:
            self.known[self._database] |= dict.fromkeys(keys, False)
            return True
        return self.load(self._database, keys, self._ask(key_query(self._database, keys)))

    def _on_all_keys(self, command: Command[Convert], args: list[bytes]) -> Any:
        """Run a command on a whole database: merge the node's result with the script's changes."""
        number, operation = self._database, command.operation(args)
        if command.writes:
            flushed = {number} if command.name == "flushdb" else {*range(DATABASES)}
            self._flushed |= flushed
            self._meter.free_bytes = self._job.quota or inf  # the leader knows the exact figure
            for one in flushed & self.known.keys():
                self.known[one] = dict.fromkeys(self.known[one], False)
            return self._apply(operation, always=True)

        def query_node(*_: object) -> Any:
            query = within(number, operation)
            return _EMPTY.query(0, query) if number in self._flushed else self._ask(query)

        known, remote, local = self.known[number], query_node(), self._query(operation)
        if isinstance(remote, Failure):
            return remote
        match operation:
            case ["dbsize"]:
                return remote - sum(known.values()) + local
            case ["keys", _]:
                return [key for key in remote if key not in known] + local
            case ["scan", _, pattern, _]:
                last = self._query(("scan", 0, pattern, MAX_SCAN))[1] if remote[0] == b"0" else []
                # An unchanged key may be dropped before the last page, so the node reports it.
                kept = [k for k in remote[1] if k not in known or (number, k) in self._unchanged]
                return [remote[0], kept + [k for k in last if (number, k) not in self._unchanged]]
            case ["randomkey", _]:
                candidates = map(query_node, range(RANDOMKEY_ATTEMPTS))
                return next((k for k in candidates if k is not None and k not in known), local)
        return remote

    def _other(self, args: list[bytes]) -> Result:
        """Execute a non-data command."""
        match [args[0].lower(), *args[1:]]:
            case [b"ping"]:
                return "PONG"
            case [b"ping" | b"echo", text]:
                return text
            case [b"select", word]:
                if (number := integer(word)) is None:
                    return NOT_AN_INTEGER
                if not 0 <= number < DATABASES:
                    return _error("DB index is out of range")
                self._database = number
                return "OK"
        if find(KNOWN, args[:1]) is None:
            return _error("Unknown Redis command called from script")
        command = find(KNOWN, args)
        if command is None or {"noscript", "no_multi"} & {*command.flags}:
            return _error("This Redis command is not allowed from script")
        reply = cast(bytes, self._ask(("answer", args)))
        reader = hiredis.Reader()
        reader.feed(reply)
        parsed: Any = reader.gets()
        if isinstance(parsed, hiredis.ReplyError):
            return Failure(*str(parsed).split(" ", 1))
        result: Result = parsed.decode() if reply.startswith(b"+") else parsed
        return result

    def note(self, level: float, text: bytes) -> None:
        """Handle ``redis.log``; the node writes the line to its log."""
        if len(self.notes) < MAX_NOTES:
            self.notes.append((int(level), text[:MAX_NOTE_BYTES]))

    def set_protocol(self, protocol: int) -> None:
        """Handle ``redis.setresp``."""
        self.protocol = protocol

    def _query(self, operation: Operation) -> Any:
        return self._store.query(self._time_ms, within(self._database, operation))

    def _apply(self, operation: Operation, *, always: bool = False) -> Result:
        """Run an operation, and record it if it changes anything."""
        packed = _encode(within(self._database, operation))
        self._remaining_bytes -= len(packed)
        if self._remaining_bytes < 0 or len(self.changes) == MAX_CHANGES:
            return _error("the script exceeds the limit on the number or size of its writes")
        before = self._store.timeline.revision
        self._meter._checks_length = stored_by(operation[0]) >= Stores.LONGER_VALUE
        database = self._store.database(self._database)
        database.before_change = self._before_change
        try:
            (result,) = self._store.apply(self._time_ms, [packed])
        except ValueTooLong as error:
            return _error(str(error))
        except QuotaExceeded:
            self.out_of_memory = Failure(*OUT_OF_MEMORY[1:])
            return self.out_of_memory
        finally:
            database.before_change = None
        if always or self._store.timeline.revision != before:
            self.changes.append(msgspec.Raw(packed))
        return result


def _run(job: Job, calls: _Calls) -> bytes:
    """Run a script, and return its encoded reply."""
    lua = LuaRuntime(
        encoding=None,
        register_eval=False,
        register_builtins=False,
        attribute_filter=_refuse,
        max_memory=MAX_BYTES,
    )

    def call(*args: object) -> object:
        return _to_lua(lua, calls.call(*args), calls.protocol)

    node = {
        b"call": call,
        b"call_many": lambda args, size: call(*(args[n] for n in range(1, int(size) + 1))),
        b"note": calls.note,
        b"set_protocol": calls.set_protocol,
        b"knows": lambda name: find(KNOWN, [name]) is not None,
        b"seed": getrandbits(31),
        b"digest": digest,
        b"bytes_of": bytes_of,
        b"number_from": number_from,
        b"bits": lambda: lua.table_from(BITS),
        b"libraries": lambda: _FILES["libraries.lua"],
    }
    reply: Any
    try:
        # The leading space prevents Lua from loading the source as precompiled bytecode.
        script = compiled(b" " + job.source, b"@user_script")
        tables = map(lua.table_from, (job.keys, job.arguments, node))
        value, bare = lua.execute(_FILES["sandbox.lua"], script, job.name, *tables)
        reply = _Reply(calls.protocol, job.protocol, bare).of(value)
    except CompileError as problem:
        reply = _error(f"Error compiling script (new function): {problem}")
    except (LuaError, MemoryError) as error:
        reply = _error(str(error) or "not enough memory")
    return _for_client(job, reply)


def _for_client(job: Job, reply: Any) -> bytes:
    """Encode a reply as ``ScriptResult`` carries it."""
    return encode_result(encode(reply, 3) if job.protocol == 3 else reply)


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

    def of(self, value: Any, depth: int = 0) -> Any:
        """Convert a Lua value that a script returned, or one nested in it, to a Redis reply."""
        if isinstance(value, bytes):
            return value
        if isinstance(value, bool):
            if self.protocol == 2:
                return 1 if value else None
            return value if self.client == 3 else int(value)
        if isinstance(value, int | float):
            return int(value) if abs(value) < 1 << 63 else -1 << 63
        if lua_type(value) != "table":
            return None
        self.bare(value)
        if isinstance(problem := value[b"err"], bytes):
            code, _, text = problem.decode(errors="replace").partition(" ")
            return Failure(code, text)
        if isinstance(word := value[b"ok"], bytes):
            return _line(word).decode(errors="replace")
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
            return b"(", _line(number)
        if lua_type(verbatim := value[b"verbatim_string"]) == "table":
            self.bare(verbatim)
            kind, text = verbatim[b"format"], verbatim[b"string"]
            if isinstance(kind, bytes) and isinstance(text, bytes):
                return b"=%d\r\n%b:" % (len(text) + 4, kind[:3]), text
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
    interpreter = Interpreter()
    source, sink = sys.stdin.buffer, sys.stdout.buffer

    def receive() -> bytes:
        return source.read(int.from_bytes(source.read(4)))

    def send(message: ScriptResult) -> None:
        answer = _encode(message)
        sink.write(len(answer).to_bytes(4) + answer)
        sink.flush()

    def ask(query: Operation) -> Result:
        send(ScriptResult(b"", [], [], [], query))
        if not (reply := receive()):
            os._exit(0)  # the node has ended
        return decode_result(reply)

    while question := receive():
        job = _decode(question)
        signal.setitimer(signal.ITIMER_PROF, job.max_seconds)
        began_at = process_time()
        computed = interpreter.run(job, job.time_us // 1000, ask)
        signal.setitimer(signal.ITIMER_PROF, 0)
        computed.cpu_s = process_time() - began_at
        send(computed)


if __name__ == "__main__":
    main()
