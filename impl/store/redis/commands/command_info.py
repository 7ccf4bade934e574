"""The COMMAND command, by which client libraries and redis-cli inspect the command table."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any

from impl.store.data.database import integer
from impl.store.data.glob import matches
from impl.store.redis.commands.data import SYNTAX, Command, Refused

type Known = Mapping[str, Command[Any]]
_IMPLIED = {"readonly": "read", "admin": "dangerous"}
_CATEGORIES = (
    *("keyspace", "read", "write", "string", "stream", "pubsub", "admin", "fast", "slow"),
    *("blocking", "dangerous", "connection", "transaction", "scripting"),
)
"""The ACL categories, in Redis' order."""
_GROUPS = {"keyspace": "generic", "transaction": "transactions"}


def find(known: Known, args: Sequence[bytes]) -> Command[Any] | None:
    """Return the command or subcommand that begins with these arguments."""
    first, *rest = (word.lower().decode(errors="replace") for word in args[:2])
    command = known.get(first)
    if command is None or not command.subcommands or not rest:
        return command
    return command.subcommands.get(rest[0])


def _named(known: Known, names: Sequence[bytes]) -> Iterator[Command[Any] | None]:
    """Yield the commands with these names, such as ``client|list``, or all if none is named."""
    if not names:
        yield from known.values()
    for name in names:
        command = find(known, name.split(b"|"))
        yield command if command and command.name.encode() == name.lower() else None


def rows(known: Known, names: Sequence[bytes]) -> list[object]:
    """Handle COMMAND and COMMAND INFO."""
    return [command and _row(command) for command in _named(known, names)]


def documented(known: Known, names: Sequence[bytes]) -> dict[bytes, object]:
    """Handle COMMAND DOCS."""
    return {c.name.encode(): _documented(c) for c in _named(known, names) if c}


def listed(known: Known, args: list[bytes]) -> list[object]:
    """Handle COMMAND LIST and its filters."""
    each = every(known.values())
    match [word.upper() for word in args[:2]], args[2:]:
        case [], []:
            return [command.name.encode() for command in each]
        case [b"FILTERBY", b"MODULE"], [_]:
            return []
        case [b"FILTERBY", b"ACLCAT"], [category]:
            wanted = category.lower().decode(errors="replace")
            return [c.name.encode() for c in each if wanted in _categories(c)]
        case [b"FILTERBY", b"PATTERN"], [pattern]:
            return [c.name.encode() for c in each if matches(pattern, c.name.encode())]
    raise Refused(SYNTAX)


def every(commands: Iterable[Command[Any]]) -> Iterator[Command[Any]]:
    """Return all commands, each before its subcommands."""
    for command in commands:
        yield command
        yield from command.subcommands.values()


def add_help[T](command: Command[T], make_handler: Callable[[Callable[..., object]], T]) -> None:
    """Add the subcommand HELP, which lists the others."""
    lines: list[object] = [
        f"{command.name.upper()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    ]
    name, flags = f"{command.name}|help", ["loading", "stale"]
    groups = next(iter(command.subcommands.values())).groups
    command.subcommands["help"] = Command(
        name, "", make_handler(lambda *_: lines), "Print this text", flags, groups, []
    )
    for inner in command.subcommands.values():
        title = inner.name.partition("|")[2].upper()
        lines += [f"{title} {inner.usage}".strip(), f"    {inner.summary}."]


def keys(known: Known, args: list[bytes]) -> list[tuple[bytes, Sequence[str]]]:
    """Handle COMMAND GETKEYSANDFLAGS: find a command's keys, and how it accesses them."""
    command = find(known, args)
    if command is None or command.subcommands:
        raise Refused("Invalid command specified")
    if not command.access:
        raise Refused("The command has no key arguments")
    if not command.min_args <= len(args) <= command.max_args:
        raise Refused("Invalid number of arguments specified for command")
    if command.keys[0]:
        key_args = command.keys_in(args)
    elif "numkeys" in command.usage:
        count = max(0, integer(args[2]) or 0)
        key_args = args[3 : 3 + count] if len(args) >= 3 + count else []
    else:  # XREAD
        positions = [position for position, word in enumerate(args) if word.upper() == b"STREAMS"]
        rest = args[positions[0] + 1 :] if positions else []
        key_args = rest[: len(rest) // 2]
    return [
        (key, command.access[min(n, len(command.access) - 1)]) for n, key in enumerate(key_args)
    ]


def _categories(command: Command[Any]) -> list[str]:
    """Return a command's ACL categories: those implied by its flags, and its explicit ones."""
    flags = {*command.flags}
    categories = flags | {*command.groups} | {_IMPLIED[flag] for flag in flags & _IMPLIED.keys()}
    categories.add("fast" if "fast" in flags else "slow")
    return [category for category in _CATEGORIES if category in categories]


@cache
def _row(command: Command[Any]) -> list[object]:
    """Describe a command, without tips and key specifications."""
    arity = command.min_args if command.min_args == command.max_args else -command.min_args
    about = [command.name.encode(), arity, command.flags, *command.keys]
    categories = [f"@{category}" for category in _categories(command)]
    return [*about, categories, [], [], list(map(_row, command.subcommands.values()))]


def _documented(command: Command[Any]) -> dict[bytes, object]:
    group = next(iter(command.groups), "server")
    docs: dict[bytes, object] = {
        b"summary": command.summary.encode(),
        b"since": b"1.0.0",
        b"group": _GROUPS.get(group, group).encode(),
    }
    if command.subcommands:
        inner = command.subcommands.values()
        return docs | {b"subcommands": {c.name.encode(): _documented(c) for c in inner}}
    if command.parts:
        docs[b"arguments"] = [part.described() for part in command.parts]
    return docs
