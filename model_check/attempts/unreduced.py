"""One search of every state, with the contents of the channels, followed by the goals."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from model_check.attempts.request import Request
from model_check.attempts.verdict import Verdict
from model_check.channels.reduction_eligibility import has_constraint
from model_check.core.reductions import NONE
from model_check.model import AnyModel, Goal
from model_check.reporting.limits import STOP_ERRORS, Monitor, Progress
from model_check.reporting.result import DeadEnd, Possible, Result
from model_check.soundness.purity import reject_mutated_values

if TYPE_CHECKING:
    from model_check.unreduced.search import UnreducedSearch


def check_unreduced(model: AnyModel, request: Request) -> Result:
    """Explore every state of a model, then check its goals."""
    from model_check.unreduced.search import UnreducedSearch  # most checks do not need it

    goals = request.goals_of(model)
    monitor = request.monitor
    search = UnreducedSearch(
        model, request.only, monitor, with_facts=request.with_facts, with_edges=bool(goals)
    )
    search.extensions += [*request.extensions, monitor]
    monitor.progress = Progress()

    verdict = _explore(search)
    statistics = search.statistics()  # before the goals add states that no run reaches
    outside = int(search.graph.is_outside().sum())
    if goals and verdict.result == "exhausted":
        verdict = _check_goals(search, goals, monitor)
    if verdict.is_unfinished:
        last, in_flight = search.last_states()
        verdict = replace(verdict, last=last, under_way=in_flight)

    result = verdict.as_result(model, NONE, statistics, monitor)
    if has_constraint(model):
        return replace(result, states=result.states - outside, outside=outside)
    return result


def _explore(search: UnreducedSearch) -> Verdict:
    try:
        search.run()
        reject_mutated_values(search.table.numbering)
    except STOP_ERRORS as error:
        return Verdict(trace=search.trace() if search.finding else None).ended_by(error)
    return Verdict(result="violated", trace=search.trace()) if search.finding else Verdict()


def _check_goals(search: UnreducedSearch, goals: Sequence[Goal], monitor: Monitor) -> Verdict:
    from model_check.liveness.check_unreduced import check_goals

    found: dict[str, tuple[Possible, DeadEnd | None]] = {}

    def poll() -> None:
        monitor.announce("checking goals")
        monitor.enforce_limits()

    def verdict_so_far() -> Verdict:
        return Verdict.on_goals(found[goal.name] for goal in goals if goal.name in found)

    try:
        with monitor.timing("checking goals"):
            for possible, dead_end in check_goals(search.graph, goals, poll):
                found[possible.name] = possible, dead_end
    except STOP_ERRORS as error:
        return verdict_so_far().ended_by(error)

    verdict = verdict_so_far()
    undecided = next((goal for goal in verdict.goals if goal.undecided), None)
    if undecided and not verdict.dead_end:
        reason = f"{undecided.name}: {undecided.undecided}"
        return replace(verdict, result="inconclusive", reason=reason)
    return verdict
