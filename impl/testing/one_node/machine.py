"""The base class of the state machines for one node."""

import asyncio
from collections.abc import Mapping
from contextlib import ExitStack
from random import Random
from typing import Any, ClassVar

from hypothesis import strategies as st

from impl.testing.objects.simulation import ObjectNode
from impl.testing.running.runner import StateMachine
from impl.testing.simulator import small_limits
from impl.testing.simulator.background import Background
from impl.testing.simulator.clusters import Cluster, Operator
from impl.testing.simulator.nodes import ServerNode
from impl.testing.simulator.simulation import open_simulation

SEEDS = st.sampled_from(range(100_000))
"""Unlike ``st.integers``, this does not prefer small numbers."""
PROMPT_S = 0.08
"""A request takes less than this: it may connect and open a session, beside other clients."""
ROUNDING_S = 0.002
"""Timers and clocks count whole milliseconds."""


class OneNodeMachine(StateMachine):
    """Runs each example in a simulation of its own. A subclass's ``start`` calls ``begin``."""

    _RECORDING_DEFAULTS: ClassVar[dict[str, Any]] = {"stateful_step_count": 30}
    _KEPT: ClassVar[tuple[str, ...]] = "node.compaction.", "peers.", "window_bytes"
    """These limits are not lowered: they make a node wait on purpose, or concern its peers."""
    _lowered: Mapping[str, float] | None = None

    def begin(self, seed: int, limits: Mapping[str, float] | None) -> None:
        """Open the simulation. The seed decides its latencies, and the limits if none are given."""
        if limits is None:
            drawn = small_limits.draw(random := Random(f"limits {seed}"), random)
            limits = {path: drawn[path] for path in drawn if not path.startswith(self._KEPT)}
        self._stack = ExitStack()
        self.simulation = self._stack.enter_context(open_simulation(seed))
        self.loop, self.run = self.simulation.loop, self.simulation.run
        self.background = Background(self.loop)
        self._lowered, self.limits = limits, small_limits.limits_with(limits)
        small_limits.lower_constants(self.loop, limits)

    def new_server(self) -> tuple[Operator, ServerNode]:
        """Return a server of the store and its cluster, which is yet to be started."""
        cluster = Operator(*self.simulation, 1, heartbeat="100ms")
        (node,) = cluster.nodes
        node.limits = self.limits
        return cluster, node

    def start_member[S](self, kind: type[S]) -> ObjectNode[S]:
        """Start a member of the library, and wait until it answers."""
        cluster = _Members(*self.simulation, 1, heartbeat="100ms")
        (node,) = cluster.nodes
        node.kind, node.is_strict = kind, False
        self.run(cluster.start())
        self.run(node.call(lambda: node.host.read(lambda _: None)))
        return node

    def pass_time(self, seconds: float) -> None:
        """Advance the virtual time."""
        self.run(asyncio.sleep(seconds))

    def check_ends_at(self, due: float, what: object, slack_s: float = PROMPT_S) -> None:
        """Check that something which has ended now was due to end: not later, and not long ago."""
        late_s = self.loop.now - due
        assert late_s >= -ROUNDING_S, f"a wait ends early: {what}, by {-late_s:.3f} s"
        assert late_s <= slack_s, f"a wait ends late: {what}, by {late_s:.3f} s"

    def finish(self) -> None:
        """Make the last checks of an example that has not failed."""

    def start_in_full(self) -> dict[str, Any]:
        return {} if self._lowered is None else {"limits": self._lowered}

    def teardown(self) -> None:
        if self._lowered is not None:
            with self._stack:
                if self._recorded_failure is None:
                    self.finish()


class _Members(Cluster[ObjectNode[Any]]):
    def _create(self, member: int, port: int) -> ObjectNode[Any]:
        return ObjectNode(self.loop, self._disks, member, f"n{member}-{port}")
