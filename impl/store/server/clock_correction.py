"""The store's skew, by which ``TIME`` and Unix times follow the wall clocks in both directions."""

from functools import partial

from impl.consensus.node.node import Node
from impl.consensus.node.requests.pending import Done, outcome_of
from impl.store.data.database import MAX_VALUE_BYTES
from impl.store.data.preconditions import conditional
from impl.store.redis.command_actions import pack


async def set_skew(node: Node, skew_ms: int) -> bool:
    """Try once to log a skew as the leader; return whether that has succeeded."""
    operation = "set_skew", skew_ms
    command = conditional(pack(operation), operation, MAX_VALUE_BYTES)
    outcome = await outcome_of(partial(node.write_as_leader, [command]))
    return isinstance(outcome, Done) and outcome.results[0] == "OK"
