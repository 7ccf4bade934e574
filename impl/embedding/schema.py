"""The fields and commands of a user's dataclass, checked before a member starts."""

from __future__ import annotations

import dataclasses
import inspect
import time
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from functools import wraps
from typing import Any, TypeVar, cast, get_type_hints, overload
from zlib import crc32

import msgspec
from msgspec import inspect as types
from msgspec.msgpack import Decoder, encode

from impl.embedding.encoding import pieces

F = TypeVar("F", bound=Callable[..., Any])

NOW_MS: ContextVar[int | None] = ContextVar("NOW_MS", default=None)
"""The cluster's time, while a command or a read runs."""
IS_READING: ContextVar[bool] = ContextVar("IS_READING", default=False)
MARK = "__checked_raft_command__"


def now() -> float:
    """Return the time in seconds since 1970. In a command it is the same on every member.

    Outside of a replicated object, as in a unit test, it is ``time.time()``.
    """
    now_ms = NOW_MS.get()
    return time.time() if now_ms is None else now_ms / 1000


@overload
def command(method: F, /) -> F: ...
@overload
def command(*, shrinks: bool) -> Callable[[F], F]: ...
def command(method: F | None = None, /, *, shrinks: bool = False) -> F | Callable[[F], F]:
    """Mark a method that may change the object. It remains an ordinary method for unit tests.

    A command that ``shrinks`` the object is accepted even when that exceeds ``max_bytes``.
    """

    def mark(method: F) -> F:
        name = getattr(method, "__qualname__", repr(method))
        if not inspect.isfunction(method):
            raise TypeError(f"@command needs an ordinary method, not {method!r}")
        if method.__code__.co_flags & (
            inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
        ):
            raise TypeError(f"{name} cannot be async or a generator: a command runs in one step")

        @wraps(method)
        def guarded(*args: Any, **named: Any) -> Any:
            if IS_READING.get():
                raise TypeError(f"{name} is a command, and a read must not run it: use call()")
            return method(*args, **named)

        setattr(guarded, MARK, (method, shrinks))
        return cast(F, guarded)

    return mark if method is None else mark(method)


class Command:
    """A ``@command`` method, with the encoding of its arguments for the log.

    They are encoded as an array, without trailing default values.
    """

    def __init__(self, name: str, marked: Callable[..., Any]) -> None:
        self.name = name
        self.function: Callable[..., Any] = getattr(marked, MARK)[0]
        self.shrinks: bool = getattr(marked, MARK)[1]
        self.title = title = marked.__qualname__.rpartition("<locals>.")[2]
        if getattr(marked, "__wrapped__", None) is not self.function:
            raise TypeError(f"{title}: put @command above its other decorators")
        self._signature = inspect.signature(self.function)
        parameters = list(self._signature.parameters.values())
        if not parameters or any(p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD) for p in parameters):
            raise TypeError(f"{title} needs self and named parameters, without * or **")
        self._parameters = parameters = parameters[1:]
        hints = _hints(self.function, title)
        if missing := [n for n in (*(p.name for p in parameters), "return") if n not in hints]:
            raise TypeError(f"{title} needs a type annotation for {' and '.join(missing)}")
        self._hints = [hints[p.name] for p in parameters]
        self.versions = [_version(hints[p.name], f"{p.name} of {title}") for p in parameters]
        self.result_version = _version(hints["return"], f"the result of {title}")
        self.decode_result = Decoder(hints["return"]).decode
        self.positional = sum(p.kind is not p.KEYWORD_ONLY for p in parameters)
        least = max((n for n, p in enumerate(parameters, 1) if p.default is p.empty), default=0)
        self._decoders: dict[int, Callable[[bytes], tuple[Any, ...]]] = {
            count: Decoder(tuple[*self._hints[:count]]).decode  # type: ignore[misc]
            for count in range(least, len(parameters) + 1)
        }

    def encode(self, args: Sequence[Any], named: dict[str, Any]) -> tuple[int, bytes]:
        """Return the number of arguments and their encoding. Raises ``TypeError``."""
        if named or len(args) > self.positional or len(args) not in self._decoders:
            args = self._bind(args, named)
        try:
            self._decoders[len(args)](data := encode(args))
        except (TypeError, ValueError, OverflowError, msgspec.MsgspecError):
            for parameter, hint, value in zip(self._parameters, self._hints, args, strict=False):
                try:
                    Decoder(hint).decode(encode(value))
                except (TypeError, ValueError, OverflowError, msgspec.MsgspecError) as error:
                    raise TypeError(f"argument {parameter.name} of {self.title}: {error}") from None
            raise
        return len(args), data

    def _bind(self, args: Sequence[Any], named: dict[str, Any]) -> list[Any]:
        try:
            given = self._signature.bind(None, *args, **named).arguments
        except TypeError as error:
            raise TypeError(f"{self.title}: {error}") from None
        count = max((n for n, p in enumerate(self._parameters, 1) if p.name in given), default=0)
        return [given.get(p.name, p.default) for p in self._parameters[:count]]

    def decode(self, count: int, data: bytes) -> tuple[Any, ...]:
        """Return the arguments of a call in the log. Raises ``LookupError`` if they do not fit."""
        try:
            return self._decoders[count](data)
        except (KeyError, msgspec.ValidationError):
            raise LookupError(
                f"the log has a call of {self.title} with other parameters than this code has: "
                "run the version that has them"
            ) from None

    def run(self, target: object, args: tuple[Any, ...]) -> object:
        if len(args) <= self.positional:
            return self.function(target, *args)
        named = zip(self._parameters[self.positional :], args[self.positional :], strict=False)
        return self.function(target, *args[: self.positional], **{p.name: v for p, v in named})

    @property
    def parameters(self) -> dict[str, Any]:
        """The type of each parameter, by name."""
        return {p.name: hint for p, hint in zip(self._parameters, self._hints, strict=True)}


