"""Report the properties of Raft by tier: those of Figure 3 first, then a count for each tier."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from model_check.core.invariants import Tally
from model_check.raft.model import RaftModel
from model_check.raft.property_tiers import TIERS, is_switched_off
from model_check.reporting.result import Result
from spec.invariants import FIGURE_3
from spec.properties.base import Tier

_GUARANTEES = [each.name for each in FIGURE_3]
_NOT_A_GUARANTEE = {
    Tier.CONFORMANCE: "This property restates one rule of Raft; it is not a guarantee.",
    Tier.SUPPORTING: "This invariant supports the guarantees of Raft; it is not one of them.",
    Tier.PROGRESS: "This property is about progress; it is not a guarantee of safety.",
}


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
    """Return a line for each property of Figure 3, and one for all others that were checked."""
    holds = "holds" if result.result in ("exhausted", "dead end") else "not violated so far"
    lines, counts, idle = [], [], 0
    for tier, tallies in by_tier(result, model).items():
        for tally in (t for t in tallies if t.property.name in _GUARANTEES):
            verdict = holds if tally.applies() else "never applied"
            lines.append(f"{tally.property.title:22}{verdict if tally.holds else 'VIOLATED'}")
        others = [t for t in tallies if t.property.name not in _GUARANTEES]
        applied = [t for t in others if t.applies()]
        idle += len(others) - len(applied)
        if applied:
            name = "other safety" if tier is Tier.SAFETY else tier
            counts.append(f"{name} {sum(t.holds for t in applied)} of {len(applied)}")
    causes = {one.subject: one.cause for one in result.scope.of_kind("property")}
    lines += [f"{p.title:22}NOT CHECKED ({causes[p.name]})" for p in FIGURE_3 if p.name in causes]
    if counts:
        lines.append(f"{holds}: {', '.join(counts)}" + f"; {idle} never applied" * bool(idle))
    return lines


def advice(result: Result, subject: Sequence[str]) -> str:
    """Suggest a command that checks only safety, if the violated property is of another category.

    ``subject`` holds the flags that describe the model.
    """
    violation = result.trace and result.trace.violation
    tier = TIERS.get(violation.property.name, Tier.SAFETY) if violation else Tier.SAFETY
    if not isinstance(result.model, RaftModel) or tier is Tier.SAFETY:
        return ""
    command = shlex.join(["python", "-m", "model_check", *subject, "--property", Tier.SAFETY])
    return f"{_NOT_A_GUARANTEE[tier]} To check safety alone:\n  {command}"
