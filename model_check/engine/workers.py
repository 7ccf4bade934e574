"""One thread of the search: its memory, and what it does while all others only read the tables."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from model_check.engine.kernel import at, ffi, lib
from model_check.engine.maps import Arrays
from model_check.engine.memory import MOST_KINDS, Memory
from model_check.engine.visited import Words

SCRATCH = 4 * lib.LARGEST_SET
SPAN = 1 << 10
"""States expanded before what was found is looked up: it should still be in the cache."""
TASK_WORDS = ffi.sizeof("struct task") // 8


class Worker:
    """The memory of one thread: its records, its scratch vectors, its counters."""

    def __init__(self, processes: int, channels: int, links: int) -> None:
        """Allocate for vectors of this many processes and channels."""
        width = processes + channels + 1
        self.record = max(links, processes) + 2
        self.struct = ffi.new("struct worker *")
        """What the kernel is given."""
        sizes = {
            "from": links + 1,
            "to": links + 1,
            "links": links,
            "states": processes,
            "to_states": processes,
            "present": processes,
            "others": processes,
            "vector": width,
            "other_vector": width,
            "halves": processes * processes,
            "layers": 2 * processes + 2,
            "new_layers": 2 * processes + 2,
            "best": 2 * (links + 1),
            "buffer": SCRATCH,
            "sums": processes,
            "fired": MOST_KINDS,
            "fresh": MOST_KINDS,
        }
        self.arrays = Arrays(self.struct, np.int64)
        """Those in its fields."""
        for name, size in sizes.items():
            self.arrays.make_room(size, name, fill=lib.MISS * (name in ("halves", "layers")))
        self.shrink()

    def shrink(self) -> None:
        """Have little room for records, tasks and found keys, none of which are left."""
        for name in ("out", "missed", "found"):
            self.arrays[name] = np.zeros(0, np.int64)
        self.reserve(0)

    def reserve(self, records: int) -> None:
        """Make room for at least this many more records, tasks and found keys."""
        struct, more = self.struct, max(records, 1 << 16)
        struct.out_capacity = self._room("out", self.record, struct.out_count + more)
        struct.missed_capacity = self._room("missed", TASK_WORDS, struct.missed_count + more)
        struct.found_capacity = self._room("found", 2, struct.found_count + struct.out_capacity)

    def _room(self, name: str, width: int, rows: int) -> int:
        self.arrays.make_room(width * rows, name)
        return len(self.arrays[name]) // width

    def take_missed(self) -> Words:
        """The tasks put aside since the last call, a row each."""
        count = self.struct.missed_count
        self.struct.missed_count = 0
        return self.arrays["missed"][: count * TASK_WORDS].reshape(-1, TASK_WORDS).copy()

    @property
    def found(self) -> int:
        """How many keys were found and not visited yet."""
        return int(self.struct.found_count)

    def take_found(self) -> tuple[Words, Words]:
        """The keys found since the last call, and the positions of the states they follow."""
        pairs = self.arrays["found"][: 2 * self.found].reshape(-1, 2).copy()
        self.struct.found_count = self.struct.sifted = 0
        self.struct.out_count = 0
        return pairs[:, 0], pairs[:, 1] >> lib.KIND_BITS

    # --- For another process --------------------------------------------------------------------

    def take_all(self, tables: Memory) -> tuple[Words, Words, Words]:
        """What was found, put aside, and left without a key since the last call; a row each."""
        out = self.arrays["out"][: self.struct.out_count * tables.record].reshape(-1, tables.record)
        found = self.arrays["found"][: 2 * self.found].reshape(-1, 2)
        taken = found.copy(), self.take_missed(), out.copy()
        self.struct.found_count = self.struct.sifted = 0
        self.struct.out_count = 0
        return taken

    def take_in(self, missed: Words, records: Words) -> None:
        """Have put these aside, and left these without a key."""
        self.reserve(max(len(missed), len(records)))
        for name, rows in ("missed", missed), ("out", records):
            first = getattr(self.struct, f"{name}_count") * rows.shape[1]
            self.arrays[name][first : first + rows.size] = rows.reshape(-1)
            setattr(self.struct, f"{name}_count", first // rows.shape[1] + len(rows))

    # --- What it does ---------------------------------------------------------------------------

    def prepare(
        self, tables: Memory, numbers: Words, keys: Words, span: tuple[int, int], which: int
    ) -> None:
        """Put the numbers of the links of the states of a span into ``numbers``."""
        self.reserve(span[1] - span[0])
        self.struct.numbers = at(numbers)
        tables.give_memory(self.struct)
        lib.prepare_links(tables.struct, self.struct, at(keys), *span, which)

    def read(self, tables: Memory, keys: Words, span: tuple[int, int], which: int) -> None:
        """Find what steps of the states of a span lead to, as far as the tables say."""
        first, end = span
        while first < end:
            self.reserve(tables.most_successors)
            span = first, min(first + SPAN, end)
            first = self.expand_span(tables, keys, span, which)
            lib.sift(tables.struct, self.struct)

    def expand_span(
        self, tables: Memory, keys: Words, span: tuple[int, int], which: int, *, fill: bool = False
    ) -> int:
        """Expand the states of a span; returns where it stopped. Only with ``fill`` tables grow."""
        room = tables.most_successors
        stopped: int = lib.expand(tables.struct, self.struct, at(keys), *span, which, room, fill)
        return stopped

    def visit(self, tables: Memory, parts: Sequence[Words], me: int, owners: int) -> Words:
        """Visit those states found, whoever found them, that the owner ``me`` of so many has.

        Returns the new ones, each with the step that led there.
        """
        news = np.empty((sum(map(len, parts)), 2), np.int64)
        count = ffi.new("word *")
        for found in parts:
            first = 0
            while first < len(found):
                first = lib.visit_found(
                    tables.struct, at(found), first, len(found), me, owners,
                    at(news), count, self.struct.fresh,
                )  # fmt: skip
                if first < len(found):
                    tables.visited.grow_shard_of(int(found[first, 0]))
        return news[: count[0]].copy()
