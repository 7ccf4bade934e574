"""Parse a command line, and report a mistake in it as one line."""

import argparse
from collections.abc import Iterable
from dataclasses import field, fields
from functools import cache
from typing import Any, NoReturn

from model_check.core.errors import ModelError
from model_check.diagnostics.suggestions import suggestion


class UsageError(ModelError):
    """The command line is invalid. The one-line message says how to fix it."""


class Parser(argparse.ArgumentParser):
    """An argument parser that raises ``UsageError`` instead of exiting."""

    def __init__(self, **options: Any) -> None:
        super().__init__(allow_abbrev=False, **options)
        self.section = cache(self.add_argument_group)
        """Returns the group of flags with a title."""

    def add_flags(self, kind: Any) -> None:
        """Add the fields of a dataclass that ``flag`` has declared."""
        for one in fields(kind):
            if options := dict(one.metadata):
                group = self.section(options.pop("section")) if "section" in options else self
                group.add_argument(options.pop("name", flag_of(one.name)), **options)

    def add_choices(self, name: str, choices: Iterable[str], help_text: str) -> None:
        """Let a flag that several commands share take further values in this one."""
        action = self._option_string_actions[name]
        action.choices, action.help = [*choices, *(action.choices or ())], help_text

    def error(self, message: str) -> NoReturn:
        """Raise ``UsageError``; the caller prints the message and exits."""
        if message.startswith("unrecognized arguments: "):
            flag = message.split()[2].partition("=")[0] if message.split()[2:] else ""
            known = [name for action in self._actions for name in action.option_strings]
            message += f"; {suggestion(flag, known) or 'see --help'}"
        raise UsageError(message)


def integer(minimum: int, maximum: int | None = None) -> Any:  # a value for argparse's ``type``
    """Return a parser for an integer in this range."""

    def parse(text: str) -> int:
        try:
            number = int(text)
        except ValueError:
            raise argparse.ArgumentTypeError(f"{text!r} is not an integer") from None
        if number < minimum or (maximum is not None and number > maximum):
            span = f"at least {minimum}" if maximum is None else f"from {minimum} to {maximum}"
            raise argparse.ArgumentTypeError(f"{number} is out of range: it must be {span}")
        return number

    return parse


def flag(help_text: str, default: object = None, **options: Any) -> Any:
    """Declare a field of a dataclass as a flag: a switch by ``False``, a repeatable one by ``[]``.

    The options are those of ``add_argument``, the ``section`` of the help, and another ``name``.
    """
    if default is False or default == []:
        options["action"] = "store_true" if default is False else "append"
    metadata = {"help": help_text, "default": default, **options}
    return field(default_factory=lambda: default, metadata=metadata)


def flag_of(name: str) -> str:
    """Return the flag whose value has this name."""
    return f"--{name.replace('_', '-')}"
