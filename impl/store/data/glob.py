"""Redis' glob patterns: ``*``, ``?``, ``[a-z]``, ``[^a]``, and a backslash to escape them."""

import re
from collections.abc import Callable
from functools import lru_cache

_is_plain = re.compile(rb"[^*?\[\\]*").match
_STAR, _CLOSE, _ESCAPE, _TO = b"*]\\-"
LONG = 200
"""A pattern of more bytes would take longer to compile than it saves."""


def matcher(pattern: bytes) -> Callable[[bytes], object]:
    """Return a faster ``matches`` for one pattern and many texts."""
    matched = _is_plain(pattern)
    head = matched[0] if matched else b""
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
    position = 0
    while position < len(pattern):
        if pattern[position] == _STAR:
            parts.append(b"")
            position += 1
            continue
        accepted = [
            b"\\x%02x" % byte for byte in range(256) if _matches_one(pattern, position, byte)[0]
        ]
        _, position = _matches_one(pattern, position, 0)
        parts[-1] += b"[%b]" % b"".join(accepted) if accepted else b"(?!)"
    first, *between = parts
    last = b".*" + between.pop() if between else b""
    middle = b"".join(b"(?>.*?%b)" % part for part in between)
    return re.compile(first + middle + last, re.DOTALL).fullmatch


def matches(pattern: bytes, text: bytes) -> bool:
    """Return whether all of ``text`` matches, in at most ``len(pattern) * len(text)`` steps."""
    position = at = 0
    after_star, covered = -1, 0
    while at < len(text):
        if position < len(pattern) and pattern[position] == _STAR:
            position += 1
            after_star, covered = position, at
            continue
        is_match, end = _matches_one(pattern, position, text[at])
        if is_match:
            position, at = end, at + 1
        elif after_star >= 0:  # let the last star cover one byte more
            covered += 1
            position, at = after_star, covered
        else:
            return False
    return all(byte == _STAR for byte in pattern[position:])


def _matches_one(pattern: bytes, position: int, byte: int) -> tuple[bool, int]:
    """Match one element of a glob pattern against a byte; also return where the element ends."""
    if position >= len(pattern):
        return False, position
    match pattern[position]:
        case 63:  # _ANY
            return True, position + 1
        case 91:  # _OPEN
            return _matches_class(pattern, position + 1, byte)
        case 92 if position + 1 < len(pattern):  # _ESCAPE
            position += 1
    return pattern[position] == byte, position + 1


def _matches_class(pattern: bytes, position: int, byte: int) -> tuple[bool, int]:
    """Match a byte against a glob class such as ``[a-z]``; also return where the class ends.

    ``position`` is just after the opening bracket. An unclosed class ends with the pattern.
    """
    is_negated = pattern[position : position + 1] == b"^"
    position += is_negated
    is_match = False
    while position < len(pattern) and pattern[position] != _CLOSE:
        if pattern[position] == _ESCAPE and position + 1 < len(pattern):
            position += 1
            is_match |= pattern[position] == byte
        elif position + 2 < len(pattern) and pattern[position + 1] == _TO:
            low, high = sorted((pattern[position], pattern[position + 2]))
            is_match |= low <= byte <= high
            position += 2
        else:
            is_match |= pattern[position] == byte
        position += 1
    return is_match != is_negated, position + 1
