"""Check goals and liveness properties on the graph of a search without reductions."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from model_check.liveness import goals_unreduced
from model_check.liveness.eventually import LivenessCheck
from model_check.liveness.fairness_labels import Labels
from model_check.liveness.goal_progress import nearest
from model_check.model.temporal import Eventually, Goal
from model_check.reporting.result import DeadEnd, Possible
from model_check.unreduced.graph import Graph


def check_goals(
    graph: Graph, goals: Sequence[Goal], poll: Callable[[], None]
) -> tuple[tuple[Possible, ...], DeadEnd | None]:
    """Return the result of each goal, and the nearest dead end. ``poll`` enforces the limits."""
    results = {}
    if liveness := [goal for goal in goals if isinstance(goal, Eventually)]:
        states = goals_unreduced.States(graph, poll)
        labels = Labels(states)
        results = {goal.name: LivenessCheck(states, labels, goal).run() for goal in liveness}
    if others := [goal for goal in goals if not isinstance(goal, Eventually)]:
        graph.lose_all(poll)  # this adds edges that no run takes
        states = goals_unreduced.States(graph, poll)
        results |= {goal.name: goals_unreduced.check(states, goal) for goal in others}
    return nearest(results[goal.name] for goal in goals)
