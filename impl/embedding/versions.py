"""Which code the members run, and whether all of them can read a call.

Each member announces its commands through the log when it starts. The announcement has the form of
format 1, a checksum for each parameter of each command. One more key holds the descriptions of the
types; members of that format store it without knowing it.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

import msgspec

from impl.embedding.codec.base import Unreadable
from impl.embedding.codec.descriptions import Description, check_readable
from impl.embedding.codec.recursion import with_deep_stack
from impl.embedding.commands import Call, Command
from impl.errors import Unavailable

Announcement = dict[str, list[int]]


def announcement_of(commands: Mapping[str, Command]) -> Announcement:
    """Return what a member with these commands announces."""
    described = msgspec.json.encode({name: c.description for name, c in commands.items()})
    return {described.decode(): [], **{name: c.versions for name, c in commands.items()}}


def has_format_2(announcement: Announcement) -> bool:
    """Return whether a member runs a later release of the library than 0.4."""
    return next(iter(announcement), "").startswith("{")


@lru_cache(16)
def _parse(text: str) -> dict[str, Description]:
    return msgspec.json.decode(text, type=dict[str, Description])


def _description_in(announcement: Announcement, command: Command) -> Description | None:
    if not has_format_2(announcement):
        return None
    return _parse(next(iter(announcement))).get(command.name)


def is_same_everywhere(command: Command, peers: Mapping[int, Announcement]) -> bool:
    """Return whether all peers have this very version of a command, and so can read any call."""
    return all(_description_in(each, command) == command.description for each in peers.values())


def readable_by_all(command: Command, call: Call, peers: Mapping[int, Announcement]) -> Call:
    """Return a call in a form that every peer reads without loss. Raises ``Unavailable``."""
    args = command.decode(*call[1:])
    needs_format_1 = not all(map(has_format_2, peers.values()))
    for member, announcement in peers.items():
        try:
            if command.name not in announcement:
                raise Unreadable("it lacks the command")
            if not needs_format_1 and (theirs := _description_in(announcement, command)):
                with_deep_stack(check_readable, command.arguments, args, theirs)
            elif announcement[command.name][: len(args)] != command.versions[: len(args)]:
                raise Unreadable("its parameters differ")
            elif not has_format_2(announcement):
                call = command.encode_in_format_1(args)
        except Unreadable as error:
            raise Unavailable(
                f"n{member} last ran code without support for this call of {command.title} "
                f"({error.reason}): run one version on all members first, or remove that one"
            ) from None
    return call
