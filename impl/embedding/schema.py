"""The fields and commands of a user's dataclass, checked before a member starts."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from itertools import zip_longest
from typing import Any

from impl.embedding import format_1
from impl.embedding.codec.base import ChecksumPacking, Codec, Packing, Refused
from impl.embedding.codec.descriptions import layout_of
from impl.embedding.codec.pieces import Encode, Splitter
from impl.embedding.commands import MARK, Command, codec_for, hints_of


class Schema:
    """A dataclass that can be replicated. Raises ``TypeError`` with the reason otherwise."""

    def __init__(self, kind: type) -> None:
        if not isinstance(kind, type):
            raise TypeError(f"pass the class {type(kind).__name__}, not an instance of it")
        self.kind, self.name = kind, kind.__name__
        if not dataclasses.is_dataclass(kind):
            raise TypeError(f"{self.name} is not a dataclass: add @dataclass")
        hints, names = hints_of(kind, self.name), [f.name for f in dataclasses.fields(kind)]
        self.fields = {name: codec_for(hints[name], f"{self.name}.{name}") for name in names}
        self.layouts = {name: layout_of(codec) for name, codec in self.fields.items()}
        self.versions = {name: format_1.version(hints[name]) for name in names}
        self.commands = self._find_commands()
        self.initial = self._check_initial_state()

    def _find_commands(self) -> dict[str, Command]:
        commands = {}
        for base in reversed(self.kind.__mro__[:-1]):
            for name, value in vars(base).items():
                if name in self.fields or name.startswith("__"):
                    continue
                if isinstance(value, list | dict | set | bytearray) and not name.isupper():
                    raise TypeError(
                        f"{self.name}.{name} belongs to the class, and would not be replicated: "
                        "make it a field of a @dataclass, or write a constant in capitals"
                    )
                if isinstance(value, staticmethod | classmethod) and hasattr(value.__func__, MARK):
                    raise TypeError(f"{self.name}.{name}: a @command needs self")
                if hasattr(value, MARK):
                    commands[name] = Command(name, value)
                elif name in commands:
                    raise TypeError(f"{self.name}.{name} overrides a command: add @command")
        if not commands and self.fields:
            raise TypeError(f"{self.name} has no method with @command, so nothing can change it")
        return commands

    def _check_initial_state(self) -> Any:
        for field in dataclasses.fields(self.kind):
            if field.init and field.default is field.default_factory is dataclasses.MISSING:
                raise TypeError(f"{self.name}.{field.name} needs a default, for the initial state")
        first, second = self.kind(), self.kind()
        self.check_attributes(first)
        for name in self.fields:
            if self.differ(first, second, name):
                raise TypeError(f"the default of {self.name}.{name} is not deterministic")
        return first

    def check_attributes(self, state: object) -> None:
        """Raise ``TypeError`` if the object has an attribute that a snapshot would lose."""
        if extra := sorted(getattr(state, "__dict__", {}).keys() - self.fields.keys()):
            raise TypeError(f"a snapshot would lose {self.name}.{extra[0]}: declare it as a field")

    def differ(self, one: object, other: object, name: str) -> bool:
        """Return whether two objects differ in a field. Raises ``TypeError`` as ``pieces`` does."""
        encodings = (self.pieces(each, name, ChecksumPacking()) for each in (one, other))
        return any(own != theirs for own, theirs in zip_longest(*encodings))

    def pieces(
        self, state: object, name: str, packing: Packing, encode: Encode = Codec.encode
    ) -> Iterator[bytes]:
        """Yield the encoding of one field. Raises ``TypeError`` if it could not be restored."""
        try:
            yield from Splitter(packing, encode).pieces(self.fields[name], getattr(state, name))
        except Exception as error:  # also of a property, or for lack of memory
            why = error if isinstance(error, Refused) else f": {error!r}"
            raise TypeError(f"a snapshot cannot keep {self.name}.{name}{why}") from None
