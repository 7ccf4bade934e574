"""The table of cached keys can be flushed, limited and inspected, as in Redis."""

import re
from unittest.mock import Mock

import pytest

from impl.store.data.store import KeyValueStore
from impl.store.redis.command_actions import pack
from impl.store.redis.watching.change_stream import Watchers
from impl.store.redis.watching.tracking_table import TrackingTable
from tests.impl.store.redis.watching.test_caches_and_watchers import Peer, invalidation


@pytest.mark.parametrize("place", [0, 1], ids=["leader", "follower"])
def test_a_flush_invalidates_all_keys_after_its_reply(run_scenario, place) -> None:
    async def scenario(operator, *_):
        node = operator.by_role()[place]
        cache = await Peer().open(node, "CLIENT TRACKING ON", "SET k 1", "GET k")
        assert (await cache.ask("FLUSHDB"))[-2:] == [b"OK", [b"invalidate", None]]
        await cache.ask("GET k")
        assert await cache.ask("SET k 2") == [b"OK", invalidation(b"k")]

    run_scenario(scenario)


def test_a_limit_on_tracked_keys_invalidates_the_oldest(run_scenario) -> None:
    async def scenario(operator, node):
        name = b"tracking-table-max-keys"
        cache = await Peer().open(node, "CLIENT TRACKING ON", "MGET a b c")
        assert await node.ask("CONFIG", "SET", name, 2) == b"OK"
        assert await cache.ask() == [invalidation(b"a")]
        assert await cache.ask("GET d") == [None, invalidation(b"b")]
        assert "CONFIG SET failed" in await node.ask("CONFIG", "SET", name, -1)
        assert await node.ask("CONFIG", "GET", name) == [name, b"2"]
        await node.ask("CONFIG", "SET", name, 0)
        assert await cache.ask("GET e") == [None]

    run_scenario(scenario, 1)


def test_info_counts_what_is_tracked(run_scenario) -> None:
    async def scenario(operator, node):
        await Peer().open(node, "CLIENT TRACKING ON", "MGET a b")
        await Peer().open(node, "CLIENT TRACKING ON", "MGET a b")
        await Peer().open(node, "CLIENT TRACKING ON BCAST PREFIX p")
        assert dict(re.findall(r"tracking_(\w+):(\d+)", (await node.ask("INFO")).decode())) == {
            "clients": "3",
            "total_keys": "2",
            "total_items": "4",
            "total_prefixes": "1",
        }

    run_scenario(scenario, 1)


@pytest.mark.parametrize("kind", ["watchers", "caches"])
def test_a_write_does_not_look_at_each_idle_prefix(kind) -> None:
    class Prefix(bytes):
        looks = 0

        def __len__(self):
            Prefix.looks += 1
            return super().__len__()

    store = KeyValueStore()
    watchers, table = Watchers(store), TrackingTable(1 << 30, 0)
    watchers.follow(table.on_changes)
    for number in range(100):
        prefix = Prefix(b"user:%d:" % number)
        if kind == "watchers":
            watchers.add(Mock(prefixes=[(0, prefix)]), pytest.fail)
        else:
            table.add(Mock(), [prefix])
    Prefix.looks = 0
    store.apply(1, [pack(("incr", b"other", 1))])
    assert Prefix.looks == 0
