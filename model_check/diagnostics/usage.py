"""Parse a command line, and report a mistake in it as one line."""

from __future__ import annotations

import argparse
from typing import Any, NoReturn

from model_check.core.errors import ModelError
from model_check.diagnostics.suggestions import suggestion


class UsageError(ModelError):
    """The command line is invalid. The one-line message says how to fix it."""


class Parser(argparse.ArgumentParser):
    """An argument parser that raises ``UsageError`` instead of exiting."""

    def __init__(self, **options: Any) -> None:
        super().__init__(allow_abbrev=False, **options)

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


def switch(group: Any, name: str, help_text: str, *, default: bool | None = False) -> None:
    """Add a flag that has no value."""
    group.add_argument(name, action="store_true", default=default, help=help_text)


def repeatable(group: Any, name: str, value: str, help_text: str) -> None:
    """Add a flag that can be repeated."""
    group.add_argument(name, action="append", default=[], metavar=value, help=help_text)


def flag_of(name: str) -> str:
    """Return the flag whose value has this name."""
    return f"--{name.replace('_', '-')}"
