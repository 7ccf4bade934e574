"""Pickle only plain values. An example database may be shared, and must not run commands.

The values are those that the library accepts as arguments, and some more of the standard library.
"""

import io
import pickle
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import is_dataclass
from datetime import datetime, time, timezone
from enum import Enum
from types import NoneType
from typing import Any
from zoneinfo import ZoneInfo

import msgspec

from impl.embedding.codec.base import Refused
from impl.embedding.codec.hints import ANYTHING

VALUE_MODULES = "collections", "datetime", "decimal", "fractions", "ipaddress", "pathlib", "uuid"
BUILT_IN = bool, int, float, str, bytes, bytearray, list, dict, set, frozenset, ZoneInfo
"""Also what a ``defaultdict`` may have as its factory."""


def dumps(value: object) -> bytes:
    """Pickle a value. One of another class becomes an equal plain one, as in the library."""
    _Pickler(file := io.BytesIO()).dump(value)
    return file.getvalue()


def loads(data: bytes) -> Any:
    """Unpickle a value. Raises ``UnpicklingError`` if that needs a function or another class."""
    return _Unpickler(io.BytesIO(data)).load()


def _is_plain(kind: type) -> bool:
    is_record = is_dataclass(kind) or hasattr(kind, "__attrs_attrs__")
    is_value = kind in BUILT_IN or issubclass(kind, Enum | tuple | complex | msgspec.Struct)
    return is_record or is_value or kind.__module__.partition(".")[0] in VALUE_MODULES


class _Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        zone = value.tzinfo if isinstance(value, datetime | time) else None
        has_own_factory = getattr(value, "default_factory", None) not in (None, *BUILT_IN)
        has_plain_zone = type(zone) in (NoneType, timezone, ZoneInfo)
        if isinstance(value, msgspec.Struct):  # its own way calls a function for keywords
            return _struct, (type(value), msgspec.structs.asdict(value))
        if isinstance(value, Mapping) and (has_own_factory or not _is_plain(type(value))):
            return dict, (list(value.items()),)
        if value is msgspec.UNSET or (has_plain_zone and _is_plain(type(value))):
            return NotImplemented
        if isinstance(value, list):
            return list, ([*value],)
        with suppress(Refused):
            return _itself, (ANYTHING.decode(ANYTHING.encode(value)),)
        return NotImplemented


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("builtins", "getattr"):
            return _attribute
        found = super().find_class(module, name) if module in sys.modules else None
        is_own = any(found is each for each in (_itself, _struct, msgspec.UNSET))
        if is_own or (isinstance(found, type) and _is_plain(found)):
            return found
        raise pickle.UnpicklingError(f"{module}.{name} is not the class of a plain value")


def _itself(value: object) -> object:
    return value


def _struct(kind: type, fields: dict[str, object]) -> object:
    if not issubclass(kind, msgspec.Struct):
        raise pickle.UnpicklingError(f"{kind.__name__} is not a Struct")
    return kind(**fields)


def _attribute(kind: object, name: str) -> object:
    """Stand in for ``getattr``, by which a zone is pickled, and an enum in older files."""
    if (kind, name) == (ZoneInfo, "_unpickle"):
        return lambda key, _is_cached: ZoneInfo(key)
    if not (isinstance(kind, type) and issubclass(kind, Enum)):
        raise pickle.UnpicklingError("builtins.getattr is not the class of a plain value")
    return kind[name]
