"""The data commands: each is converted to an operation of ``data.database``, or rejected.

Names, options and error messages are those of Redis 7, so that its clients work unchanged.
``impl/store/redis/session.py`` has the commands that depend on the connection (MULTI, HELLO, ...).
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from random import getrandbits
from typing import NamedTuple

from impl.machine import Failure
from impl.store.data import floats
from impl.store.data.database import INFINITE, NOT_A_FLOAT, NOT_AN_INTEGER, integer
from impl.store.data.operations import OPERATIONS, Declaration, Stores
from impl.store.redis.commands import syntax

type Operation = tuple[object, ...]
"""A name and arguments, as ``KeyValueStore`` takes them."""
type Convert = Callable[[list[bytes]], Operation]
"""Converts a command's arguments to an operation; raises ``Refused``."""
MANY = 1 << 30
"""The argument limit of a command that has no limit of its own."""

SYNTAX = Failure("ERR", "syntax error")

_MAX_TIME_MS = (1 << 63) - 1
_MAX_NOW_MS = 1 << 45
"""An upper bound on any clock, so that the current time plus a duration cannot overflow."""


class Refused(Exception):
    """The command is invalid whatever the data. ``failure`` is the reply; a text gets ERR."""

    def __init__(self, failure: Failure | str) -> None:
        self.failure = Failure("ERR", failure) if isinstance(failure, str) else failure
        super().__init__(str(self.failure))


@dataclass(slots=True, eq=False)
class Command[T]:
    """A command and its metadata for COMMAND. Flags and categories are those of Redis 7."""

    name: str
    """The lower-case name; a subcommand is written as ``client|id``."""
    usage: str
    """The arguments, in the notation of ``impl/store/redis/commands/syntax.py``."""
    operation: T
    """Its handler."""
    summary: str
    flags: Sequence[str]
    groups: Sequence[str]
    """The categories that do not follow from its flags."""
    access: Sequence[Sequence[str]]
    """The key access flags: one list for all keys, or one for each of two keys."""
    subcommands: dict[str, Command[T]] = field(default_factory=dict)
    parts: tuple[syntax.Part, ...] = field(init=False)
    min_args: int = field(init=False)
    max_args: int = field(init=False)
    """The bounds on the number of its arguments, including its name."""
    keys: tuple[int, int, int] = field(init=False)
    """The positions of the first and the last key, and the step between keys."""
    writes: bool = field(init=False)
    options: syntax.OptionReader = field(init=False)

    def __post_init__(self) -> None:
        begin = 1 + self.name.count("|")
        self.parts = syntax.parse(self.usage)
        self.min_args = begin + sum(part.least for part in self.parts)
        self.max_args = MANY if any(part.is_open for part in self.parts) else self.min_args
        self.keys = syntax.key_positions(self.parts, begin)
        self.options = syntax.OptionReader(self.parts, begin)
        self.writes = "write" in self.flags

    def keys_in(self, args: list[bytes]) -> list[bytes]:
        """Return the keys among the command's arguments."""
        first, last, step = self.keys
        return args[first : last + 1 or None : step] if first else []

    def given(self, args: list[bytes]) -> syntax.Options:
        """Parse the command's options, such as NX or EX. Raise ``Refused`` on a syntax error."""
        options = self.options.read(args)
        if options is None:
            raise Refused(SYNTAX)
        return options


def table[T](*lines: str | tuple[str, T, str]) -> dict[str, Command[T]]:
    """Build a command table.

    A string gives the flags, categories and key access of the commands that follow it. A subcommand
    follows its parent; a parent that is not listed is created automatically.
    """
    commands: dict[str, Command[T]] = {}
    flags, groups, access = list[str](), list[str](), list[list[str]]()
    for line in lines:
        if isinstance(line, str):
            uses = line.replace("-", "").split(" ")
            flags, groups = ([word for word in part.split(",") if word] for part in uses[:2])
            access = [use.split(",") for use in uses[2].split(";") if use]
            continue
        name, _, usage = line[0].partition(" ")
        command = Command(name, usage, *line[1:], flags, groups, access)
        parent, is_inner, inner = name.partition("|")
        if is_inner:
            about = f"Commands that begin with {parent.upper()}"
            whole = Command(parent, "subcommand [argument...]", line[1], about, [], [], [])
            commands.setdefault(parent, whole).subcommands[inner] = command
        else:
            commands[name] = command
    return commands


