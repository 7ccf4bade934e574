"""The codecs of lists, dicts and tuples."""

from __future__ import annotations

import reprlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from msgspec.msgpack import Ext

from impl.embedding.codec.base import ARRAYS, Codec, Key, Packing, Refused, Unreadable

UNHASHABLE = frozenset({list, dict})
"""The plain forms that need ``_hashable`` as the key of a map."""


class Array(Codec):
    """Any number of items of one type, as in ``list[T]`` and ``tuple[T, ...]``."""

    wire = ARRAYS

    def __init__(self, hint: Any, kind: type, item: Codec) -> None:
        self.hint, self.kind, self.classes = hint, kind.__name__, (kind,)
        self.name = f"{self.kind}[{item.name}{', ...' if kind is tuple else ''}]"
        self.item = item

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) not in self.classes:
            raise self.wrong_class(value)
        packing.enter(len(value), levels)
        pack, plain = self.item.pack, []
        try:
            for item in value:
                plain.append(pack(item, packing, levels - 1))  # noqa: PERF401 (its length is used)
        except Refused as error:
            raise error.inside(f"[{len(plain)}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in ARRAYS:
            raise self.unreadable(plain)
        return self.classes[0]([self.item.unpack(item) for item in plain])

    def children(self) -> Mapping[str, Codec]:
        return {"item": self.item}

    def parts(self, value: Any) -> Iterable[tuple[str, Any]]:
        return (("item", item) for item in value)


class Dictionary(Codec):
    """A ``dict[K, V]``."""

    kind = "dict"
    classes = wire = (dict,)

    def __init__(self, hint: Any, key: Codec, item: Codec) -> None:
        self.hint, self.name = hint, f"dict[{key.name}, {item.name}]"
        self.key, self.item = key, item

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if type(value) is not dict:
            raise self.wrong_class(value)
        packing.enter(len(value), levels)
        pack_key, pack_item, plain = self.key.pack, self.item.pack, {}
        try:
            for key, item in value.items():
                name = pack_key(key, packing, levels - 1)
                if type(name) in UNHASHABLE:
                    name = _hashable(name)
                plain[name] = pack_item(item, packing, levels - 1)
        except Refused as error:
            raise error.inside(f"[{reprlib.repr(key)}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not dict:
            raise self.unreadable(plain)
        return {
            self.key.unpack(key.plain if type(key) is Key else key): self.item.unpack(item)
            for key, item in plain.items()
        }

    def children(self) -> Mapping[str, Codec]:
        return {"key": self.key, "item": self.item}

    def parts(self, value: Any) -> Iterator[tuple[str, Any]]:
        for key, item in value.items():
            yield "key", key
            yield "item", item


def _hashable(plain: Any) -> Any:
    if type(plain) in ARRAYS:
        return tuple(map(_hashable, plain))
    return Key(plain) if type(plain) in (dict, Ext) else plain


class Row(Codec):
    """Items with a type each: a ``tuple[A, B]``, a named tuple, or the arguments of a call."""

    wire = ARRAYS

    def __init__(self, hint: Any, kind: Any, name: str) -> None:
        self.hint, self.name, self.classes = hint, name, (kind,)
        self.kind = "row" if kind is tuple else "named row"
        self._class = kind

    def define(self, items: Mapping[str, Codec], least: int) -> None:
        """Set the items, by their step in a path. A value has at least the first ``least``."""
        self.steps, self.items = list(items), list(items.values())
        self.required = tuple(map(str, range(least)))
        self._lengths = frozenset(range(least, len(items) + 1))

    def check(self, value: Any) -> None:
        """Raise ``Refused`` unless a value fits, apart from its items."""
        if type(value) is not self._class:
            raise self.wrong_class(value)
        if len(value) not in self._lengths:
            raise Refused(f"it has {len(value)} items; give {len(self.items)}")
        if self._class is not tuple and getattr(value, "__dict__", None):
            raise Refused("its attributes would be lost; use a dataclass")

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        self.check(value)
        packing.enter(len(value), levels)
        codecs, plain = self.items, []
        try:
            for at, item in enumerate(value):
                plain.append(codecs[at].pack(item, packing, levels - 1))
        except Refused as error:
            raise error.inside(self.steps[at]) from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in ARRAYS or len(plain) not in self._lengths:
            raise self.unreadable(plain)
        items = []
        for at, item in enumerate(plain):
            items.append(self.items[at].unpack(item))
        if (kind := self._class) is tuple:
            return tuple(items)
        items += [kind._field_defaults[name] for name in kind._fields[len(items) :]]
        return tuple.__new__(kind, items)

    def children(self) -> Mapping[str, Codec]:
        return {str(at): codec for at, codec in enumerate(self.items)}

    def parts(self, value: Any) -> Iterable[tuple[str, Any]]:
        return ((str(at), item) for at, item in enumerate(value))


class FixedKeys(Codec):
    """A ``TypedDict``."""

    kind = "typed dict"
    classes = wire = (dict,)

    def __init__(self, hint: Any, name: str) -> None:
        self.hint, self.name = hint, name
        self.fields: dict[str, Codec] = {}

    def check(self, value: Any) -> None:
        """Raise ``Refused`` unless a value fits, apart from its items."""
        if type(value) is not dict:
            raise self.wrong_class(value)
        if problem := self._wrong_key(value):
            raise Refused(f"{problem}; change the value or the annotation")

    def _wrong_key(self, keys: Mapping[Any, object]) -> str:
        for key in keys:
            if type(key) is not str or key not in self.fields:
                return f"{self.name} has no key {key!r}"
        for key in self.required:
            if key not in keys:
                return f"{self.name} needs the key {key!r}"
        return ""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        self.check(value)
        packing.enter(len(value), levels)
        plain = {}
        try:
            for key, item in value.items():
                plain[key] = self.fields[key].pack(item, packing, levels - 1)
        except Refused as error:
            raise error.inside(f"[{key!r}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not dict:
            raise self.unreadable(plain)
        if problem := self._wrong_key(plain):
            raise Unreadable(problem)
        return {key: self.fields[key].unpack(item) for key, item in plain.items()}

    def children(self) -> Mapping[str, Codec]:
        return self.fields

    def parts(self, value: Any) -> Iterable[tuple[str, Any]]:
        return list(value.items())
