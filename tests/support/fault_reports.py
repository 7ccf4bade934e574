"""Check that a lasting fault is reported to the operator, and nothing once it has healed."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from itertools import cycle
from math import inf
from random import Random
from typing import Any

from impl.testing.checks.promptness import WRITE, probe
from impl.testing.faults.catalog import FAULTS, Nemesis
from impl.testing.simulator.clusters import Operator
from impl.testing.simulator.nodes import Node, ServerNode

REPORT_S = 20.0
"""The longest that a report may take to appear or to clear. It exceeds the TCP timeout."""
POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class Report:
    """The expected symptoms of a fault in status, metrics and logs, with at least three voters."""

    own: str = ""
    """The kind of problem that the node itself reports."""
    is_ready: bool = True
    """Whether its ``/readyz`` may still answer 200."""
    by_leader: str = ""
    """The kind of problem in which the leader names the node."""
    missed_by: int = 0
    """How many peers report the node as unreachable; all of them, if there are fewer."""
    logged: str = ""
    """Text in some node's log, for a fault that heals without the operator."""
    is_failure: bool = False
    """Whether the process exits, so that its supervisor notices."""


ALL = 9
REPORTS = {
    "crash": Report(missed_by=ALL),
    "power_loss": Report(missed_by=ALL),
    "restart": Report(missed_by=ALL),
    "pause": Report(missed_by=ALL),
    "suspend": Report(missed_by=ALL),
    "clock_jump": Report("clock"),
    "clock_drift": Report("clock"),
    "reused_address": Report(missed_by=ALL),
    "move": Report(missed_by=ALL),
    "twin": Report(by_leader="twin"),
    "slow_disk": Report("disk-slow"),
    "hung_disk": Report("disk-hangs", is_ready=False),
    "full_disk": Report("disk-full", is_ready=False),
    "bad_disk": Report(logged="Input/output error", is_failure=True),
    "lost_disk": Report(missed_by=ALL, logged="has lost its data"),
    "removed_files": Report("lost-data", is_ready=False),
    "emptied_file": Report("lost-data", is_ready=False),
    "stale_copy": Report("lost-data", is_ready=False, by_leader="lost-data"),
    "isolate": Report("no-quorum", is_ready=False, missed_by=ALL),
    "cut_link": Report(missed_by=1),
    "wrong_port": Report("unreachable", is_ready=False, missed_by=ALL),
    "wrong_certificate": Report("no-quorum", is_ready=False, missed_by=ALL),
    "drop_messages": Report("no-quorum", is_ready=False),
    "slow_link": Report("slow-link"),
}


class WorstCase(Random):
    """Chooses the last variant of a fault, which is severe enough to be reported."""

    def choice(self, seq: Any) -> Any:
        return seq[-1]


@asynccontextmanager
async def stale_copy(nemesis: Nemesis, node: Node, random: Random) -> AsyncIterator[str]:
    """Restore a copy from before the latest writes, and perhaps start it in isolation first.

    It is not in ``FAULTS``, because it must not be combined with them: if all peers that have seen
    the node's later state are down, acknowledged writes can be lost (docs/store/guarantees.md).
    Clients must be writing meanwhile.
    """
    copy, restarts = node.copy(), random.choice([0, 1, 8])
    await asyncio.sleep(1.5)
    await node.stop()
    node.restore(copy)
    with nemesis.separate([node], nemesis.cluster.others(node)):
        for _ in range(restarts):
            node.start()
            await asyncio.sleep(0.3)
            await node.stop()
    node.start()
    yield f"{node} runs on a stale copy of its data, after {restarts} starts in isolation"
    await nemesis.cluster.recover(node)


