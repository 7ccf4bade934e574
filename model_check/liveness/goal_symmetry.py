"""Verify that a goal has the same progress values in all renamings of a tuple of process states."""

import numpy as np

from model_check.core.arrays import Words, distinct
from model_check.core.properties import AllStates
from model_check.core.quantifiers import Combinations
from model_check.core.transitions import Transitions
from model_check.core.values import Numbered
from model_check.liveness.goal_progress import NOTHING, GoalEvaluator
from model_check.soundness.orbits import OrbitCheck


def asymmetric_state(
    evaluator: GoalEvaluator, transitions: Transitions, views: Words, tuples: Words
) -> int | None:
    """Return a process state of a tuple whose progress values a renaming changes, if any.

    ``views`` has the view of each process state.
    """
    if len(transitions.renamings) == 1:
        return None
    numbers = Numbered[object]()

    def number(value: object) -> int:
        return NOTHING if value is None or value is False or value is np.False_ else numbers[value]

    def evaluate(rows: Words) -> Words:
        found = evaluator.values(views[rows])
        return np.array([[*map(number, some)] for some in found], np.int32).T

    check = OrbitCheck(transitions, Combinations([AllStates()], transitions), views)
    rows = check.stand_in[tuples]
    check.values(evaluate, rows[distinct(rows)[1]])
    if not check.mismatch:
        return None
    return int(max(check.mismatch[1], key=views.__getitem__))  # of a process that is up
