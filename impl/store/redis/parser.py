"""The RESP parser: turns a connection's bytes into commands, using bounded memory.

A command is a list of words: its name and its arguments. hiredis parses clearly well-formed input,
which is nearly all input. But it trusts headers: ``*2000000000`` makes it allocate that many slots.
So it only gets data without a large header. Input that it cannot parse completely is parsed again
by ``ExactParser``.

An oversized command is read to its end and dropped. Its client gets an error and can continue.
"""

import re
from collections.abc import Generator, Iterator
from itertools import chain

import hiredis

MAX_WORDS = 1 << 20
"""The maximum number of words in one command."""
MAX_COMMAND_BYTES = 16 << 20
"""The maximum total size of one command's words."""
MAX_LINE_BYTES = 1 << 16
"""The maximum size of an inline command."""
UNAUTHENTICATED_WORDS, UNAUTHENTICATED_BYTES = 10, 1 << 14
"""The limits on words per command and bytes per word before authentication, as in Redis."""
WORD_COST = 40
"""The memory overhead of one word, in bytes."""

_HARD_MAX_WORDS, _HARD_MAX_WORD_BYTES = (1 << 31) - 1, 512 << 20
"""Exceeding these limits closes the connection, as in Redis."""
_is_plain_start = re.compile(rb"\*[1-9]\d{0,3}\r\n").match
_SHAPES = bytes.maketrans(b"~%>|123456789", b"****000000000")
"""Makes all headers of collections look alike. A search for a literal is several times faster."""
_has_large_header = re.compile(rb"\*000000{0,15}+\r").search
"""A header need not follow a line end, since hiredis skips any two bytes after a string."""
_HEADER_BYTES = 20
_STAR, _DOLLAR = b"*$"


class ProtocolError(Exception):
    """The input is not RESP or exceeds a hard limit, so the connection must be closed."""


class TooLarge(list[bytes]):
    """An oversized command that was dropped: its first words, and the limit that it exceeded."""

    def __init__(self, args: list[bytes], problem: str) -> None:
        super().__init__(args)
        self.problem = problem


class Parser:
    """Parses the bytes of one connection, however they are split into chunks."""

    _reader = hiredis.Reader()
    """Shared by all connections: it is empty between two calls."""

    def __init__(self, *, is_authenticated: bool = True) -> None:
        self._exact = ExactParser(is_authenticated=is_authenticated)
        self._is_exact = not is_authenticated
        self.kept_bytes = 0
        """The bytes kept of an incomplete command."""

    @property
    def missing(self) -> int:
        """The bytes that must arrive before anything can be parsed."""
        return self._exact.missing if self._is_exact else 0

    def trust(self, *, is_authenticated: bool) -> None:
        """Apply the limits for authenticated clients, or for others, from the next command on."""
        self._exact.is_authenticated = is_authenticated
        self._is_exact = self._is_exact or not is_authenticated

    def feed(self, data: bytes) -> Iterator[list[bytes]] | list[list[bytes]]:
        """Return the commands that ``data`` completes; ``ProtocolError`` may follow the last.

        Consume them all before the next call.
        """
        if self._is_exact:
            return self._continue_exactly(data)
        if not _is_plain_start(data) or _has_large_header(data.translate(_SHAPES)):
            return self._feed_exactly(data)
        commands: list[list[bytes]] = []
        if self._parse(data, commands):
            return commands
        last = data.rfind(b"\r\n*") + 2
        if last >= 2 and self._parse(data[:last], commands):  # the last one was incomplete
            data = data[last:]
        return chain(commands, self._feed_exactly(data))

    def _continue_exactly(self, data: bytes) -> Iterator[list[bytes]]:
        """Finish the current command with ``ExactParser``, then try hiredis on the rest."""
        rest = yield from self._exact.feed(data, parse_all=not self._exact.is_authenticated)
        self._note_rest()
        if rest:
            yield from self.feed(rest)

    def _feed_exactly(self, data: bytes) -> Iterator[list[bytes]]:
        self._is_exact = True
        yield from self._exact.feed(data)
        self._note_rest()

    def _note_rest(self) -> None:
        self._is_exact = self._exact.is_busy or not self._exact.is_authenticated
        self.kept_bytes = self._exact.kept_bytes

    def _parse(self, data: bytes, commands: list[list[bytes]]) -> bool:
        """Parse ``data`` with hiredis if it holds only complete commands; return whether it did."""
        reader = self._reader
        is_complete = False
        try:
            reader.feed(data)
            while type(args := reader.gets()) is list:  # a map would pass for a list of its keys
                b"".join(args)  # raises unless all are words
                if args:
                    commands.append(args)
                if not reader.has_data():
                    is_complete = True
                    break
        except hiredis.HiredisError, TypeError:
            pass
        finally:
            if not is_complete:
                Parser._reader = hiredis.Reader()
                commands.clear()
        return is_complete


