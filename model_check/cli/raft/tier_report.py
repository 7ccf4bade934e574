"""Report the properties of Raft by tier: those of Figure 3 first."""

from __future__ import annotations

from model_check.core.invariants import Tally
from model_check.raft.model.property_tiers import TIERS, is_switched_off
from model_check.raft.model.raft_model import RaftModel
from model_check.reporting.result import Result
from spec.invariants import FIGURE_3
from spec.properties.base import Tier

_GUARANTEES = [each.name for each in FIGURE_3]


def by_tier(result: Result, model: RaftModel) -> dict[Tier, list[Tally]]:
    """Group the property results by category, such as safety or progress.

    Those that hold for a disabled extension are omitted.
    """
    found: dict[Tier, list[Tally]] = {tier: [] for tier in Tier}
    for tally in result.properties:
        name = tally.property.name
        if not (tally.holds and is_switched_off(name, model.setup)):
            found[TIERS.get(name, Tier.SUPPORTING)].append(tally)
    return found


def overview(result: Result, model: RaftModel) -> list[str]:
    """Return a line for each property of Figure 3, one for all others, and one for the goals."""
    tallies = [tally for some in by_tier(result, model).values() for tally in some]
    lines = [
        f"{t.property.title:22}{result.status() if t.applies() else 'never applied'}"
        for t in tallies
        if t.property.name in _GUARANTEES
    ]
    causes = {one.subject: one.cause for one in result.scope.of_kind("property")}
    lines += [f"{p.title:22}NOT CHECKED ({causes[p.name]})" for p in FIGURE_3 if p.name in causes]
    others = sum(t.applies() for t in tallies if t.property.name not in _GUARANTEES)
    if others > 1:  # one is that no step fails
        lines.append(f"{f'{others} other properties':22}{result.status(plural=True)}")
    possible = {goal.name for goal in result.goals if goal.holds and goal.applicable}
    titles = [goal.title.lower() for goal in model.goals() if goal.name in possible]
    if titles and result.is_exhausted:
        lines.append(f"Progress stays possible: {', and '.join(titles)}.")
    return lines
