"""A speculative copy of the store predicts its results, and leaves it alone."""

from __future__ import annotations

from hypothesis import example, given, settings
from hypothesis import strategies as st

from impl.store.data.limits import StoreLimits
from impl.store.data.speculation import SpeculativeStore
from impl.store.data.store import KeyValueStore
from impl.store.redis.command_actions import pack

KEYS = [b"a", b"b", b"c"]
ON_KEYS = [
    operation
    for key in KEYS
    for operation in (
        ("incr", key, 1),
        ("del", key),
        ("rename", key, b"a"),
        ("set_with", key, b"7", "", False, ("in", 2)),
        ("expire", key, "in", 100, ""),
    )
]
PLAIN = st.sampled_from([*ON_KEYS, ("flush_all",), ("session_open",)])
OPERATIONS = st.one_of(
    PLAIN,
    st.tuples(st.just("in"), st.just(1), PLAIN),
    st.tuples(st.just("session_call"), st.just(1), st.integers(1, 2), st.just(1), PLAIN),
)
ENTRIES = st.lists(st.tuples(st.integers(1, 6), st.lists(OPERATIONS, max_size=4)), max_size=3)
FIRST = (1, [("session_open",), *(each for each in ON_KEYS if each[0] == "set_with")])
PROBES = [("mget", *KEYS), ("revisions", *KEYS), ("dbsize",), ("revision",), ("pttl", b"a")]
CALL = ("session_call", 1, 1, 1, ("incr", b"a", 1))


def packed(entries):
    return [(time_ms, [*map(pack, operations)]) for time_ms, operations in entries]


@settings(max_examples=60)
@example([], [(1, [CALL])], [CALL], 1, False)
@example([], [(1, [("del", b"a")])], [], 6, True)
@given(ENTRIES, ENTRIES, st.lists(OPERATIONS, max_size=4), st.integers(1, 6), st.booleans())
def test_the_copy_predicts_the_next_entry(applied, unapplied, operations, time_ms, catches_up):
    store = KeyValueStore(StoreLimits(expired_per_batch=1, sessions=2))
    for entry in packed([FIRST, *applied]):
        store.apply(*entry)
    waiting, commands = packed(unapplied), [*map(pack, operations + PROBES)]
    copy = SpeculativeStore.ahead_of(store, waiting, time_ms)
    while catches_up and waiting:
        store.apply(*waiting.pop(0))
    predicted = [copy.apply(time_ms, [command])[0] for command in commands]
    for entry in waiting:
        store.apply(*entry)
    assert predicted == store.apply(time_ms, commands)
    assert copy.used_bytes == store.used_bytes
