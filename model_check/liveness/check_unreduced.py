"""Check goals and liveness properties on the graph of a search without reductions."""

from collections.abc import Callable, Iterator, Sequence

from model_check.liveness import goals_unreduced
from model_check.liveness.eventually import LivenessCheck
from model_check.liveness.fairness_labels import Labels
from model_check.model.temporal import Eventually, Goal
from model_check.reporting.result import DeadEnd, Possible
from model_check.unreduced.graph import Graph


def check_goals(
    graph: Graph, goals: Sequence[Goal], poll: Callable[[], None]
) -> Iterator[tuple[Possible, DeadEnd | None]]:
    """Yield the result of each goal and its dead end, so that a later stop loses neither.

    The liveness properties come first. ``poll`` enforces the limits.
    """
    if liveness := [goal for goal in goals if isinstance(goal, Eventually)]:
        states = goals_unreduced.States(graph, poll)
        labels = Labels(states)
        yield from (LivenessCheck(states, labels, goal).run() for goal in liveness)
    if others := [goal for goal in goals if not isinstance(goal, Eventually)]:
        graph.lose_all(poll)  # this adds edges that no run takes
        states = goals_unreduced.States(graph, poll)
        yield from (goals_unreduced.check(states, goal) for goal in others)
