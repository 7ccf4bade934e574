"""What the compiled search keeps in its tables, where these are crowded."""

from __future__ import annotations

from itertools import combinations, product

import numpy as np
import pytest

from model_check.engine.kernel import at, ffi, lib
from model_check.engine.maps import Pairs
from model_check.engine.memory import Memory
from model_check.engine.reductions import Reductions
from model_check.engine.workers import Worker


def test_sets_are_told_apart_in_a_crowded_table():
    memory = Memory(2, [(0, 1)], Reductions())
    memory.struct.set_mask = 31  # so all but one of the places are taken
    sets = [tokens for count in range(6) for tokens in combinations(range(5), count)]
    numbers = [memory.set_id(tokens) for tokens in reversed(sets)][::-1]
    assert sorted(numbers) == [*range(32)]
    assert [memory.tokens_of(number) for number in numbers] == sets


@pytest.mark.parametrize("first", [1, (1 << 57) - 99])
def test_states_are_told_apart_whose_keys_stand_side_by_side(first):
    words = np.arange(first, first + 100)  # what is stored of their keys: all belong to one place
    keys = np.empty_like(words)
    shard = ffi.new("struct shard *", (at(words), len(words) - lib.MARGIN, len(words)))
    assert lib.keys_of_shard(shard, 7, at(keys)) == len(words)
    found = np.column_stack([keys, np.zeros_like(keys)])[::-1].copy()
    memory, worker = Memory(2, [(0, 1)], Reductions()), Worker(2, 2, 1)

    def unmet():
        """Those that were not visited, without visiting them."""
        worker.arrays["found"][: found.size] = found.reshape(-1)
        worker.struct.found_count = len(found)
        lib.sift(memory.struct, worker.struct)
        return worker.take_found()[0].tolist()

    for count in range(len(found)):
        assert unmet() == found[count:, 0].tolist()
        (new,) = worker.visit(memory, [found[: count + 1]], 0, 1)
        assert new[0] == found[count, 0]
    assert not unmet()
    assert sorted(memory.visited.keys(7)) == sorted(keys)


def test_rows_are_told_apart_in_a_crowded_table():
    rows = np.array([*product(range(4), repeat=2)][1:], np.uint32)
    index = np.zeros(len(rows) + 1, np.uint32)
    table = ffi.new("struct numbered *", (2, len(rows), len(rows), at(rows), at(index), len(rows)))
    lib.index_rows(table)
    assert sorted(index) == [*range(len(index))]


@pytest.mark.parametrize("mask", [(1 << 32) - 1, (1 << 31) - 1, (1 << 12) - 1])
def test_pairs_whose_hashes_agree_in_part_are_told_apart(mask):
    """The larger a table is, the fewer bits its index has for hashes."""
    pairs = Pairs(ffi.new("struct tables *"), "nodes")
    pairs.make_room(1000)
    pairs.struct.mask = mask
    pairs.extend(0, np.arange(1000) ** 2)
    assert sorted(pairs.index[pairs.index > 0] & mask) == [*range(1, 1001)]
