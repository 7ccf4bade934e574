"""Verify that a goal has the same progress values in all renamings of a tuple of process states.

A goal reads only views. Process states whose renamings all have the same views form a *class*, and
a renaming maps classes to classes. So the orbits of tuples of classes suffice, which are far fewer.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np

from model_check.core.arrays import Words, distinct, unique
from model_check.core.transitions import Transitions
from model_check.core.values import Numbered
from model_check.liveness.goal_progress import DOWN, NOTHING, GoalEvaluator, states_in
from model_check.soundness.orbits import OrbitCheck


def asymmetric_state(
    evaluator: GoalEvaluator, transitions: Transitions, generators: Sequence[int], tuples: Words
) -> int | None:
    """Return a process state of a tuple whose progress values a renaming changes, if any."""
    if not generators or not len(occurring := states_in(tuples)):
        return None
    images = transitions.state_orbits.images()
    states = unique(images[occurring])
    classes, first = distinct(evaluator.views(images[states]))

    # Each of these tables has a last entry for DOWN.
    class_of = np.full(len(images) + 1, DOWN, np.int32)
    class_of[states] = classes
    member = np.append(states[first], DOWN)
    view_of = evaluator.views(member)
    renamed = {r: class_of[np.append(images[states[first], r], DOWN)] for r in generators}

    numbers = Numbered[object]()

    def number(value: object) -> int:
        return NOTHING if value is None or value is False or value is np.False_ else numbers[value]

    def evaluate(rows: Words) -> Words:
        found = evaluator.values(view_of[rows])
        return np.array([[*map(number, some)] for some in found], np.int32).T

    def rename(rows: Words) -> Iterator[Words]:
        for r in generators:
            yield renamed[r][rows[:, transitions.inverse[r]]]

    check = OrbitCheck(rename, len(transitions.renamings))
    rows = class_of[tuples]
    check.values(evaluate, rows[distinct(rows)[1]])
    return max(int(member[check.mismatch[1]].max()), 0) if check.mismatch else None