class Row(NamedTuple):
    """A command on keys, in ``data_table``."""

    usage: str
    operation: str
    """The operation that it runs; of several, one that can store the most."""
    summary: str
    convert: Convert | None = None
    """By default, the operation gets the command's arguments as they are."""


def data_table(*lines: str | Row) -> dict[str, Command[Convert]]:
    """Build a ``table``, and add to each command the flags that its operation implies."""
    commands: dict[str, Command[Convert]] = {}
    heading = "- - -"
    for line in lines:
        if isinstance(line, str):
            heading = line
            continue
        flags = _flags_of(OPERATIONS[line.operation])
        convert = line.convert or _same(line.operation)
        commands |= table(f"{flags},{heading}", (line.usage, convert, line.summary))
    return commands


def _flags_of(declaration: Declaration) -> str:
    if not declaration.writes:
        return "readonly"
    if declaration.stores in (Stores.NOTHING, Stores.SAME_VALUE):
        return "write"
    return "write,denyoom"


def within[T](database: int, operation: T) -> T | Operation:
    """Wrap a store operation so that it runs in the Redis database with this number."""
    return ("in", database, operation) if database else operation


def unchanged(database: int, key: bytes, revision: int) -> tuple[object, ...]:
    """Return the condition that a watched key still has ``revision``, for the store's ``exec``."""
    return (key, revision, database) if database else (key, revision)


def number(word: bytes) -> int:
    """Parse a 64-bit integer. Raise ``Refused``."""
    value = integer(word)
    if value is None:
        raise Refused(NOT_AN_INTEGER)
    return value


def _time(word: bytes, kind: str, unit: int, name: str, least: int = 1) -> int:
    """Parse a time (kind "at") or a duration ("in"), given in ``unit`` milliseconds."""
    time_ms = number(word) * unit
    if not least <= time_ms <= _MAX_TIME_MS - (_MAX_NOW_MS if kind == "in" else 0):
        raise Refused(f"invalid expire time in '{name}' command")
    return time_ms


_EXPIRIES = {
    b"KEEPTTL": ("keep", 0),
    b"PERSIST": ("none", 0),
    b"EX": ("in", 1000),
    b"PX": ("in", 1),
    b"EXAT": ("at", 1000),
    b"PXAT": ("at", 1),
}
"""The kind of expiry, and the milliseconds per unit if it takes a time."""


def _named(args: Sequence[bytes]) -> Command[Convert]:
    """Return the data command that begins with these arguments."""
    return COMMANDS[args[0].decode().lower()]


def _expiry(given: syntax.Options, name: str) -> tuple[str, int]:
    """Return the kind and the milliseconds of the expiry option of SET or GETEX."""
    for option, arguments in given.items():
        if option in _EXPIRIES:
            kind, unit = _EXPIRIES[option]
            return kind, _time(arguments[-1], kind, unit, name) if unit else 0
    return "none", 0


def _get(args: list[bytes]) -> Operation:
    return "get", args[1]


def _set(args: list[bytes]) -> Operation:
    if len(args) == 3:
        return "set", args[1], args[2]
    given = COMMANDS["set"].given(args)
    more = b"GET" in given, _expiry(given, "set")
    if b"IFEQ" in given:
        return "set_if", given[b"IFEQ"][-1], args[1], args[2], *more
    condition = "NX" if b"NX" in given else "XX" if b"XX" in given else ""
    return "set_with", args[1], args[2], condition, *more


def _delex(args: list[bytes]) -> Operation:
    given = _named(args).given(args)
    return ("del_if", given[b"IFEQ"][-1], args[1]) if given else ("del", args[1])


def _getex(args: list[bytes]) -> Operation:
    given = _named(args).given(args)
    return ("getex", args[1], _expiry(given, "getex")) if given else ("get", args[1])


def _setex(unit: int) -> Convert:
    def operation(args: list[bytes]) -> Operation:
        duration = _time(args[2], "in", unit, _named(args).name)
        return "set_with", args[1], args[3], "", False, ("in", duration)

    return operation


def _incr(sign: int, *, takes_number: bool) -> Convert:
    def operation(args: list[bytes]) -> Operation:
        by = number(args[2]) if takes_number else 1
        if sign * by == 1 << 63:
            raise Refused("decrement would overflow")
        return "incr", args[1], sign * by

    return operation