class ExactParser:
    """A slower parser that is safe for any input."""

    def __init__(self, *, is_authenticated: bool = True) -> None:
        self.is_authenticated = is_authenticated
        """Whether the client has authenticated; if not, only small commands are accepted."""
        self._rest = bytearray()
        self._needed = 0
        """The length that ``_rest`` must reach before the next step is possible."""
        self._words: list[bytes] = []
        self._missing = 0
        """The number of words of the current command that have not arrived."""
        self._size = 0
        """The total size of the current command's words so far."""
        self._skip = 0
        """The bytes of the current word that remain to be dropped."""
        self._problem = ""
        """The reason for dropping the current command, if any."""

    @property
    def is_busy(self) -> bool:
        """Whether a command is incomplete."""
        return bool(self._rest or self._missing or self._skip)

    @property
    def kept_bytes(self) -> int:
        """The bytes kept of the incomplete command."""
        return len(self._rest) + self._size + WORD_COST * len(self._words)

    @property
    def missing(self) -> int:
        """The bytes that must arrive before anything more can be parsed."""
        return self._skip or (self._needed - len(self._rest) if self._rest else 0)

    def feed(self, data: bytes, *, parse_all: bool = True) -> Generator[list[bytes], None, bytes]:
        """Parse like ``Parser.feed``. Unless ``parse_all``, return the input after one command."""
        if self._rest:
            self._rest += data
            if len(self._rest) < self._needed:
                return b""
            data = bytes(self._rest)
            self._rest = bytearray()
        at = 0
        while at < len(data):
            self._needed = len(data) + 1
            if self._skip:
                end = min(at + self._skip, len(data))
                self._skip -= end - at
            elif self._missing:
                end = self._word(data, at)
            elif data[at] == _STAR:
                end = self._head(data, at)
            else:
                end = _end_of_line(data, at)
                if end > 0 and (args := _words(data[at : end - 1])):
                    yield args
            if end < 0:
                self._rest += data[at:]
                self._needed -= at
                return b""
            at = end
            if self._words and not self._missing and not self._skip:
                yield self._finish_command()
                if not parse_all:
                    return data[at:]
        return b""

    def _finish_command(self) -> list[bytes]:
        args, problem = self._words, self._problem
        self._words, self._size, self._problem = [], 0, ""
        return TooLarge(args, problem) if problem else args

    def _head(self, data: bytes, at: int) -> int:
        """Parse the header of a command; return where it ends, or -1 if it is incomplete."""
        count, end = _number(data, at, "multibulk")
        if end < 0:
            return end
        if count > UNAUTHENTICATED_WORDS and not self.is_authenticated:
            raise ProtocolError("unauthenticated multibulk length")
        if count > _HARD_MAX_WORDS:
            raise ProtocolError("invalid multibulk length")
        self._missing = max(count, 0)
        if count > MAX_WORDS:
            self._problem = f"{count} arguments are too many for one command: at most {MAX_WORDS}"
        return end

    def _word(self, data: bytes, at: int) -> int:
        """Parse one argument; return where it ends, or -1 if it is incomplete."""
        if data[at] != _DOLLAR:
            raise ProtocolError(f"expected '$', got '{chr(data[at])}'")
        length, start = _number(data, at, "bulk")
        if start < 0:
            return start
        if length > UNAUTHENTICATED_BYTES and not self.is_authenticated:
            raise ProtocolError("unauthenticated bulk length")
        if not 0 <= length <= _HARD_MAX_WORD_BYTES:
            raise ProtocolError("invalid bulk length")
        if self._size + length > MAX_COMMAND_BYTES and not self._problem:
            self._problem = f"the command is too long: at most {MAX_COMMAND_BYTES} bytes"
        end = start + length + 2
        if self._problem:
            return self._drop(length, start)
        if end > len(data):
            self._needed = end
            return -1
        self._size += length
        self._words.append(data[start : end - 2])
        self._missing -= 1
        return end

    def _drop(self, length: int, start: int) -> int:
        """Discard this argument and the earlier ones, except the command's name."""
        self._words = self._words[:1] or [b""]
        self._size = len(self._words[0])
        self._missing -= 1
        self._skip = length + 2
        return start


def _number(data: bytes, at: int, what: str) -> tuple[int, int]:
    """Return the number in a header and where the header ends, or -1 if it is incomplete."""
    end = data.find(b"\r\n", at, at + _HEADER_BYTES)
    if end < 0:
        if len(data) - at >= _HEADER_BYTES:
            raise ProtocolError(f"too big {what} count string")
        return 0, -1
    digits = data[at + 1 : end]
    if not digits.removeprefix(b"-").isdigit():
        raise ProtocolError(f"invalid {what} length")
    return int(digits), end + 2


def _end_of_line(data: bytes, at: int) -> int:
    """Return where an inline command ends, or -1 if it is incomplete."""
    end = data.find(b"\n", at, at + MAX_LINE_BYTES)
    if end < 0 and len(data) - at >= MAX_LINE_BYTES:
        raise ProtocolError("too big inline request")
    return end + 1 or -1


_is_word = re.compile(
    rb"""\s*+([^\s"']*+)(?:"((?:[^"\\]|\\.)*+)"|'((?:[^'\\]|\\.)*+)')?(?:\s+|\Z)""", re.DOTALL
).match
"""Matches one word of an inline command, which may end in a double- or single-quoted part."""
_escaped = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL).sub
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def _words(line: bytes) -> list[bytes]:
    """Split an inline command. Quotes keep spaces; within double quotes, a backslash escapes."""
    if b'"' not in line and b"'" not in line:
        return line.split()
    args, at = [], 0
    while at < len(line):
        if (matched := _is_word(line, at)) is None:
            raise ProtocolError("unbalanced quotes in request")
        plain, double, single = matched.groups(b"")
        args.append(plain + _escaped(_unescape, double) + single.replace(b"\\'", b"'"))
        at = matched.end()
    return args


def _unescape(escape: re.Match[bytes]) -> bytes:
    return bytes([int(escape[1], 16)]) if escape[1] else _ESCAPES.get(escape[2], escape[2])
