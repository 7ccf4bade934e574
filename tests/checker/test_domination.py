"""A state is dropped if and only if another one of its level has all that it has."""

from __future__ import annotations

from itertools import permutations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from model_check import Model, Outcome
from model_check.engine.expansion import Expansion
from model_check.engine.kernel import lib
from model_check.engine.reductions import Reductions
from model_check.engine.tables import Tables
from model_check.engine.timings import Timings
from model_check.search.domination import Maximal

MANY = range(10, 310)
"""So many facts that the signs of states that have them all are equal."""


class Named(Model):
    """What a process is, sends and records may name another one; nothing ever happens."""

    processes = (0, 1, 2)

    def __init__(self, alike):
        self.alike = alike

    def initial_states(self):
        return []

    def deliver(self, process, state, source, message):
        return Outcome(state=state)

    def interchangeable(self):
        return [self.alike] if self.alike else []

    def rename_state(self, renaming, value):
        return value[0], renaming.get(value[1])

    rename_message = rename_fact = rename_state


WAYS = [*permutations(Named.processes, 2)]
NAMED = st.tuples(st.integers(0, 1), st.sampled_from([None, 1, 2]))
ALIKE = ((0, None),) * 3
PROCESSES = [
    ALIKE,
    ((0, None), (1, None), (0, 1)),
    ((0, None), (0, 2), (1, None)),
    ((1, None),) * 3,
]
STATES = st.tuples(
    st.sampled_from([ALIKE, *PROCESSES]),
    st.frozensets(st.tuples(st.sampled_from(WAYS), NAMED), max_size=2),
    st.frozensets(NAMED, max_size=2),
    st.booleans(),
)


def renamings(alike):
    """All that exchange processes which are alike."""
    return [
        {p: p for p in Named.processes} | dict(zip(alike, to, strict=True))
        for to in permutations(alike)
    ]


def renamed(model, names, state):
    """A state after renaming."""
    processes, sent, facts, has_many = state
    there = {names[p]: model.rename_state(names, value) for p, value in enumerate(processes)}
    return (
        tuple(there[p] for p in model.processes),
        {((names[p], names[q]), model.rename_message(names, m)) for (p, q), m in sent},
        {model.rename_fact(names, fact) for fact in facts},
        has_many,
    )


def is_within(some, other):
    """Are the processes the same, and the messages and facts of one state in the other?"""
    return some[0] == other[0] and all(a <= b for a, b in zip(some[1:], other[1:], strict=True))


@pytest.mark.parametrize("alike", [(), (1, 2), (0, 1, 2)], ids=str)
def test_what_another_state_has_is_dropped_and_nothing_else(alike):
    model = Named(alike)
    reductions = Reductions(saturation=False, obsolete=False)
    tables = Tables(model, reductions)
    expansion = Expansion(tables, 2, Timings())
    many = [tables.fact_id((number, None)) for number in MANY]

    def key_of(state):
        processes, sent, facts, has_many = state
        vector = np.zeros(tables.width, np.int64)
        vector[:3] = [tables.state_id(p, value) for p, value in enumerate(processes)]
        for place, way in enumerate(tables.channels):
            tokens = [tables.message_id(*way, message) for there, message in sent if there == way]
            vector[3 + place] = tables.set_id(tokens)
        vector[-1] = tables.set_id([*map(tables.fact_id, facts), *(many if has_many else ())])
        return expansion.key_of(vector, before=lib.MISS)

    @settings(max_examples=100)
    @given(st.lists(STATES, max_size=8), st.integers(0, 8))
    def compare(states, first):
        met = {key_of(state): state for state in states}
        others = [
            [renamed(model, names, state) for names in renamings(alike)] for state in met.values()
        ]
        for key, images in zip(met, others, strict=True):
            assert {*map(key_of, images)} == {key}, "renamed states are one"
        dominated_by = [
            {i for i, images in enumerate(others) if any(is_within(state, o) for o in images)}
            for state in met.values()
        ]
        keys, maximal = np.array([*met], np.int64), Maximal(tables.struct, expansion.each)
        found = []
        for part in keys[:first], keys[first:]:
            workers = expansion.workers[: max(len(part), 1)]
            found += maximal.add(part, [worker.struct for worker in workers]).tolist()
        assert found == [
            by & {*range(first if i < first else len(met))} == {i}
            for i, by in enumerate(dominated_by)
        ]

    with expansion.threads():
        compare()