def _expire(kind: str, unit: int) -> Convert:
    def operation(args: list[bytes]) -> Operation:
        options = [word.upper() for word in args[3:]]
        for word, option in zip(args[3:], options, strict=True):
            if option not in (b"NX", b"XX", b"GT", b"LT"):
                raise Refused(f"Unsupported option {shown(word)}")
        if b"NX" in options and len(set(options)) > 1:
            raise Refused("NX and XX, GT or LT options at the same time are not compatible")
        if {b"GT", b"LT"} <= set(options):
            raise Refused("GT and LT options at the same time are not compatible")
        time_ms = _time(args[2], kind, unit, _named(args).name, least=-_MAX_TIME_MS - 1)
        # GT already implies XX, since a key without a TTL never passes it. LT does not.
        condition = next((o.decode() for o in (b"GT", b"LT", b"NX", b"XX") if o in options), "")
        if condition == "LT" and b"XX" in options:
            condition = "XX LT"
        return "expire", args[1], kind, time_ms, condition

    return operation


def _pairs(name: str) -> Convert:
    def operation(args: list[bytes]) -> Operation:
        if len(args) % 2 == 0:
            raise Refused(wrong_number(name))
        return name, *args[1:]

    return operation


def _scan(args: list[bytes]) -> Operation:
    if not args[1].isdigit() or len(args[1]) > 20:
        raise Refused("invalid cursor")
    given = _named(args).given(args)
    count = number(given.get(b"COUNT", [b"10"])[-1])
    if count < 1:
        raise Refused(SYNTAX)
    if given.get(b"TYPE", [b"string"])[-1].lower() != b"string":  # the store has only strings
        return "echo", [b"0", []]
    pattern = given.get(b"MATCH", [b"*"])[-1]
    return "scan", int(args[1]), None if pattern == b"*" else pattern, count


def _randomkey(args: list[bytes]) -> Operation:
    return "randomkey", getrandbits(32)


def _flush(name: str) -> Convert:
    def operation(args: list[bytes]) -> Operation:
        _named(args).given(args)
        return (name,)

    return operation


def _copy(args: list[bytes]) -> Operation:
    return "copy", args[1], args[2], bool(_named(args).given(args))


def _incrbyfloat(args: list[bytes]) -> Operation:
    if floats.parse(args[2]) is None:
        is_infinite = args[2].lower().lstrip(b"+-") in (b"inf", b"infinity")
        raise Refused(INFINITE if is_infinite else NOT_A_FLOAT)
    return "incrbyfloat", args[1], args[2]


def _getrange(args: list[bytes]) -> Operation:
    return "getrange", args[1], number(args[2]), number(args[3])


def _setrange(args: list[bytes]) -> Operation:
    offset = number(args[2])
    if offset < 0:
        raise Refused("offset is out of range")
    return "setrange", args[1], offset, args[3]


def _getset(args: list[bytes]) -> Operation:
    return "set_with", args[1], args[2], "", True, ("none", 0)


def _same(name: str) -> Convert:
    """Return a converter from a Redis command to store operation ``name``, arguments as is."""
    return lambda args: (name, *args[1:])


def shown(word: bytes) -> str:
    """Truncate and decode a client's argument for use in an error message."""
    return word[:128].partition(b"\0")[0].decode(errors="replace")


def wrong_number(name: str) -> Failure:
    """Return the error for too few or too many arguments."""
    return Failure("ERR", f"wrong number of arguments for '{name}' command")


