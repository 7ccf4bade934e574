"""The codecs of lists, dicts and tuples."""

import reprlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from msgspec import Raw
from msgspec.msgpack import Ext

from impl.embedding.codec.base import ARRAYS, Codec, Key, Packing, Refused, Unreadable
from impl.embedding.codec.scalars import SCALARS


class Container(Codec):
    """A list, a dict or a tuple, for which a value of a subclass may stand."""

    def cast(self, value: Any) -> Any:
        if (kind := self.classes[0]) is dict:
            return dict(value.items())  # any mapping; but a list equals no tuple
        base = list if kind is list else tuple
        return base(value) if isinstance(value, base) else super().cast(value)

    def checked(self, value: Any, packing: Packing) -> Any:
        """Return a value as a built-in container, if it fits apart from its items."""
        return value if type(value) in self.classes else self.convert(value, packing)


class Array(Container):
    """Any number of items of one type, as in ``list[T]`` and ``tuple[T, ...]``."""

    wire: tuple[type, ...] = ARRAYS

    def __init__(self, hint: Any, kind: type, item: Codec) -> None:
        self.hint, self.kind, self.classes = hint, kind.__name__, (kind,)
        self.name = f"{self.kind}[{item.name}{', ...' if kind is tuple else ''}]"
        self.item, self.children = item, {"item": item}

    def convert(self, value: Any, packing: Packing) -> Any:
        """Also take a tuple for a list, as a command stores it for ``tags: list[str] = ()``."""
        if packing.keeps_tuples and type(value) is tuple:
            packing.converted |= {tuple}
            return list(value)
        return super().convert(value, packing)

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if packing.repeats and (known := packing.repeats.meet(self, value, packing, levels)):
            return known
        if type(value) not in self.classes:
            value = self.convert(value, packing)
        packing.enter(len(value), levels)
        codec, plain, levels = self.item, [], levels - 1
        try:
            for item in value:
                plain.append(codec.pack(item, packing, levels))  # noqa: PERF401 (its length is used)
        except Refused as error:
            raise error.inside(f"[{len(plain)}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in ARRAYS:
            return self.follow(plain)
        verbatim = self.item.verbatim
        for item in plain:
            if type(item) is not verbatim:
                return self.classes[0]([self.item.unpack(each) for each in plain])
        return self.classes[0](plain)

    def parts(self, value: Any) -> Iterable[tuple[str, Any]]:
        return (("item", item) for item in value)


class Dictionary(Container):
    """A ``dict[K, V]``."""

    kind = "dict"
    classes = wire = (dict,)

    def __init__(self, hint: Any, key: Codec, item: Codec) -> None:
        self.hint, self.name = hint, f"dict[{key.name}, {item.name}]"
        self.key, self.item, self.children = key, item, {"key": key, "item": item}

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if packing.repeats and (known := packing.repeats.meet(self, value, packing, levels)):
            return known
        packing.enter(len(value := self.checked(value, packing)), levels)
        plain = {}
        try:
            for key, item in value.items():
                name = _hashable(self.key.pack(key, packing, levels - 1))
                plain[name] = self.item.pack(item, packing, levels - 1)
        except Refused as error:
            raise error.inside(f"[{reprlib.repr(key)}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not dict:
            return self.follow(plain)
        return {
            self.key.unpack(key.plain if type(key) is Key else key): self.item.unpack(item)
            for key, item in plain.items()
        }

    def parts(self, value: Any) -> Iterator[tuple[str, Any]]:
        for key, item in value.items():
            yield "key", key
            yield "item", item


def _hashable(plain: Any) -> Any:
    """Return a form of a plain value that can be the key of a dict, and has the same encoding."""
    if type(plain) in ARRAYS:
        return tuple(map(_hashable, plain))
    return Key(plain) if type(plain) in (dict, Ext, Raw) else plain


class Row(Container):
    """Items with a type each: a ``tuple[A, B]``, a named tuple, or the arguments of a call."""

    wire = ARRAYS

    def __init__(self, hint: Any, kind: type, name: str) -> None:
        self.hint, self.name, self.classes = hint, name, (kind,)
        self.kind = "row" if kind is tuple else "named row"

    def define(self, items: Mapping[str, Codec], defaults: Sequence[object] = ()) -> None:
        """Set the items, by their step in a path, and the defaults of the last ones."""
        self.steps, self.items = list(items), list(items.values())
        self.children = {str(at): codec for at, codec in enumerate(self.items)}
        names = enumerate(step.lstrip(".") for step in items)
        self.stored_as = {name: f"item {at}" for at, name in names if name.isidentifier()}
        self.required = tuple(self.children)[: len(items) - len(defaults)]
        self.defaults = {str(at): each for at, each in enumerate(defaults, len(self.required))}
        self.lengths = range(len(self.required), len(items) + 1)

    def checked(self, value: Any, packing: Packing) -> Any:
        if type(value) is tuple and self.kind == "row" and len(value) in self.lengths:
            return value  # the common case
        if getattr(value, "__dict__", None) and isinstance(value, tuple):
            raise Refused("its attributes would be lost; use a dataclass")
        if type(value) not in self.classes:
            value = self.convert(value, packing)
        may_omit = self.kind == "row" and len(value) in self.lengths  # arguments with defaults
        if not may_omit and len(value) != len(self.items):
            raise Refused(f"it has {len(value)} items; give {len(self.items)}")
        return value

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if packing.repeats and (known := packing.repeats.meet(self, value, packing, levels)):
            return known
        packing.enter(len(value := self.checked(value, packing)), levels)
        plain: list[Any] = []
        try:
            for item in value:
                plain.append(self.items[len(plain)].pack(item, packing, levels - 1))
        except Refused as error:
            raise error.inside(self.steps[len(plain)]) from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in ARRAYS or len(plain) not in self.lengths:
            raise self.unreadable(plain)
        items: list[Any] = []
        for item in plain:
            codec = self.items[len(items)]
            items.append(item if type(item) is codec.verbatim else codec.unpack(item))
        if self.kind == "row":
            return tuple(items)
        items += [self.defaults[str(at)] for at in range(len(items), len(self.items))]
        return tuple.__new__(self.classes[0], items)  # its own ``__new__`` may change the items

    def parts(self, value: Any) -> Iterable[tuple[str, Any]]:
        return zip(self.children, value, strict=False)


class FixedKeys(Container):
    """A ``TypedDict``."""

    kind = "typed dict"
    classes = wire = (dict,)

    def __init__(self, hint: Any, name: str) -> None:
        self.hint, self.name = hint, name

    def checked(self, value: Any, packing: Packing) -> Any:
        if problem := self._wrong_key(value := super().checked(value, packing)):
            raise Refused(f"{problem}; change the value or the annotation")
        as_str = SCALARS[str].pack  # a key may be a ``StrEnum``
        return {as_str(key, packing, 1): item for key, item in value.items()}

    def _wrong_key(self, keys: Mapping[Any, object]) -> str:
        for key in keys:
            if key not in self.children:
                return f"{self.name} has no key {key!r}"
        for key in self.required:
            if key not in keys:
                return f"{self.name} needs the key {key!r}"
        return ""

    def pack(self, value: Any, packing: Packing, levels: int) -> Any:
        if packing.repeats and (known := packing.repeats.meet(self, value, packing, levels)):
            return known
        packing.enter(len(plain := self.checked(value, packing)), levels)
        try:
            for key, item in plain.items():
                plain[key] = self.children[key].pack(item, packing, levels - 1)
        except Refused as error:
            raise error.inside(f"[{key!r}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not dict:
            return self.follow(plain)
        if problem := self._wrong_key(plain):
            raise Unreadable(problem)
        return {key: self.children[key].unpack(item) for key, item in plain.items()}

    def parts(self, value: Any) -> Iterable[tuple[str, Any]]:
        return list(value.items())
