"""Whoever operates a cluster is told of a trouble that lasts, and of nothing when it is over."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from random import Random
from typing import Any

from impl.health.readiness import why_not_ready
from tests.soak.clients import PlainClient, Unheard, Void
from tests.world.servers import Node
from tests.world.troubles import KINDS, Troubles

TELLS_S = 20.0
"""So long after it began, or ended, at most. The system gives up a connection before that."""


@dataclass(frozen=True, slots=True)
class Told:
    """What is said of a trouble."""

    own: str = ""
    """The kind of problem that its node has,"""
    is_ready: bool = True
    """and whether its ``readyz`` may go on inviting clients."""
    by_leader: str = ""
    """The kind of problem by which the leader names the node."""
    missed_by: int = 0
    """So many others say that they cannot reach the node; all, if they are fewer."""
    logged: str = ""
    """Words in the log of some node, if the trouble is mended without the operator."""
    is_over: bool = True
    """Is all well when it ends? The cluster's clock never goes back."""


ALL = 9
TOLD = {
    "crash": Told(missed_by=ALL),
    "restart": Told(missed_by=ALL),
    "pause": Told(missed_by=ALL),
    "sleep": Told(missed_by=ALL),
    "set_clock": Told("clock"),
    "drift": Told("clock", is_over=False),
    "move": Told(missed_by=ALL),
    "twin": Told(by_leader="twin"),
    "slow_disk": Told("disk-slow"),
    "hanging_disk": Told("disk-hangs", is_ready=False),
    "full_disk": Told("disk-full", is_ready=False),
    "bad_disk": Told(logged="Input/output error"),
    "lost_disk": Told(missed_by=ALL, logged="has lost its data"),
    "removed_files": Told("lost-data", is_ready=False),
    "emptied_file": Told("lost-data", is_ready=False),
    "older_copy": Told("lost-data", is_ready=False, by_leader="lost-data"),
    "cut_off": Told("no-quorum", is_ready=False, missed_by=ALL),
    "part": Told(missed_by=1),
    "wrong_port": Told("unreachable", is_ready=False, missed_by=ALL),
    "slow_link": Told("slow-link"),
}
UNTOLD = {
    "blackout": "no node runs that could tell",
    "bad_return": "it is a crash, and then a bad disk",
    "transfer": "the operator does it",
    "replace": "the operator does it",
    "hanging_link": "it does not last: the connection is made anew",
    "broken_links": "it does not last: the connections are made anew",
}


@asynccontextmanager
async def older_copy(troubles: Troubles, node: Node, random: Random) -> AsyncIterator[str]:
    """It is not drawn with others: if all who know better are away, writes are lost."""
    copy = node.copy()
    await asyncio.sleep(3)
    await node.stop()
    node.restore(copy)
    node.start()
    yield f"{node} has an older copy of its data"
    await troubles.operator.recover(node)


class Worst(Random):
    """Draws what is offered last: that is bad enough to be told."""

    def choice(self, offered: Sequence[Any]) -> Any:
        """The last one."""
        return offered[-1]


async def judge_telling(troubles: Troubles, random: Random, kind: str = "") -> None:
    """Let one trouble last. Raises ``AssertionError``: it is not told, or told for too long."""
    writing = asyncio.create_task(_write(PlainClient(troubles.operator.ports, random)))
    try:
        await _judge(troubles, kind or random.choice(sorted(TOLD)), random.choice(troubles.nodes))
    finally:
        writing.cancel()


async def _write(client: PlainClient) -> None:
    """Some commands, since a disk that nobody needs may hang."""
    while True:
        with suppress(Void, Unheard):
            await client.ask((b"SET", b"now", b"and then"))
        await asyncio.sleep(0.5)


async def _judge(troubles: Troubles, kind: str, victim: Node) -> None:
    told, loop = TOLD[kind], troubles.loop
    began = loop.time()
    begin = older_copy if kind == "older_copy" else KINDS[kind][1]
    async with begin(troubles, victim, Worst(1)) as what:
        await asyncio.sleep(TELLS_S)
        if told.own:
            _names(victim, told.own, began, what)
            refusal = why_not_ready(victim.server.status(), 1, serial=False)
            assert told.is_ready or refusal, f"{what}, but it says that it is ready"
        if told.by_leader:
            others = sorted(troubles.others(victim), key=lambda node: not node.server.node.leads)
            assert str(victim) in _names(others[0], told.by_leader, began, what)
        others = [node for node in troubles.others(victim) if _misses(node, victim, began)]
        least = min(told.missed_by, len(troubles.nodes) - 1)
        assert len(others) >= least, f"{what}, but only {[*map(str, others)]} say so"
    if told.is_over:
        await _all_are_silent(troubles, what)
    lines = [line.text for line in loop.log.lines if line.at > began]
    assert any(told.logged in line for line in lines or [""]), f"{what}, but no log says so"


async def _all_are_silent(troubles: Troubles, what: str) -> None:
    """They are so for some seconds, which begin within the bound."""
    now = troubles.loop.time
    deadline, since = now() + TELLS_S, now()
    while now() < since + 3:
        await asyncio.sleep(0.5)
        for node in troubles.nodes:
            status = node.server.status()
            said = [problem.text for problem in status.problems]
            said += [f"n{peer.member}: {peer.problem}" for peer in status.peers if peer.problem]
            since = now() if said else since
            assert since < deadline, f"{what}; long after that {node} still says: {said}"


def _names(node: Node, name: str, began: float, what: str) -> str:
    """``status``, the metric and the log of a node tell of it; the text."""
    found = node.problems()
    assert name in found, f"{what}, but the status of {node} has no {name!r}: {found}"
    metric = f'raft_problem{{kind="{name}"}} 1.0'
    assert metric in node.server.metrics.text().decode(), f"{what}, but no metric says {name!r}"
    is_logged = found[name].text[:20] in node.machine.loop.log.of(node, began)
    assert is_logged, f"{what}, but the log of {node} does not say so"
    return found[name].text


def _misses(node: Node, other: Node, began: float) -> bool:
    """Do its status, its metric and its log say that the other one cannot be reached?"""
    peers = node.server.status().peers
    metric = f'raft_peer_connected{{member="{other.member}"}} 0.0'
    return (
        any(peer.member == other.member and peer.problem for peer in peers)
        and metric in node.server.metrics.text().decode()
        and f"{other} cannot be reached" in node.machine.loop.log.of(node, began)
    )
