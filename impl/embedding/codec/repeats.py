"""An object that a value holds many times, in snapshots, checksums and the measure of size.

A field is encoded as a tree, which can be far larger than the field. So once its copies of large
objects exceed ``COPIED_BYTES``, their further places get a *reference* to a *definition*. That only
saves space and time: ``identities`` says which places have one object, and a checksum is that of
the tree, with or without references.

Where no reference is possible, the bytes of the first copy are repeated. A tree that grows
exponentially thus meets its limit at once.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from math import inf
from typing import Any, NamedTuple
from zlib import crc32

from msgspec import Raw
from msgspec.msgpack import Ext

from impl.embedding.codec.base import (
    REFERENCE,
    TOO_REPETITIVE,
    Codec,
    Packing,
    Parser,
    Reference,
    Refused,
    serialize,
)
from impl.embedding.codec.comparison import has_parts, parts_of
from impl.embedding.codec.recursion import with_deep_stack

COPIED_BYTES = 1 << 20
"""With fewer, a field has the form of 0.12, and that release can read it."""
SMALL_BYTES = 128
"""A shorter encoding is always copied."""
NESTED_BYTES = 8 << 20
"""The limit for the copies inside an object that is itself copied."""
NESTED_ITEMS = 10_000
"""The same for code that visits each copy, such as that of msgspec."""
MANY_ITEMS = 100_000
"""Arguments or a result are searched for repeats from this item on, since that takes time."""


class _Known(NamedTuple):
    """The encoding of an object that was met twice."""

    value: object
    """While it is here, no other object can get its ``id``."""
    data: Raw
    levels: int
    """How many levels were left at its place. At a deeper one, it may be too deep."""
    losses: list[Refused] | None
    """What it has reported to the object whose ``__post_init__`` may rebuild that."""


class Repeats:
    """The objects that one encoding has met."""

    def __init__(self, *, may_refer: bool, is_one_piece: bool = False) -> None:
        self._may_refer = may_refer
        self.seen: dict[int, object] = {}
        """By their ``id``, which no other object can get while they are here."""
        self._known: dict[tuple[int, Codec, bool], _Known] = {}
        self._references: dict[tuple[int, Codec, bool], Ext] = {}
        self.definitions: list[Raw] = []
        self._entering: object = self
        """The object that ``meet`` has given back to its codec, which will ask again."""
        self._copied_bytes = 0
        self._allowed_bytes = NESTED_BYTES if is_one_piece else inf
        """How many more bytes may be repeated inside the outermost object that is being learned."""
        self._nonce = b""
        """In a checksum, it tells references from the user's bytes. It has no other effect."""
        self._summaries: list[tuple[int, int]] = []
        """For each definition: the checksum of its tree, and the factor for the preceding one."""

    def needs_sample(self, unsampled_bytes: int) -> bool:
        """Return whether to meet the next objects. Meeting all takes a third more time."""
        return self._copied_bytes > 0 or unsampled_bytes >= COPIED_BYTES

    def meet(self, codec: Codec, value: object, packing: Packing, levels: int) -> Raw | Ext | None:
        """Return the plain form of an object that was met before, or leave that to its codec."""
        if value is self._entering:
            self._entering = self
            return None
        if not self.has_met(value):
            return None
        if known := self.stand_in(codec, value, packing, levels):
            return known
        self._entering = value
        with self.learning(codec, value, packing, levels) as pieces:
            pieces.append(serialize(codec.pack(value, packing, levels)))
        return Raw(pieces[0])

    def has_met(self, value: object) -> bool:
        """Note an object, and return whether that has happened before."""
        if id(value) in self.seen:
            return True
        self.seen[id(value)] = value
        return False

    def forget(self, count: int) -> None:
        """Keep only the first objects, since the encoding of the others is begun again."""
        self._entering = self
        while len(self.seen) > count:
            self.seen.popitem()

    @contextmanager
    def learning(
        self, codec: Codec, value: object, packing: Packing, levels: int
    ) -> Iterator[list[bytes]]:
        """Remember the encoding whose pieces the block appends."""
        pieces: list[bytes] = []
        outer, is_outermost = packing.losses, self._allowed_bytes == inf
        packing.losses = losses = None if outer is None else list[Refused]()
        self._allowed_bytes = min(self._allowed_bytes, NESTED_BYTES)
        try:
            yield pieces
        finally:
            packing.losses = outer
            if is_outermost:
                self._allowed_bytes = inf
        known = _Known(value, Raw(b"".join(pieces)), levels, losses)
        self._known[_key(codec, value, packing)] = known
        for loss in losses or ():
            packing.lose(loss)

    def stand_in(
        self, codec: Codec, value: object, packing: Packing, levels: int
    ) -> Raw | Ext | None:
        """Return the plain form for a further place of an object, unless it is encoded again."""
        key = _key(codec, value, packing)
        if key in self._references or key not in self._known:
            return self._references.get(key)
        known = self._known[key]
        size = len(known.data) if len(known.data) >= SMALL_BYTES else 0
        self._copied_bytes += size
        # A restore builds tuples again, and a ``__post_init__`` above an object may change it.
        can_refer = self._may_refer and packing.losses is None and not isinstance(value, tuple)
        if size and can_refer and self._copied_bytes > COPIED_BYTES:
            self._references[key] = self._define(known.data, packing)
            return self._references[key]
        if levels < known.levels:
            return None
        self._allowed_bytes -= size
        if self._allowed_bytes < 0:
            raise Refused(TOO_REPETITIVE)
        packing.enter(size // 64, levels)  # so that no piece has many large copies
        for loss in known.losses or ():
            packing.lose(loss)
        return known.data

    def _define(self, data: Raw, packing: Packing) -> Ext:
        if packing.for_checksum:
            self._nonce = self._nonce or os.urandom(12)
            own = self.checksum(bytes(data), 0)
            self._summaries.append((own, self.checksum(bytes(data), _ONE) ^ own))
        self.definitions.append(data)
        return Ext(REFERENCE, self._nonce + (len(self.definitions) - 1).to_bytes(4))

    def checksum(self, piece: bytes, previous: int) -> int:
        """Continue a CRC-32 as if each reference in a piece were the tree that it stands for.

        Healthy members may share other objects: a restart makes two of a global one that was
        stored. So only the tree can be compared.
        """
        if not self._summaries:
            return crc32(piece, previous)
        marker = serialize(Ext(REFERENCE, self._nonce + bytes(4)))[:-4]
        first, *rest = piece.split(marker)
        checksum = crc32(first, previous)
        for part in rest:
            own, factor = self._summaries[int.from_bytes(part[:4])]
            checksum = crc32(part[4:], _times(checksum, factor) ^ own)
        return checksum


def _key(codec: Codec, value: object, packing: Packing) -> tuple[int, Codec, bool]:
    """Keep the encodings below a ``__post_init__`` apart, since they may have no references."""
    return id(value), codec, packing.losses is None


_ONE, _POLYNOMIAL = 1 << 31, 0xEDB88320


def _times(one: int, other: int) -> int:
    """Multiply two polynomials modulo that of CRC-32, whose highest bit is the constant term.

    Appending data to a checksum multiplies it by a factor that only the data's length decides, and
    adds the checksum of the data.
    """
    product = 0
    for bit in f"{one:032b}":
        if bit == "1":
            product ^= other
        other = (other >> 1) ^ _POLYNOMIAL if other & 1 else other >> 1
    return product


class TreePacking(Packing, kw_only=True):
    """That of a value which has no references and one piece, such as the result of a call."""

    budget: float = MANY_ITEMS

    def on_spent(self) -> None:
        self.budget, self.repeats = inf, Repeats(may_refer=False, is_one_piece=True)


def check_tree(whole: object) -> None:
    """Raise ``Refused`` if code that knows no repeats, such as ``str``, would take for ever."""
    sizes: dict[int, int] = {}

    def size_of(value: object) -> int:
        kind: type = type(value)
        if not has_parts(kind):
            return 0
        if id(value) not in sizes:
            sizes[id(value)] = 0  # if it contains itself
            sizes[id(value)] = 1 + sum(size_of(part) for _, part in parts_of(value))
        elif sizes[id(value)] > NESTED_ITEMS + len(sizes):  # it is a copy, and mostly of copies
            raise Refused(TOO_REPETITIVE)
        return sizes[id(value)]

    def walk() -> None:
        sizes.clear()
        size_of(whole)

    with_deep_stack(walk)


def parse_field(data: Raw | bytes, definitions: Sequence[Raw]) -> Any:
    """Parse a field that may have references. A definition refers only to earlier ones."""
    references: list[Reference] = []

    def extension(code: int, content: memoryview) -> Reference | Ext:
        if code == REFERENCE:
            return references[int.from_bytes(content)]
        return Ext(code, bytes(content))

    parse = Parser(extension if definitions else None).parse
    for definition in definitions:
        references.append(Reference(parse(definition)))  # noqa: PERF401 (``parse`` reads the list)
    return parse(data)
