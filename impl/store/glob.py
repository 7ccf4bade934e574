"""Redis' glob patterns: ``*``, ``?``, ``[a-z]``, ``[^a]``, and a backslash to escape them."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache

_is_plain = re.compile(rb"[^*?\[\\]*").match
_STAR, _CLOSE, _ESCAPE, _TO = b"*]\\-"
LONG = 200
"""A pattern of more bytes would take longer to compile than it saves."""


def matcher(pattern: bytes) -> Callable[[bytes], object]:
    """Return a faster ``matches`` for one pattern and many texts."""
    found = _is_plain(pattern)
    head = found[0] if found else b""
    if pattern == head + b"*":
        return lambda text: text.startswith(head)
    if len(pattern) > LONG:
        return lambda text: text.startswith(head) and matches(pattern, text)
    return _compiled(pattern)


@lru_cache
def _compiled(pattern: bytes) -> Callable[[bytes], object]:
    """Compile a pattern to a regular expression.

    The part between two stars matches at its first occurrence, without backtracking, so no pattern
    takes longer than ``matches`` would.
    """
    parts = [b""]
    place = 0
    while place < len(pattern):
        if pattern[place] == _STAR:
            parts.append(b"")
            place += 1
            continue
        met = [b"\\x%02x" % byte for byte in range(256) if _matches_one(pattern, place, byte)[0]]
        _, place = _matches_one(pattern, place, 0)
        parts[-1] += b"[%b]" % b"".join(met) if met else b"(?!)"
    first, *between = parts
    last = b".*" + between.pop() if between else b""
    middle = b"".join(b"(?>.*?%b)" % part for part in between)
    return re.compile(first + middle + last, re.DOTALL).fullmatch


def matches(pattern: bytes, text: bytes) -> bool:
    """Return whether all of ``text`` matches, in at most ``len(pattern) * len(text)`` steps."""
    place = at = 0
    after_star, covered = -1, 0
    while at < len(text):
        if place < len(pattern) and pattern[place] == _STAR:
            place += 1
            after_star, covered = place, at
            continue
        is_met, end = _matches_one(pattern, place, text[at])
        if is_met:
            place, at = end, at + 1
        elif after_star >= 0:  # let the last star cover one byte more
            covered += 1
            place, at = after_star, covered
        else:
            return False
    return all(byte == _STAR for byte in pattern[place:])


def _matches_one(pattern: bytes, place: int, byte: int) -> tuple[bool, int]:
    """Return whether the element at ``place`` matches ``byte``, and where the next one begins."""
    if place >= len(pattern):
        return False, place
    match pattern[place]:
        case 63:  # _ANY
            return True, place + 1
        case 91:  # _OPEN
            return _matches_class(pattern, place + 1, byte)
        case 92 if place + 1 < len(pattern):  # _ESCAPE
            place += 1
    return pattern[place] == byte, place + 1


def _matches_class(pattern: bytes, place: int, byte: int) -> tuple[bool, int]:
    """Match a class that begins after its bracket, and ends at the next one or with the pattern."""
    is_negated = pattern[place : place + 1] == b"^"
    place += is_negated
    is_met = False
    while place < len(pattern) and pattern[place] != _CLOSE:
        if pattern[place] == _ESCAPE and place + 1 < len(pattern):
            place += 1
            is_met |= pattern[place] == byte
        elif place + 2 < len(pattern) and pattern[place + 1] == _TO:
            low, high = sorted((pattern[place], pattern[place + 2]))
            is_met |= low <= byte <= high
            place += 2
        else:
            is_met |= pattern[place] == byte
        place += 1
    return is_met != is_negated, place + 1
