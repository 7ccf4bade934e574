"""Check that a node answers each request exactly once, and in time, whatever else has failed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from impl.consensus.node.requests.pending import Answer, Outcome
from impl.testing.observation.taps import tap
from impl.testing.simulator.nodes import Node

SLACK_S = 0.3
"""A node looks for late requests only at its heartbeats."""


def watch_deadlines(node: Node) -> None:
    """Monitor the requests of the process that has just started. Use it in ``Node.on_start``."""
    errors, clock = node.machine.loop.errors, node.raft.clock
    # A request may share a batch with one that has arrived just before its own deadline.
    limit_s = 2 * node.raft.timing.request_s + SLACK_S

    def submit(
        kind: str,
        method: Callable[..., None],
        items: Sequence[object],
        answer: Answer,
        **more: bool,
    ) -> None:
        late = f"a request hangs: {node} has not answered a {kind} within {limit_s:.1f} s"
        timer = clock.call_later(limit_s, partial(errors.append, late))
        is_answered = False

        def checked(outcome: Outcome) -> None:
            nonlocal is_answered
            if is_answered:
                errors.append(f"a request is answered twice: a {kind} at {node}, with {outcome}")
            is_answered = True
            timer.cancel()
            answer(outcome)

        method(items, checked, **more)

    for kind in "read", "write":
        tap(node.raft, kind, partial(submit, kind))
