"""What a model can still do from some states, as a model of its own: goals are searched in it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from model_check.model import AnyModel, Goal, Outcome


@dataclass(frozen=True, slots=True)
class Down:
    """A process that is down and stays down."""


DOWN = Down()


class WayToGoal(AnyModel):
    """What a model can still do from some states, by the actions that a goal allows."""

    def __init__(self, model: AnyModel, goal: Goal, states: tuple[Any, ...]) -> None:
        """Begin in ``states``, ``None`` for processes that are down, with an empty network."""
        self.processes = model.processes
        self._begin = tuple(DOWN if state is None else state for state in states)
        vars(self).update(
            {name: getattr(model, name) for name in ALIKE},
            actions=lambda process, state: (
                []
                if state is DOWN
                else [action for action in model.actions(process, state) if goal.permits(action)]
            ),
            deliver=lambda process, state, *message: (
                Outcome(state=DOWN) if state is DOWN else model.deliver(process, state, *message)
            ),
            is_obsolete=lambda process, state, *message: (
                state is DOWN or model.is_obsolete(process, state, *message)
            ),
            rename_state=lambda renaming, state: (
                DOWN if state is DOWN else model.rename_state(renaming, state)
            ),
        )

    def initial_states(self) -> list[tuple[Any, ...]]:
        return [self._begin]


ALIKE = ("act", "interchangeable", "rename_message", "representative")
"""What is as in the model."""
