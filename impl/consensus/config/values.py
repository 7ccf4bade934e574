"""The values of settings as text: durations, sizes, paths and others.

Each parser raises ``ConfigError``, whose message does not name the setting.
"""

import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NewType

from impl.consensus.config.address import ConfigError, whole

Seconds = NewType("Seconds", float)
Size = NewType("Size", int)


def parse_cluster_id(text: str) -> str:
    """Read the ID of a cluster, as the status shows it."""
    if not re.fullmatch(r"[0-9a-f]{16}", text):
        raise ConfigError(f"{text[:80]!r} is not a cluster ID: give 16 hexadecimal digits")
    return text


def parse_cluster(text: str) -> str:
    """Read the name of a cluster, which is part of files, frames and certificates.

    Raises ``ConfigError``.
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", text):
        raise ConfigError(
            f"{text[:80]!r} is not a cluster name: give 1 to 64 letters, digits, dots, - and _"
        )
    return text


TIMES = {"us": 1e-6, "ms": 1e-3, "": 1.0, "s": 1.0, "m": 60.0, "min": 60.0, "h": 3600.0}
SIZES = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30}
_with_unit = re.compile(r"(.*?)\s*([A-Za-z]*)", re.DOTALL).fullmatch


def parse_seconds(text: str) -> Seconds:
    """Read a duration such as ``150ms``; a bare number is in seconds."""
    parts = _with_unit(text)
    assert parts is not None, "it matches any text"
    try:
        seconds = float(parts[1]) * TIMES[parts[2]]
    except ValueError, KeyError:
        raise ConfigError(f"{text[:80]!r} is not a duration: give it as 150ms or 1.5s") from None
    if not 0 < seconds < float("inf"):
        raise ConfigError(f"{text[:80]!r} is not a duration: it must be above 0")
    return Seconds(seconds)


def parse_size(text: str) -> Size:
    """Read ``64M``, which may also be written ``64MB``, ``64MiB``, ``64Mi`` or ``64 mb``."""
    parts = _with_unit(text)
    assert parts is not None, "it matches any text"
    number = whole(parts[1])
    factor = SIZES.get(re.sub("I?B?$", "", parts[2].upper()))
    if number is None or factor is None:
        raise ConfigError(f"{text[:80]!r} is not a size: give bytes, or a number with K, M or G")
    if not number:
        raise ConfigError(f"{text[:80]!r} is not a size: it must be above 0")
    return Size(number * factor)


def parse_large_size(text: str) -> Size:
    """Read a size of at least 1M."""
    size = parse_size(text)
    if size < 1 << 20:
        raise ConfigError(f"{text[:80]!r} is too small: give at least 1M")
    return size


def parse_count(text: str) -> int:
    """Read a positive integer."""
    number = whole(text)
    if not number:
        raise ConfigError(f"{text[:80]!r} is not a count: use a positive integer")
    return number


def parse_switch(text: str) -> bool:
    """Read ``true`` or ``false``, or another usual spelling of them."""
    switches = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
    if text.lower() not in switches:
        raise ConfigError(f"{text!r} is neither true nor false")
    return switches[text.lower()]


_SHELL_SYNTAX = re.compile(r"""^[$"'\u2018\u201c\u201e]|["']$|(?<=/)\$|\$[{(]|\s#""")


def parse_path(text: str) -> Path:
    """Parse a path, rejecting quotes, variables and comments that no shell has expanded.

    Such a name would put the data in an unintended place. It is accepted if the path exists.
    """
    if os.path.exists(text):
        return Path(text)
    if not (bare := text.strip()):
        raise ConfigError("the path is empty: give a file or directory")
    if matched := _SHELL_SYNTAX.search(bare):
        raise ConfigError(
            f"{bare[:80]!r} has {matched[0].strip()!r}, which only a shell expands: give the "
            "literal path, or create it first if that is its name"
        )
    return Path(os.path.expanduser(bare))


def parse_choice(*choices: str) -> Callable[[str], str]:
    """Return a parser that accepts these words, in any case."""

    def parse(text: str) -> str:
        if text.lower() not in choices:
            raise ConfigError(f"{text!r} is unknown: give {', '.join(choices)}")
        return text.lower()

    return parse


def unquoted(text: str) -> str:
    """Strip surrounding quotes, which remain where no shell is involved, as in a container.

    The quotes are kept if a file with exactly that name exists.
    """
    bare = text.strip()
    is_quoted = len(bare) > 1 and bare[0] == bare[-1] and bare[0] in "\"'"
    return bare[1:-1] if is_quoted and not os.path.exists(text) else text


def text_of(key: str, value: object, where: str) -> str:
    """Return the text for a value that has a type already, as in TOML or in a program."""
    match value:
        case str():
            return value
        case bool():
            return str(value).lower()
        case Path() | int() | float():
            return str(value)
        case Mapping() if key == "members":
            return ",".join(f"{member}={address}" for member, address in value.items())
        case _:
            raise ConfigError(f"{key} in {where}: a {type(value).__name__} is not allowed there")
