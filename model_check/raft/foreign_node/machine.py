"""A Hypothesis state machine that runs another Raft under faults, and shrinks what fails."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial, wraps
from typing import Any, ClassVar

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.control import current_build_context
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from model_check.core.errors import ModelError
from model_check.raft.foreign_node.cluster import Cluster, Stall, Violation
from model_check.raft.foreign_node.faults import Faults
from model_check.raft.foreign_node.host import Answer
from model_check.raft.foreign_node.protocol import Start
from model_check.raft.foreign_node.rules import CommandCommitted
from model_check.raft.foreign_node.shrinking import Failure
from spec.log import base_index

SIZES = 3, 5
"""Some mistakes in counting do no harm among three servers."""
SEEDS = st.integers(0, 1 << 32)
EXAMPLES, STEPS = 250, 20


class NodeMachine(RuleBasedStateMachine):
    """The rules, for any class of nodes. ``raft_machine`` sets the class variables."""

    sizes: ClassVar[Sequence[int]]
    new_cluster: ClassVar[Callable[[int], Cluster]]
    reached: ClassVar[Counter[str]]
    """How many examples have reached each situation."""

    def __init__(self) -> None:
        super().__init__()
        self._outer_exception = sys.exception()
        self._faults: Faults | None = None
        self.cluster: Cluster

    @initialize(seed=SEEDS)
    def begin(self, seed: int) -> None:
        servers = self.sizes[seed % len(self.sizes)]
        self.cluster = type(self).new_cluster(servers)
        if not self.reached:  # so that even one example has a command, and a later leader
            with self._reporting():
                self.cluster.recover(self.cluster.names)
                self.cluster.replace_leader()
            self.cluster = type(self).new_cluster(servers)
        self._faults = Faults(self.cluster, seed)

    @rule(seed=SEEDS)
    def step(self, seed: int) -> None:
        assert self._faults
        with self._reporting():
            self._faults.step(seed)

    def teardown(self) -> None:
        """Require progress, unless an exception has ended the example."""
        if self._faults and sys.exception() is self._outer_exception:
            reached = _reached(self.cluster)
            with self._reporting():
                self._faults.end()
            self.reached.update(reached)

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        """Add the timeline to an error. Shrink it only in the run that Hypothesis reports."""
        try:
            yield
        except ModelError:
            raise
        except Exception as error:
            failure = Failure(self.cluster, error, type(self).new_cluster)
            if current_build_context().is_final:
                failure.shrink()
            timeline = failure.cluster.timeline(failure.error)
            if isinstance(error, Violation | Stall):
                raise type(error)(f"{failure.error}\n\n{timeline}") from None
            error.add_note(timeline)
            raise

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
    return {
        "examples have passed. After its faults, each committed a command on every node.": 1,
        "committed a command during the faults": terms > 0,
        "committed commands in several terms": terms > 1,
        "replaced an entry in a log": any(r.has_cut_log for r in records),
        "crashed a node before its last write": any(r.crash is not None for r in records),
        "had a snapshot": any(base_index(state.log) for state in cluster.states.values()),
        "answered a read": bool(cluster.facts[Answer]),
    }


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
    variables = {
        "sizes": (servers,) if servers else SIZES,
        "new_cluster": staticmethod(partial(Cluster, start, rules=rules, duplicates=duplicates)),
        "reached": Counter(),
    }
    machine: type[NodeMachine] = type(
        f"{getattr(start, '__name__', 'Raft')}Machine", (NodeMachine,), variables
    )
    case: Any = machine.TestCase
    run = case.runTest

    @wraps(run)
    def run_and_summarise(test: object) -> None:
        machine.reached.clear()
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