async def check_reported(
    operator: Operator, name: str, victim: ServerNode, *, lasts_s: float = 0
) -> None:
    """Inject one fault into a healthy cluster until it is reported, and for at least ``lasts_s``.

    Raises ``AssertionError`` if it is not reported in time, or still is long after it has healed.
    """
    report, loop = REPORTS[name], operator.loop
    await _poll(lambda: _reported(operator.nodes), REPORT_S)  # a lasting problem is logged once
    began, begin = loop.time(), stale_copy if name == "stale_copy" else FAULTS[name].begin
    victim.reason = None
    writing = asyncio.create_task(_keep_writing(operator.nodes))
    async with begin(Nemesis(operator), victim, WorstCase(1)) as description:
        await asyncio.sleep(lasts_s)
        missing = await _poll(lambda: _missing(operator, report, victim, began), REPORT_S - lasts_s)
        assert not missing, f"a fault is not reported: {description}, but {missing}"
    left = await _poll(lambda: _reported(operator.nodes), REPORT_S, min(lasts_s, 3))
    assert not left, f"a report does not clear: {description}, and long afterwards {left}"
    writing.cancel()
    is_logged = any(report.logged in line.text for line in loop.log.lines if line.at > began)
    assert is_logged or not report.logged, f"a fault is not logged: {description}"


async def _keep_writing(nodes: Sequence[ServerNode]) -> None:
    """Write now and then, since the fault of an unused disk cannot be noticed."""
    for node in cycle(nodes):
        while not await probe(node, [WRITE], inf):
            await asyncio.sleep(POLL_S)
        await asyncio.sleep(POLL_S)


async def _poll(find_problem: Callable[[], str], within_s: float, stable_s: float = 0) -> str:
    """Poll until no problem is found for ``stable_s``; return "", or the problem on timeout."""
    now = asyncio.get_running_loop().time
    deadline, clean_since = now() + within_s, now()
    while True:
        await asyncio.sleep(POLL_S)
        if problem := find_problem():
            clean_since = now()
            if now() > deadline:
                return problem
        elif now() > clean_since + stable_s:
            return ""


def _missing(operator: Operator, report: Report, victim: ServerNode, since: float) -> str:
    """Describe an expected symptom of a fault that the cluster does not show, or return ""."""
    if not report.is_ready and victim.is_ready:
        return "its /readyz answers 200"
    if report.own and (missing := _missing_problem(victim, report.own, since)):
        return missing
    if report.is_failure and victim.reason is None:
        return "its process has not exited"
    others = [node for node in operator.by_role() if node is not victim]
    if report.by_leader:
        if missing := _missing_problem(others[0], report.by_leader, since):
            return missing
        if str(victim) not in others[0].problems()[report.by_leader].text:
            return f"{others[0]} does not name it"
    witnesses = [str(node) for node in others if report.missed_by and _misses(node, victim, since)]
    is_enough = len(witnesses) >= min(report.missed_by, len(others))
    return "" if is_enough else f"only {witnesses} report it as unreachable"


def _missing_problem(node: ServerNode, kind: str, since: float) -> str:
    """Say which of a node's status, metrics and log omits a problem of this kind; "" if none."""
    problems = node.problems()
    if kind not in problems:
        return f"the status of {node} has no {kind!r}, only {list(problems)}"
    if f'raft_problem{{kind="{kind}"}} 1.0' not in node.server.metrics.text().decode():
        return f"no metric of {node} has {kind!r}"
    is_logged = problems[kind].text[:20] in node.logged(since)
    return "" if is_logged else f"the log of {node} has no {kind!r}"


def _misses(node: ServerNode, other: ServerNode, since: float) -> bool:
    """Return whether a node's status, log and metrics all show a peer as unreachable."""
    metric = f'raft_peer_connected{{member="{other.member}"}} 0.0'
    return (
        any(peer.member == other.member and peer.problem for peer in node.server.status().peers)
        and f"{other} cannot be reached" in node.logged(since)
        and metric in node.server.metrics.text().decode()
    )


def _reported(nodes: Sequence[ServerNode]) -> str:
    """Return the problems of the first node that reports any. A full quota is no fault."""
    for node in nodes:
        status = node.server.status()
        texts = [problem.text for problem in status.problems if problem.kind != "memory"]
        texts += [f"n{peer.member}: {peer.problem}" for peer in status.peers if peer.problem]
        if texts:
            return f"{node} reports {texts}"
    return ""
