"""A Hypothesis state machine that is the network, the timers and the disks of another Raft."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import ClassVar

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from model_check.raft.foreign_node.cluster import ALL_HOPS, Cluster
from model_check.raft.foreign_node.protocol import Start

SIZES = 3, 3, 5
"""Some mistakes in counting do no harm among three servers."""
ORDERS = st.runner().flatmap(lambda machine: st.permutations(machine.cluster.names))
REACH = st.sampled_from(["majority", "all", "majority", "minority"])
"""How many servers can reach each other in a step: the first ones of its ``order``."""
HOPS = st.sampled_from([ALL_HOPS, 2, 1, 3, 4, 0])
"""After so many hops, the remaining messages of a step are delayed."""


class NodeMachine(RuleBasedStateMachine):
    """The rules, for any class of nodes. ``raft_machine`` sets the class variables."""

    sizes: ClassVar[Sequence[int]]
    checks_rules: ClassVar[bool]
    new_cluster: ClassVar[Callable[[int], Cluster]]
    why_idle: ClassVar[Callable[[int], str]]

    def __init__(self) -> None:
        super().__init__()
        self._outer_exception = sys.exception()
        self.cluster: Cluster

    @initialize(servers=st.runner().flatmap(lambda machine: st.sampled_from(machine.sizes)))
    def begin(self, servers: int) -> None:
        if cause := type(self).why_idle(servers):
            raise AssertionError(cause)
        self.cluster = type(self).new_cluster(servers)

    @rule(order=ORDERS, reach=REACH, hops=HOPS, writes=st.integers(0, 2))
    def elect(self, order: Sequence[str], reach: str, hops: int, writes: int) -> None:
        """Let a node stand, and give the leaders commands whose messages are delayed."""
        self.cluster.time_out(order[0])
        self.cluster.exchange(_group(order, reach), hops)
        for _ in range(writes):
            self.cluster.write()
        self.cluster.exchange(())

    @rule(order=ORDERS, reach=REACH, hops=HOPS)
    def heartbeat(self, order: Sequence[str], reach: str, hops: int) -> None:
        self.cluster.heartbeat()
        self.cluster.exchange(_group(order, reach), hops)

    @rule(order=ORDERS, reach=REACH, hops=HOPS)
    def write(self, order: Sequence[str], reach: str, hops: int) -> None:
        self.cluster.write()
        self.cluster.exchange(_group(order, reach), hops)

    @rule(ages=st.lists(st.integers(1, 30), min_size=1, max_size=4))
    def deliver_late_or_again(self, ages: Sequence[int]) -> None:
        for age in ages:
            if packets := self.cluster.packets:
                self.cluster.deliver(packets[-age % len(packets)])

    @rule(name=st.runner().flatmap(lambda machine: st.sampled_from(machine.cluster.names)))
    def restart(self, name: str) -> None:
        self.cluster.restart(name)

    def teardown(self) -> None:
        """Check the whole run, unless an exception has ended it."""
        is_whole = sys.exception() is self._outer_exception and hasattr(self, "cluster")
        if is_whole and (failure := self.cluster.failure(rules=self.checks_rules)):
            raise AssertionError(failure)


def _group(order: Sequence[str], reach: str) -> Sequence[str]:
    half = len(order) // 2
    return order[: {"all": None, "majority": half + 1, "minority": half}[reach]]


def raft_machine(
    start: Start, *, servers: int | None = None, rules: bool = True, duplicates: bool = True
) -> type[RuleBasedStateMachine]:
    """Return a state machine that tests a class of ``RaftNode``; run its ``TestCase``.

    It checks Figure 3 and the ``rules`` of ``check_trace``, with partitions, late messages,
    ``duplicates`` and restarts. By default a cluster has three or five ``servers``.
    """
    if servers is not None and servers < 1:
        raise ValueError(f"servers must be at least 1, not {servers}")

    @cache
    def why_idle(size: int) -> str:
        cluster = Cluster(start, size)
        cause = cluster.why_idle()
        return cause and (cluster.failure(rules=rules) or cause)

    variables = {
        "sizes": (servers,) if servers else SIZES,
        "checks_rules": rules,
        "new_cluster": staticmethod(partial(Cluster, start, duplicates=duplicates)),
        "why_idle": staticmethod(why_idle),
    }
    machine: type[NodeMachine] = type(
        f"{getattr(start, '__name__', 'Raft')}Machine", (NodeMachine,), variables
    )
    machine.TestCase.settings = settings(
        max_examples=500,
        stateful_step_count=30,
        deadline=None,
        phases=[phase for phase in settings().phases if phase is not Phase.explain],
        report_multiple_bugs=False,
        suppress_health_check=[HealthCheck.too_slow],
    )
    return machine
