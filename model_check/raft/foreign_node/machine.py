"""A Hypothesis state machine that runs another Raft under faults, and shrinks what fails."""

import sys
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial, wraps
from typing import Any, ClassVar

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.control import current_build_context
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from model_check.core.errors import ModelError
from model_check.raft.foreign_node.cluster import Cluster
from model_check.raft.foreign_node.faults import Faults
from model_check.raft.foreign_node.host import OTHER_READ, Answer
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.rules import ActionTaken, CommandCommitted
from model_check.raft.foreign_node.shrinking import Failure
from spec.log import base_index

SIZES = 3, 5
"""Some mistakes in counting do no harm among three servers."""
SEEDS = st.integers(0, 1 << 32)
EXAMPLES, STEPS = 200, 20


class NodeMachine(RuleBasedStateMachine):
    """The rules, for any class of nodes. ``raft_machine`` sets the class variables."""

    sizes: ClassVar[Sequence[int]]
    new_cluster: ClassVar[Callable[[int], Cluster]]
    reached: ClassVar[Counter[str]]
    """How many examples have reached each situation."""
    failures: ClassVar[dict[tuple[int, ...], Failure]]
    """By the seeds of their example. Its replay may pass, if the node is not deterministic."""

    def __init__(self) -> None:
        super().__init__()
        self._outer_exception = sys.exception()
        self._seeds: list[int] = []
        self._failure: Failure | None = None
        self.cluster: Cluster
        self._faults: Faults

    @initialize(seed=SEEDS)
    def begin(self, seed: int) -> None:
        servers = self.sizes[seed % len(self.sizes)]
        self.cluster = type(self).new_cluster(servers)
        self._seeds.append(seed)
        if not self.reached:  # so that even one example asks the whole question
            self._run(self.cluster.use_everything)
            self.cluster.close()
            self.cluster = type(self).new_cluster(servers)
        self._faults = Faults(self.cluster, seed)

    @rule(seed=SEEDS)
    def step(self, seed: int) -> None:
        self._seeds.append(seed)
        self._run(partial(self._faults.step, seed))

    def teardown(self) -> None:
        """Require progress, and report a failure. Shrink only the one that Hypothesis shows."""
        if not self._seeds:
            return
        with closing(self.cluster):
            if sys.exception() is not self._outer_exception:
                return
            reached = _reached(self.cluster)
            self._run(self._faults.end)
        if self._failure:
            self.failures.setdefault(tuple(self._seeds), self._failure)
        if failure := self.failures.get(tuple(self._seeds)):
            if current_build_context().is_final:
                failure.shrink()
            raise failure.with_timeline()
        self.reached.update(reached)

    def _run(self, events: Callable[[], None]) -> None:
        """Let events happen, unless the example has failed."""
        try:
            if not self._failure:
                events()
        except ModelError:
            raise
        except Exception as error:
            self._failure = Failure(self.cluster, error, type(self).new_cluster)

    @classmethod
    def run(cls, seed: int, examples: int | None = None) -> None:
        """Run the test without a test runner, and write no database of failures."""
        chosen = settings(cls.TestCase.settings, max_examples=examples or EXAMPLES, database=None)
        run_state_machine_as_test(hypothesis.seed(seed)(cls), settings=chosen)

    @classmethod
    def summary(cls) -> str:
        """Say what the examples have reached while the faults lasted."""
        return "\n".join(f"{count:6,} {what}" for what, count in cls.reached.items())


def _reached(cluster: Cluster) -> dict[str, int]:
    records, terms = cluster.history, len(cluster.facts[CommandCommitted])
    host, taken = cluster.hosts["S1"], cluster.facts[ActionTaken]
    found: dict[str, int] = {
        "examples have passed. After its faults, each committed a command on every node.": 1,
        "committed a command during the faults": terms > 0,
        "committed commands in several terms": terms > 1,
        "replaced an entry in a log": any(r.has_cut_log for r in records),
        "crashed a node before its last write": any(r.crash is not None for r in records),
        "had a snapshot": any(base_index(state.log) for state in cluster.states.values()),
    }
    if host.has_reads or host.has_other_read:
        why = f": {OTHER_READ}" * host.has_other_read
        found[f"answered a read{why}"] = bool(cluster.facts[Answer])
    return found | {f"called {name}()": ActionTaken(name) in taken for name in host.extra_actions}


def raft_machine(
    start: Start, *, servers: int | None = None, rules: bool = True, duplicates: bool = True
) -> type[NodeMachine]:
    """Return a state machine that tests a class of ``RaftNode``; run its ``TestCase``.

    It checks Figure 3 and the ``rules`` of ``check_trace``, with partitions, late messages,
    ``duplicates`` and crashes, and requires progress after them. By default a cluster has three or
    five ``servers``.
    """
    if servers is not None and servers < 1:
        raise ValueError(f"servers must be at least 1, not {servers}")
    variables: dict[str, object] = {
        "sizes": (servers,) if servers else SIZES,
        "new_cluster": staticmethod(partial(Cluster, start, rules=rules, duplicates=duplicates)),
        "reached": Counter(),
        "failures": {},
    }
    machine: type[NodeMachine] = type(
        f"{getattr(start, '__name__', 'Raft')}Machine", (NodeMachine,), variables
    )
    case: Any = machine.TestCase
    run = case.runTest

    @wraps(run)
    def run_and_summarise(test: object) -> None:
        machine.reached.clear()
        machine.failures.clear()
        run(test)
        print(machine.summary())

    case.runTest = run_and_summarise
    case.settings = settings(
        max_examples=EXAMPLES,
        stateful_step_count=STEPS,
        deadline=None,
        phases=[phase for phase in settings().phases if phase not in (Phase.shrink, Phase.explain)],
        report_multiple_bugs=False,
        suppress_health_check=[HealthCheck.too_slow],
    )
    return machine
