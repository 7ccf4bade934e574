"""Check that after healing, each operation of the library works again at each member.

``impl.testing.scenarios.second_use`` does the same for the store, and says why.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from impl.consensus.storage.files import StorageError
from impl.embedding.replicated import Replicated
from impl.errors import ChangeRefused, ClientError
from impl.locks import PLACE_S
from impl.testing.checks.recovery import check_clears
from impl.testing.objects.simulation import ObjectNode, Use
from impl.testing.simulator.background import until
from impl.testing.simulator.clusters import RECOVERY_S, Cluster
from tests.support.library.lock_handover import check_handover

HANDOVER_S = 0.2


async def check(
    cluster: Cluster[ObjectNode[Any]], members: Sequence[ObjectNode[Any]], uses: Mapping[str, Use]
) -> None:
    """Let each of three members lead in turn, repeat the ``uses``, and change the members."""
    await check_clears(cluster.loop, "a change never ends", members[0].host._executor.pending)
    (new := cluster.prepare(len(members) + 1)).start()
    address = cluster.address_of(new)
    first, second, third = members
    await _use_as_leader(cluster, first, uses)
    await _insist(first, "an addition", lambda own: own.add_member(new.member, address))
    await _use_as_leader(cluster, second, uses)
    await _use_as_leader(cluster, new, {})
    await _insist(second, "the leader's removal", lambda own: own.remove_member(new.member))
    new.kill()
    cluster.forget(new)
    await _use_as_leader(cluster, third, uses)
    await asyncio.gather(  # both take seconds, so they share them
        _insist(third, "a refused addition", add_absent_member),
        check_handover([node.use for node in members], HANDOVER_S, PLACE_S),
    )


async def add_absent_member(own: Replicated[Any]) -> None:
    """Ask for a change that keeps the leader busy for some seconds, and is then refused."""
    with suppress(ChangeRefused):
        await own.add_member(9, "127.0.0.1:9")
        raise AssertionError("the addition of a member that does not run is not refused")


async def _use_as_leader(
    cluster: Cluster[ObjectNode[Any]], node: ObjectNode[Any], uses: Mapping[str, Use]
) -> None:
    async def transfer(own: Replicated[Any]) -> None:
        own.node.transfer_leadership(node.raft.server.server_id)

    deadline = cluster.loop.now + RECOVERY_S
    while not node.leads:
        assert cluster.loop.now < deadline, f"leadership cannot be transferred to {node} again"
        await cluster.by_role()[0].use(transfer)
        await until(cluster.loop, lambda: node.leads, within_s=1)
    for name, use in uses.items():
        await _insist(node, name, use)


async def _insist(node: ObjectNode[Any], name: str, use: Use) -> None:
    try:
        await asyncio.wait_for(node.use(use), RECOVERY_S)
    except (ClientError, StorageError, TimeoutError) as error:
        raise AssertionError(
            f"an operation does not work again after healing: {name} at {node}: {error!r}"
        ) from None
