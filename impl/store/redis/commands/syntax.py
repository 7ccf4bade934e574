"""A parser for command syntax, in the notation of Redis' documentation.

In ``key value [NX | XX] [EX seconds | PX milliseconds]``, upper-case words are literal tokens.
Brackets mark optional parts, ``...`` means one or more, and parentheses group words. The syntax
determines a command's arity, the positions of its keys, which options can be combined, and the
hints that redis-cli shows.
"""

import re
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

type Options = dict[bytes, list[bytes]]
"""The options that a client gave, each with its arguments."""
_WORDS = re.compile(r"\.\.\.|[][()|]|[^][()|\s.]+").findall
_TYPES = {
    **dict.fromkeys(("key", "newkey", "source", "destination"), "key"),
    **dict.fromkeys(("seconds", "milliseconds", "increment", "decrement", "count"), "integer"),
    **dict.fromkeys(("offset", "start", "end", "index", "numkeys", "client-id"), "integer"),
}
"""The types of arguments by name; all others are strings."""


@dataclass(frozen=True, slots=True)
class Part:
    """An element of a Redis command's syntax: an argument, an option, a choice, or a group."""

    name: str = ""
    """The name of the argument, if any."""
    token: str = ""
    """The literal token that starts this part, if any."""
    parts: tuple[Part, ...] = ()
    is_choice: bool = False
    """Whether only one of its parts is given."""
    is_optional: bool = False
    repeats: bool = False

    @property
    def type(self) -> str:
        """The argument type that COMMAND DOCS reports."""
        if self.parts:
            return "oneof" if self.is_choice else "block"
        return _TYPES.get(self.name, "string") if self.name else "pure-token"

    @property
    def size(self) -> int:
        """The minimum number of words in this syntax element, without its keyword (such as EX)."""
        sizes = [part.least for part in self.parts]
        least = min(sizes, default=0) if self.is_choice else sum(sizes)
        return max(1, least) if self.parts else bool(self.name)

    @property
    def least(self) -> int:
        """The minimum number of words in this syntax element, with its keyword; 0 if optional."""
        return 0 if self.is_optional else self.size + bool(self.token)

    @property
    def is_open(self) -> bool:
        """Whether this syntax element may take more words than its minimum."""
        return self.is_optional or self.repeats or any(part.is_open for part in self.parts)

    @property
    def is_plain(self) -> bool:
        """Whether this syntax element is one required argument, without a keyword."""
        return bool(self.name) and not (self.token or self.is_optional or self.repeats)

    def options(self, alternatives: Part) -> Iterator[tuple[bytes, tuple[Part, Part]]]:
        """Yield each option keyword, such as NX, with its element and its group of alternatives."""
        if self.token:
            yield self.token.encode(), (self, alternatives)
        else:
            for part in self.parts:
                yield from part.options(self if self.is_choice else part)

    def described(self) -> dict[bytes, object]:
        """Return this part's description for COMMAND DOCS."""
        flags = {"optional": self.is_optional, "multiple": self.repeats}
        docs: dict[bytes, object] = {
            b"name": (self.name or self.token.lower() or self.type).encode(),
            b"type": self.type.encode(),
            b"display_text": self.name.encode(),
            b"token": self.token.encode(),
            b"flags": [flag for flag, is_set in flags.items() if is_set],
            b"arguments": [part.described() for part in self.parts],
        }
        return {name: value for name, value in docs.items() if value}


def parse(text: str) -> tuple[Part, ...]:
    """Parse a command's syntax, such as ``key [NX | XX]``, into its elements."""
    return _sequence(deque(_WORDS(text)))


def _sequence(words: deque[str]) -> tuple[Part, ...]:
    """Parse syntax elements up to a closing bracket; ``a | b`` becomes one choice element."""
    choices: list[list[Part]] = [[]]
    while words and (word := words.popleft()) not in ("]", ")"):
        if word == "|":
            choices.append([])
        else:
            choices[-1].append(_part(word, words))
    if len(choices) == 1:
        return tuple(choices[0])
    return (Part(parts=tuple(map(_group, choices)), is_choice=True),)


def _part(word: str, rest: deque[str]) -> Part:
    """Parse the syntax element that begins with ``word`` and continues in ``rest``."""
    token = ""
    if word[0].isupper():
        if not rest or not (rest[0] == "(" or rest[0][0].islower()):
            return Part(token=word)
        token, word = word, rest.popleft()
    part = _group(_sequence(rest)) if word in ("[", "(") else Part(name=word)
    repeats = bool(rest) and rest[0] == "..."
    if repeats:
        rest.popleft()
    token, is_optional = token or part.token, word == "[" or part.is_optional
    return replace(part, token=token, is_optional=is_optional, repeats=repeats or part.repeats)


def _group(parts: Sequence[Part]) -> Part:
    return parts[0] if len(parts) == 1 else Part(parts=tuple(parts))


class OptionReader:
    """Finds the options of a command among its words."""

    def __init__(self, parts: Sequence[Part], begin: int) -> None:
        plain = list(takewhile(lambda part: part.is_plain, parts))
        self._begin = begin + len(plain)
        self._known = {
            token: (part.size, part.repeats, id(alternatives))
            for each in parts[len(plain) :]
            for token, (part, alternatives) in each.options(each)
        }

    def read(self, words: list[bytes]) -> Options | None:
        """Return the options in order, or ``None`` if one is unknown, incomplete or in conflict."""
        options: Options = {}
        chosen: dict[int, bytes] = {}
        at = self._begin
        while at < len(words):
            option = words[at].upper()
            if option not in self._known:
                return None
            size, repeats, alternatives = self._known[option]
            end = len(words) if repeats else at + 1 + size
            if (
                len(words) < max(end, at + 1 + size)
                or chosen.setdefault(alternatives, option) != option
            ):
                return None
            options[option] = options.get(option, []) + words[at + 1 : end]
            at = end
        return options


def key_positions(parts: Sequence[Part], at: int) -> tuple[int, int, int]:
    """Return a command's first key position, last key position and step, for COMMAND INFO.

    ``at`` is the position of the first of ``parts``.
    """
    firsts = [(part.parts or (part,))[0] for part in parts]
    positions = [
        position
        for position, (part, first) in enumerate(zip(parts, firsts, strict=True))
        if first.type == "key" and not (part.token or part.is_optional)
    ]
    if not positions:
        return 0, 0, 0
    part = parts[positions[0]]
    return at + positions[0], -1 if part.repeats else at + positions[-1], len(part.parts) or 1
