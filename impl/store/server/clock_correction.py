"""Corrects the time that clients see, if the cluster clock is far from most wall clocks.

One log entry changes the store's skew. No key's remaining TTL changes, so no lock ends early, even
if those wall clocks are wrong; the skew changes again when they return.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial

from impl.consensus.node.node import Node
from impl.consensus.node.requests.pending import Done, outcome_of
from impl.store.data.database import MAX_VALUE_BYTES
from impl.store.data.preconditions import conditional
from impl.store.data.store import KeyValueStore
from impl.store.redis.command_actions import pack
from spec.log import last_index

log = logging.getLogger("impl.admin.server")


def share_skew(node: Node, store: KeyValueStore) -> None:
    """Let the node's cluster clock read the store's skew."""
    node.time.has_skew = True
    node.time.skew_ms = lambda: store.timeline.skew_ms
    node.time.is_skew_current = lambda: node.applied_index == last_index(node.server.log)


async def correct_clock(node: Node, interval_s: float) -> None:
    """While this node leads, correct an error that two checks in a row find. It never returns."""
    error_ms = 0
    while True:
        await asyncio.sleep(interval_s)
        before_ms, error_ms = error_ms, node.time.skew_error_ms()
        if node.leads and before_ms * error_ms > 0 and node.time.is_checked():
            operation = "set_skew", node.time.skew_ms() + error_ms
            command = conditional(pack(operation), operation, MAX_VALUE_BYTES)
            match await outcome_of(partial(node.write_as_leader, [command])):
                case Done(results=["OK"]):
                    log.warning("corrected the cluster's clock by %+.1f s", -error_ms / 1000)
