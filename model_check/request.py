"""What the caller of ``check`` has asked for."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from dataclasses import dataclass

from model_check.core.state_space import StateSpace
from model_check.core.transitions import Transitions
from model_check.model import AllFacts, AnyModel, Eventually, Goal
from model_check.reporting.limits import Monitor

Expand = Callable[[Transitions, Monitor], AbstractContextManager[StateSpace]]
"""Provides the state space of an attempt, if that is not to be kept in this process's memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The arguments of ``check`` that all its attempts share."""

    only: Collection[str]
    with_facts: bool
    with_goals: bool
    workers: int
    expand: Expand | None
    monitor: Monitor

    def goals_of(self, model: AnyModel) -> list[Goal]:
        goals = model.goals() if self.with_goals else ()
        if not self.with_facts:
            goals = [goal for goal in goals if not _reads_facts(goal)]
        return [goal for goal in goals if not self.only or goal.name in self.only]


def _reads_facts(goal: Goal) -> bool:
    return isinstance(goal, Eventually) and any(isinstance(q, AllFacts) for q in goal.over)
