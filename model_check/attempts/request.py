"""What the caller of ``check`` has asked for, and what the result therefore covers."""

from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass

from model_check.core.search_loop import Extension
from model_check.core.state_space import StateSpace
from model_check.core.transitions import Transitions
from model_check.model import (
    AllFacts,
    AnyFact,
    AnyModel,
    Eventually,
    Goal,
    Omission,
    Property,
    Witness,
)
from model_check.reporting.limits import Monitor
from model_check.reporting.result import Result
from model_check.reporting.scope import ENDED_EARLY, Scope
from model_check.runs.stepper import properties_to_check

Expand = Callable[[Transitions, Monitor], AbstractContextManager[StateSpace]]
"""Provides the state space of an attempt, if that is not to be kept in this process's memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The arguments of ``check`` that all its attempts share."""

    only: Collection[str]
    with_facts: bool = True
    with_goals: bool = True
    shortest: bool = True
    workers: int = 1
    expand: Expand | None = None
    monitor: Monitor
    extensions: Sequence[Extension] = ()
    """What each search gets besides the monitor."""
    freezes: bool = True
    """Whether a search in the order of rounds may use the model's frozen forms."""
    until_witnessed: bool = False
    """Whether a search may end as soon as it has reached all expected witnesses."""

    def goals_of(self, model: AnyModel) -> list[Goal]:
        """Return the goals that are to be checked."""
        return [goal for goal in model.goals() if not self.excluding_flag(goal)]

    def excluding_flag(self, one: Property | Goal) -> str:
        """Return the flag that switches off a property, a witness or a goal, if there is one."""
        if self.only and one.name not in self.only and not isinstance(one, Witness):
            return "--property"
        if isinstance(one, Goal) and not self.with_goals:
            return "--no-goals"
        over = one.over if isinstance(one, Property | Eventually) else ()
        reads_facts = any(isinstance(quantifier, AnyFact | AllFacts) for quantifier in over)
        return "--no-facts" if reads_facts and not self.with_facts else ""

    def scope_of(self, result: Result) -> Scope:
        """Return what a result covers, by comparing it with all that its model has."""
        model = result.model
        more = [*model.left_unchecked()]
        if result.outside:
            hidden = f"state constraint: hides what follows {result.outside:,} states outside it"
            more.append(Omission("bound", hidden))
        if result.result not in ("exhausted", "inconclusive", "dead end"):
            more.append(Omission("behaviour", "the remaining states", ENDED_EARLY))
        full = model.without_shortcuts() if result.is_exhausted else None
        return Scope.of(
            [*properties_to_check(model), *model.goals(), *(full or model).witnesses()],
            {*(t.property.name for t in result.tallies), *(goal.name for goal in result.goals)},
            lambda one: self.excluding_flag(one) or ENDED_EARLY,
            more,
        )
