"""A stale copy, a duplicate or a stranger runs with a member's number, amid any other faults.

A peer that has no way to recognise a copy would count its vote, which is a documented risk of data
loss, and would let an empty duplicate replace the member. So these two exchange handshakes and
evidence freely, but their Raft messages are checked and then dropped. A stranger is not restrained.
"""

import asyncio
import shutil
from collections.abc import Callable
from functools import partial

from impl.consensus.transport.wire import PeerMessage
from impl.testing.example.system_under_test import NodeSelector, System
from impl.testing.observation.taps import tap
from impl.testing.scenarios.mistakes import copy_directory, copy_of
from impl.testing.simulator.nodes import Node, ServerNode
from spec.log import last_index
from spec.state import ServerId

KINDS = "stale copy", "duplicate on a copy", "empty duplicate", "stranger"
"""Duplicates run beside the member. The others take its address while it is down."""
LASTS_S = 1.2
"""Too short for a copy from a cluster of one to lead by itself."""
AGE_S = 0.4
"""How long clients write after a copy was taken, if there is no earlier one."""


async def run_impostor(system: System, selector: NodeSelector, kind: str) -> None:
    """Run an impostor for a while. The member must then continue with its own directory."""
    node, nemesis = system.node(selector), system.injector.nemesis
    is_copy, is_duplicate = "copy" in kind, "duplicate" in kind
    if is_copy and not copy_of(node).exists():
        copy_directory(system, node)
        await asyncio.sleep(AGE_S)
    if node not in nemesis.idle("process") or (is_copy and not copy_of(node).exists()):
        return
    system.note(f"an impostor runs as {node}: {kind}")
    system.injector.record("impostor", node)
    system.may_report_data_loss = True
    impostor = _prepare(system, node, kind)
    with nemesis.occupy(node, "process"), system.traffic.busy():
        if not is_duplicate:
            node.kill()
            node.stand_ins.callback(impostor.kill)
        impostor.start()
        await asyncio.sleep(LASTS_S)
        has_data = last_index(impostor.raft.server.log) > 0
        assert kind != "stranger" or not has_data, f"a stranger gets the data of {node}"
        impostor.kill()
        nemesis.restart(node)


def _prepare(system: System, node: ServerNode, kind: str) -> ServerNode:
    impostor = system.operator.twin(node)
    if kind == "stranger":
        address = node.process.settings.peer_address
        impostor.flags["members"] = f"{node.member}={address},{node.member + 1}=127.0.0.1:8999"
        return impostor
    if kind == "stale copy":
        impostor.flags["members"] = node.flags["members"]
    if "copy" in kind:
        impostor.restore(shutil.copytree(copy_of(node), impostor.place.with_suffix(".copy")))
    impostor.on_start.append(lambda own: tap(own.process.peers, "send", partial(_drop, own)))
    impostor.on_start.append(lambda own: tap(own.process.peers, "deliver", lambda *_: None))
    return impostor


def _drop(impostor: Node, _send: Callable[..., bool], to: ServerId, _message: PeerMessage) -> bool:
    """Drop a message, which is an error if its receiver has shown that the sender lacks entries."""
    process = impostor.process
    offer = process.peers.latest_offer(to)
    for mark in offer.evidence.witnessed if offer else ():
        is_own = mark.incarnation == process.admission.identity.incarnation
        if is_own and mark.committed[0] > last_index(impostor.raft.server.log):
            impostor.machine.loop.errors.append(f"a stale copy is not fenced: {impostor}")
    return True