class Schema:
    """A dataclass that can be replicated. Raises ``TypeError`` with the reason otherwise."""

    def __init__(self, kind: type) -> None:
        if not isinstance(kind, type):
            raise TypeError(f"pass the class {type(kind).__name__}, not an instance of it")
        self.kind, self.name = kind, kind.__name__
        if not dataclasses.is_dataclass(kind):
            raise TypeError(f"{self.name} is not a dataclass: add @dataclass")
        hints = _hints(kind, self.name)
        self.fields = {f.name: hints[f.name] for f in dataclasses.fields(kind)}
        self.versions = {n: _version(hint, f"{self.name}.{n}") for n, hint in self.fields.items()}
        self.nested = sorted(
            {p for n, h in self.fields.items() for p in _paths(types.type_info(h), n, ())}
        )
        """The paths of the fields of nested classes."""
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
            if b"".join(self.pieces(first, name)) != b"".join(self.pieces(second, name)):
                raise TypeError(f"the default of {self.name}.{name} is not deterministic")
        return first

    def check_attributes(self, state: object) -> None:
        """Raise ``TypeError`` if the object has an attribute that a snapshot would lose."""
        if extra := sorted(getattr(state, "__dict__", {}).keys() - self.fields.keys()):
            raise TypeError(f"a snapshot would lose {self.name}.{extra[0]}: declare it as a field")

    def pieces(self, state: object, name: str) -> Iterator[bytes]:
        """Yield the encoding of one field. Raises ``TypeError`` if it could not be restored."""
        try:
            yield from pieces(getattr(state, name), self.fields[name])
        except Exception as error:
            raise TypeError(f"a snapshot cannot keep {self.name}.{name}: {error}") from None


def _hints(owner: object, title: str) -> dict[str, Any]:
    try:
        return get_type_hints(owner)
    except NameError as error:
        raise TypeError(f"{title}: {error}; define the types that it names in its module") from None


def _version(hint: object, title: str) -> int:
    """Return a checksum of the structure of a type. Raises ``TypeError`` if it is unsuitable."""
    try:
        Decoder(hint)
        return crc32(repr(_structure(types.type_info(hint), ())).encode())
    except (TypeError, NameError) as error:
        raise TypeError(f"{title} cannot be replicated: {error}") from None


def _inner(info: types.Type) -> list[tuple[str, types.Type]]:
    """Return the types directly inside a type, each with its field name if it has one."""
    named = [(f.name, f.type) for f in getattr(info, "fields", ())]
    named += [("", t) for n in ("item_types", "types") for t in getattr(info, n, ())]
    names = "key_type", "value_type", "item_type", "type"
    return named + [("", getattr(info, name)) for name in names if hasattr(info, name)]


def _structure(info: types.Type, outer: tuple[int, ...]) -> object:
    if isinstance(info, types.SetType | types.FrozenSetType):
        raise TypeError("the order of a set differs between processes; use a dict or a list")
    if isinstance(info, types.CustomType):
        raise TypeError(f"{info.cls.__name__} has no encoding; use a dataclass, a dict or a list")
    if id(info) in outer:
        return outer.index(id(info))
    values = [m.value for m in info.cls] if isinstance(info, types.EnumType) else None
    inner = [(name, _structure(t, (*outer, id(info)))) for name, t in _inner(info)]
    return type(info).__name__, getattr(info, "values", values), inner


def _paths(info: types.Type, path: str, outer: tuple[int, ...]) -> Iterator[str]:
    for name, inner in _inner(info) if id(info) not in outer else ():
        if name:
            yield f"{path}.{name}"
        yield from _paths(inner, f"{path}.{name}" if name else path, (*outer, id(info)))
