"""How messages name settings and commands, which each front end spells in its own way.

The setting ``peer_cert`` is a flag on a command line, and a keyword argument in a program. An error
therefore carries the settings that it names as data, and the front end that catches it spells them.
A running member writes to its log and to its peers by itself, so it is given the ``Spelling``.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Name:
    """A setting as the subject of a sentence."""

    setting: str

    def __str__(self) -> str:
        """Return the setting's own name."""
        return self.setting


@dataclass(frozen=True, slots=True)
class Option(Name):
    """A setting that the user should give or check."""


@dataclass(frozen=True, slots=True)
class Assignment:
    """The values that a remedy gives to settings."""

    values: Mapping[str, str | int | bool]

    def __str__(self) -> str:
        """Return the settings' own names with their values."""
        return ", ".join(f"{setting} {value}" for setting, value in self.values.items())


Part = str | Name | Assignment
"""A piece of a message. A ``str`` may contain the user's own text, and is never changed."""


class SpelledError(Exception):
    """An error whose message consists of parts. ``Spelling.errors`` spells them."""

    def __init__(self, *parts: Part) -> None:
        super().__init__("".join(map(str, parts)))
        self.parts = parts


class Spelling(ABC):
    """The words of one front end."""

    @contextmanager
    def errors(self) -> Iterator[None]:
        """Spell the message of a ``SpelledError`` that leaves the block."""
        try:
            yield
        except SpelledError as error:
            error.args = ("".join(map(self._spell, error.parts)),)
            raise

    def _spell(self, part: Part) -> str:
        match part:
            case Option(setting):
                return self.option(setting)
            case Name(setting):
                return self.name(setting)
            case Assignment(values):
                return self.assignment(**values)
            case _:
                return part

    @abstractmethod
    def name(self, setting: str) -> str:
        """Spell a ``Name``."""

    @abstractmethod
    def option(self, setting: str) -> str:
        """Spell an ``Option``."""

    @abstractmethod
    def assignment(self, **values: str | int | bool) -> str:
        """Spell an ``Assignment``."""

    @abstractmethod
    def how_to_create_cluster(self) -> str:
        """Return the instruction by which empty members that may not bootstrap form a cluster."""

    @abstractmethod
    def how_to_add_member(self) -> str:
        """Return the instruction by which a waiting node becomes a member."""

    @abstractmethod
    def take_over(self, survivor: int) -> str:
        """Name the command by which one member of a pair continues alone."""

    @abstractmethod
    def accept_rollback(self) -> str:
        """Name the command by which a cluster continues from older copies of its directories."""

    @abstractmethod
    def save_directory(self) -> str:
        """Name the command that saves the data of a stopped member."""

    @abstractmethod
    def save_memory(self) -> str:
        """Name the command that gets the data out of a member that runs without its directory."""