_TIME = "[NX | XX | GT | LT]"
_UNTIL = "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"
_ON_KEYS = data_table(
    "fast string RO,access",
    Row("get key", "get", "Get the value of a key", _get),
    Row("mget key...", "mget", "Get the values of keys"),
    "fast string RO",
    Row("strlen key", "strlen", "Get the length of a value"),
    "- string RO,access",
    Row("getrange key start end", "getrange", "Get a substring, both ends included", _getrange),
    Row("substr key start end", "getrange", "Get a substring, both ends included", _getrange),
    "- string OW,update",
    Row(
        f"set key value [NX | XX | IFEQ comparison] [GET] [{_UNTIL} | KEEPTTL]",
        "set_with",
        "Set a key",
        _set,
    ),
    Row("setex key seconds value", "set_with", "Set a key with a TTL in seconds", _setex(1000)),
    Row(
        "psetex key milliseconds value",
        "set_with",
        "Set a key with a TTL in milliseconds",
        _setex(1),
    ),
    Row("mset (key value)...", "mset", "Set several keys atomically", _pairs("mset")),
    "- string OW,insert",
    Row("msetnx (key value)...", "msetnx", "Set keys if none of them exists", _pairs("msetnx")),
    "- string RW,update",
    Row(
        "setrange key offset value",
        "setrange",
        "Overwrite part of a value; return its length",
        _setrange,
    ),
    "fast string RW,access,update",
    Row("incr key", "incr", "Add one", _incr(1, takes_number=False)),
    Row("incrby key increment", "incr", "Add a number", _incr(1, takes_number=True)),
    Row("decr key", "incr", "Subtract one", _incr(-1, takes_number=False)),
    Row("decrby key decrement", "incr", "Subtract a number", _incr(-1, takes_number=True)),
    Row("incrbyfloat key increment", "incrbyfloat", "Add a floating-point number", _incrbyfloat),
    Row("getset key value", "set_with", "Set a key and return its previous value", _getset),
    "fast string RW,insert",
    Row("append key value", "append", "Append to a value and return its length"),
    "fast string OW,insert",
    Row("setnx key value", "msetnx", "Set a key if it does not exist"),
    "fast string RW,access,update",
    Row(f"getex key [{_UNTIL} | PERSIST]", "getex", "Get a value and change its expiry", _getex),
    "fast string RW,access,delete",
    Row("getdel key", "getdel", "Remove a key and return its value"),
    "- keyspace RM,delete",
    Row("del key...", "del", "Remove keys"),
    "fast keyspace RM,delete",
    Row("unlink key...", "del", "Remove keys"),
    Row(
        "delex key [IFEQ comparison]",
        "del_if",
        "Remove a key; with IFEQ, only if it matches",
        _delex,
    ),
    "fast keyspace RW,update",
    Row(f"expire key seconds {_TIME}", "expire", "Expire in seconds", _expire("in", 1000)),
    Row(f"pexpire key milliseconds {_TIME}", "expire", "Expire in milliseconds", _expire("in", 1)),
    Row(f"expireat key unix-time {_TIME}", "expire", "Expire at a Unix time", _expire("at", 1000)),
    Row(f"pexpireat key unix-time {_TIME}", "expire", "Expire at a time in ms", _expire("at", 1)),
    Row("persist key", "persist", "Remove the expiry of a key"),
    "- keyspace RO,access;OW,update",
    Row("copy source destination [REPLACE]", "copy", "Copy a value to another key", _copy),
    "- keyspace RW,access,delete;OW,update",
    Row("rename key newkey", "rename", "Rename a key"),
    "fast keyspace RW,access,delete;OW,insert",
    Row("renamenx key newkey", "renamenx", "Rename a key unless the new name exists"),
    "- keyspace,dangerous -",
    Row("flushall [ASYNC | SYNC]", "flush", "Remove all keys", _flush("flush_all")),
    Row("flushdb [ASYNC | SYNC]", "flush", "Remove all keys of the database", _flush("flush")),
    "fast keyspace RO",
    Row("exists key...", "exists", "Count how many of the keys exist"),
    Row("touch key...", "exists", "Count how many of the keys exist"),
    Row("revisions key...", "revisions", "Get the revision of each key's last change"),
    Row("type key", "type", "Get the type of a key: string or none"),
    "fast keyspace RO,access",
    Row("ttl key", "ttl", "Get a key's TTL in seconds"),
    Row("pttl key", "pttl", "Get a key's TTL in milliseconds"),
    Row("expiretime key", "expiretime", "Get a key's expiry as a Unix time"),
    Row("pexpiretime key", "pexpiretime", "Get a key's expiry as a Unix time in ms"),
    "- keyspace -",
    Row(
        "scan cursor [MATCH pattern] [COUNT count] [TYPE type]", "scan", "Iterate over keys", _scan
    ),
    Row("randomkey", "randomkey", "Get a random key", _randomkey),
    "- keyspace,dangerous -",
    Row("keys pattern", "keys", "List the keys that match, up to a limit"),
    "fast keyspace -",
    Row("dbsize", "dbsize", "Count the keys"),
)
_ON_THE_STORE = table(
    "readonly,fast keyspace -",
    ("revision", _same("revision"), "Get the revision of the last change"),
    "loading,stale,fast - -",
    ("time", _same("time"), "Get the Unix time in seconds and microseconds"),
)
COMMANDS: Mapping[str, Command[Convert]] = _ON_KEYS | _ON_THE_STORE
"""All data commands, by lower-case name."""
