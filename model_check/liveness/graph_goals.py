"""Check goals and liveness properties on the graph of a search without reductions."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from model_check.channels.graph import Graph
from model_check.core.properties import Eventually, Goal
from model_check.core.result import DeadEnd, Possible
from model_check.liveness import fairness, goals_unreduced
from model_check.liveness.goal_values import nearest


def check_goals(
    graph: Graph, goals: Sequence[Goal], poll: Callable[[], None]
) -> tuple[tuple[Possible, ...], DeadEnd | None]:
    """Return the result of each goal, and the nearest dead end. ``poll`` enforces the limits."""
    if not all(isinstance(goal, Eventually) for goal in goals):
        graph.lose_all(poll)
    states = goals_unreduced.States(graph, poll)
    return nearest(
        fairness.judge(states, goal)
        if isinstance(goal, Eventually)
        else goals_unreduced.judge(states, goal)
        for goal in goals
    )
