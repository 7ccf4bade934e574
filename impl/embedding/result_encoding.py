"""Encoding of a command's result or exception for the member that called it."""

from __future__ import annotations

import traceback
from pathlib import Path
from typing import Any

import msgspec
from msgspec.msgpack import decode, encode

from impl.embedding.schema import Command
from impl.errors import CommandRaised

MAX_BYTES = 4 << 20
"""The limit for the arguments of one call, and for its result."""
NOTE = "raised by the command"
RAISED = b"\xc1"
"""Precedes an exception. No MessagePack value begins with this byte."""


def of_value(command: Command, value: object) -> bytes:
    """Encode a result at once, since the next command may change what it refers to."""
    try:
        data = encode(value)
    except Exception as error:
        return of_exception(command, _unusable(command, error))
    if len(data) > MAX_BYTES:
        return of_exception(command, _unusable(command, f"it exceeds {MAX_BYTES:,} bytes"))
    return data


def of_exception(command: Command, error: BaseException) -> bytes:
    """Encode the class of an exception, its arguments and attributes, and where it was raised."""
    note = f"{NOTE} {command.title}"
    for frame, line in list(traceback.walk_tb(error.__traceback__))[-1:]:
        note += f" ({Path(frame.f_code.co_filename).name}, line {line})"
    args = [_portable(argument) for argument in error.args]
    attributes = {name: _portable(value) for name, value in vars(error).items()}
    kind = type(error)
    return RAISED + encode((kind.__module__, kind.__qualname__, args, attributes, note))


def _portable(value: object) -> object:
    try:
        if len(data := encode(value)) <= MAX_BYTES // 64:
            return msgspec.Raw(data)
    except Exception:
        return f"<{type(value).__name__}>"
    return str(value)[:1000]


def _unusable(command: Command, why: object) -> CommandRaised:
    return CommandRaised(f"{command.title} has taken effect, but its result is unusable: {why}")


def unpack(command: Command, data: bytes) -> Any:
    """Return the result of a command, or raise its exception."""
    if not data.startswith(RAISED):
        try:
            return command.decode_result(data)
        except msgspec.ValidationError as error:
            raise _unusable(command, error) from None
    module, name, args, attributes, note = decode(data[1:])
    if (kind := _loaded_class(module, name)) is None:
        raised: Exception = CommandRaised(f"{name}: {', '.join(map(str, args))}")
    else:
        raised = kind.__new__(kind, *args)  # its __init__ may take other arguments than it stores
        object.__setattr__(raised, "args", tuple(args))  # it may be a frozen dataclass
        vars(raised).update(attributes)
    vars(raised).setdefault("__notes__", []).append(note)
    raise raised


def _loaded_class(module: str, name: str) -> type[Exception] | None:
    """Find an exception class without importing anything. The module may be ``__main__`` here."""
    kinds: list[type[Exception]] = [Exception]
    for kind in kinds:
        kinds += kind.__subclasses__()
    candidates = [k for k in kinds if k.__qualname__ == name and not issubclass(k, ExceptionGroup)]
    same = [k for k in candidates if k.__module__ == module]
    moved = [k for k in candidates if "__main__" in (module, k.__module__)]
    return next(reversed(same or moved), None)
