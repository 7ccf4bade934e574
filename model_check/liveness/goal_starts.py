"""The tuples from which a goal is checked: all that a search has reached, with processes down."""

from collections.abc import Callable

import numpy as np

from model_check.core.arrays import Words, distinct
from model_check.core.state_space import StateSpace
from model_check.core.transitions import STOPPED
from model_check.liveness.goal_progress import down_masks
from model_check.model.temporal import Goal


class Starts:
    """The starts of the goals that have the same sets of processes down."""

    def __init__(self, main: StateSpace, goal: Goal, report: Callable[[float], None]) -> None:
        """``report`` gets the share of the work that is done, since it can take minutes."""
        transitions = main.transitions
        self.space = StateSpace(transitions, subsumes=True)
        """Where the goals are searched for. The starts are its first tuples."""
        self.space.struct.is_thawing = bool(transitions.frozen)
        self.stopped = [transitions.state_id(p, STOPPED) for p in range(len(transitions.processes))]
        """The state of each process when it is down."""
        history = main.nodes()["tuple"][main.expanded()]
        _, first = distinct(history[:, None])
        reached = transitions.with_frozen_forms(main.tuples.all()[history[first]])
        self.first_met = np.zeros(0, np.int64)
        """For each start, the position of the first expanded state that has it."""
        for done, is_down in enumerate(down_masks(goal, transitions.processes)):
            report(done / len(goal.down))
            rows = self._with_unfrozen_process(reached, is_down)
            self._add(
                np.where(is_down, np.array(self.stopped, np.uint32), reached[rows]), first[rows]
            )

    def tuples(self) -> Words:
        """Return the starts. The view is valid until the next search."""
        return self.space.tuples.all()[: len(self.first_met)]

    def _with_unfrozen_process(self, tuples: Words, is_down: Words) -> Words | slice:
        """Select the tuples in which a process is up that is not frozen.

        For each other tuple, an earlier one has the processes that are up before they were frozen.
        """
        if not self.space.struct.is_thawing or is_down.all() or not is_down.any():
            return slice(None)
        rounds = np.array(self.space.transitions.state_orbits.rounds)[tuples.T]
        return np.flatnonzero(rounds[~is_down].max(axis=0) >= rounds[is_down].max(axis=0))

    def _add(self, tuples: Words, positions: Words) -> None:
        _, first = distinct(tuples)
        numbers = self.space.number_tuples(tuples[first])
        new = np.full(len(self.space.tuples) - len(self.first_met), np.iinfo(np.int64).max)
        self.first_met = np.concatenate([self.first_met, new])
        np.minimum.at(self.first_met, numbers, positions[first])
