"""An object that a field holds many times, in snapshots, checksums and the measure of size.

A field is encoded as a tree, which can be far larger than the field. So once its copies of large
objects exceed ``COPIED_BYTES``, their further places get a *reference* to a *definition*. That only
saves space and time: ``identities`` says which places have one object, with or without references.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any
from zlib import crc32

from msgspec import Raw
from msgspec.msgpack import Ext

from impl.embedding.codec.base import Codec, Packing, Parser, Reference, Refused, serialize

REFERENCE = 113
"""The MessagePack extension that has the number of a definition."""
COPIED_BYTES = 1 << 20
"""With fewer, a field has the form and the checksum of 0.12, and that release can read it."""
SMALL_BYTES = 128
"""A shorter encoding is always copied."""
TOO_REPETITIVE = "as a tree it is too large, since it shares objects; refer to those by an ID"

_REFERENCES = re.compile(b"\xd6%c(?=(....))" % REFERENCE, re.DOTALL)
"""Finds each reference in an encoding, with its number. Other bytes that match do no harm."""


class Repeats:
    """The objects that one encoding has met."""

    def __init__(self, *, may_refer: bool) -> None:
        self._may_refer = may_refer
        self.seen: dict[int, object] = {}
        """By their ``id``, which no other object can get while they are here."""
        self._encodings: dict[tuple[int, Codec], Raw | Ext] = {}
        """Of those that were met twice; later, the reference to that."""
        self.definitions: list[Raw] = []
        self.pattern = 0
        """A checksum of the references. Equal fields have equal encodings if they agree in it."""
        self._entering: object = self
        """The object that ``meet`` has given back to its codec, which will ask again."""
        self._copied_bytes = self._nested_copies = self._levels = 0

    def needs_sample(self, unsampled_bytes: int) -> bool:
        """Return whether to meet the next objects. Meeting all takes a third more time."""
        is_repetitive = self._copied_bytes or self._nested_copies > len(self.seen)
        return bool(is_repetitive) or unsampled_bytes >= COPIED_BYTES

    def meet(self, codec: Codec, value: object, packing: Packing, levels: int) -> Raw | Ext | None:
        """Return the plain form of an object that was met before, or leave that to its codec."""
        if value is self._entering:
            self._entering = self
            return None
        if not self.can_refer(value, packing, levels):
            return None
        if known := self.stand_in(codec, value):
            return known
        self._entering = value
        return self.learn(codec, value, serialize(codec.pack(value, packing, levels)))

    def forget(self, count: int) -> None:
        """Keep only the first objects, since the encoding of the others is begun again."""
        self._entering = self
        while len(self.seen) > count:
            self.seen.popitem()

    def can_refer(self, value: object, packing: Packing, levels: int) -> bool:
        """Return whether an object was met before, and may be decoded once. Raises ``Refused``.

        A restore builds tuples again, and a ``__post_init__`` above an object may change it.
        """
        if id(value) not in self.seen:
            self.seen[id(value)] = value
            return False
        if self._may_refer and packing.losses is None and not isinstance(value, tuple):
            return True
        self._nested_copies += levels < self._levels  # only these can grow exponentially
        self._levels = levels
        if self._nested_copies > 100 * (len(self.seen) + 5000):
            raise Refused(TOO_REPETITIVE)
        return False

    def learn(self, codec: Codec, value: object, data: bytes) -> Raw:
        self._encodings[id(value), codec] = known = Raw(data)
        return known

    def stand_in(self, codec: Codec, value: object) -> Raw | Ext | None:
        """Return the plain form for a further place of an object, unless it is encoded again."""
        known = self._encodings.get(key := (id(value), codec))
        if isinstance(known, Raw) and len(known) >= SMALL_BYTES:
            self._copied_bytes += len(known)
            if self._copied_bytes <= COPIED_BYTES:
                return None
            self.definitions.append(known)
            known = self._encodings[key] = Ext(REFERENCE, (len(self.definitions) - 1).to_bytes(4))
        return known

    def with_definitions(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Yield all that a checksum of the field covers, and compute the ``pattern``."""
        size = 0
        for piece in chain(pieces, map(bytes, self.definitions)):
            for found in _REFERENCES.finditer(piece) if self.definitions else ():
                self.pattern = crc32((size + found.start()).to_bytes(8) + found[1], self.pattern)
            size += len(piece)
            yield piece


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
