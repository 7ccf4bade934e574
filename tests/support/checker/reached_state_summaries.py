"""Summaries of the states that a search reached, comparable across reductions."""

import itertools
from collections.abc import Iterable
from typing import Any

import numpy as np

from model_check.core.arrays import assign, pointer, view
from model_check.core.invariants import PropertyChecker
from model_check.core.kernel import ffi, lib
from model_check.core.reductions import Reductions
from model_check.core.search import Search
from model_check.core.search_loop import Stopwatch
from model_check.core.state_space import StateSpace
from model_check.core.steps import Steps
from model_check.core.transitions import Transitions
from model_check.raft.bounds.setup import Setup
from model_check.raft.model.raft_model import RaftModel
from model_check.scale.kernel import lib as scale

PLAIN = Reductions(saturation=False, obsolete=False, symmetry=False, domination=False)
ALL_REDUCTIONS = [
    Reductions(saturation=a, obsolete=b, symmetry=c, domination=d)
    for a, b, c, d in itertools.product((False, True), repeat=4)
]


def explored(
    servers: int,
    terms: int,
    log_length: int,
    profile: str,
    reductions: Reductions,
    *,
    by_rank: bool = False,
    **more: Any,
) -> Search:
    """Run a complete search of unmodified Raft; ``more`` is passed to its ``Setup``."""
    setup = Setup(servers=servers, terms=terms, log_length=log_length, profile=profile, **more)
    search = searched(RaftModel(setup), reductions, by_rank=by_rank)
    assert search.finding is None
    return search


def searched(model, reductions=Reductions(), *, by_rank=False, only=()) -> Search:
    """Run the core search alone, without side conditions, goals or reports."""
    transitions = Transitions(Steps(model), reductions)
    space = StateSpace(transitions, subsumes=reductions.domination)
    checker = PropertyChecker(model, transitions, only=only, with_facts=True)
    search = Search(space, checker, Stopwatch(), by_rank=by_rank)
    search.start()
    search.run()
    return search


def stored_states(space: StateSpace) -> set[tuple[tuple[int, ...], tuple[int, ...]]]:
    """Return the tuple and the tokens of each state in the visited set."""
    cursor, found = ffi.new("size_t *", 1), set()
    while space.call(scale.export_nodes, cursor):
        found.update(_batch(space))
    return found


def successors(space: StateSpace, states, tokens) -> list[tuple[tuple[int, ...], tuple[int, ...]]]:
    """Return what the kernel generates from a state. The queue of the space must be empty."""
    (number,), _ = space.tuples.number(np.array([states]))
    assign(space.struct.batch, np.array([number, 0, 0, 0, 0, len(tokens), 1, *tokens]))
    assign(space.struct.starts, np.zeros(1))
    space.call(scale.accept_batch, pointer(np.zeros(1, np.uint32)), 1)
    space.counters.level = 0
    assert space.call(lib.generate, 1) == 1
    return _batch(space)


def _batch(space: StateSpace):
    tuples, found = space.tuples.all(), []
    for start in view(space.struct.starts).tolist():
        candidate = ffi.cast("struct candidate *", space.struct.batch.at + start)
        tokens = ffi.unpack(candidate.tokens + 0, candidate.count)
        found.append((tuple(tuples[candidate.tuple].tolist()), tuple(tokens)))
    return found


def kept_for(tables, state, token):
    """Return the representative of a message in a state, or ``OBSOLETE``."""
    return tables.replacement(tables.state(state), token, tables.tokens[token][-1]) or token


class Seen:
    """The combinations of states, facts and messages that a search reached, up to symmetry."""

    def __init__(self, search: Search) -> None:
        """Read the visited set of a search."""
        self.search, self.tables, self.model = search, search.transitions, search.transitions.model
        ids = self.model.processes
        self.renamings = [dict(zip(ids, p, strict=True)) for p in itertools.permutations(ids)]
        self.names: dict[tuple[str, int], list[str]] = {}
        self.server_tuples, self.with_fact, self.fact_pairs = set(), set(), set()
        with_facts, messages, tokens_of = set(), set(), self.tables.tokens
        for states, tokens in stored_states(search.space):
            with_facts.add((states, frozenset(t for t in tokens if len(tokens_of[t]) == 2)))
            waiting = {(states[tokens_of[t][1]], t) for t in tokens if len(tokens_of[t]) == 3}
            messages |= {pair for pair in waiting if not self.has_expired(states, *pair)}
        for states, all_facts in with_facts:
            facts = [f for f in all_facts if not self.is_past(states, f)]
            self.server_tuples.add(self._least(states, ()))
            self.with_fact |= {self._least(states, (f,)) for f in facts}
            self.fact_pairs |= {self._least((), pair) for pair in itertools.combinations(facts, 2)}
        kept = {(state, kept_for(self.tables, state, token)) for state, token in messages}
        self.deliveries = {self._least((state,), (token,)) for state, token in kept if token >= 0}
        """Each server state with each message that can be delivered to it and still matters."""

    def has_expired(self, states: list[int], receiver: int, message: int) -> bool:
        """Return whether the search holds a message back until its receiver has caught up."""
        if not self.search.is_by_rounds:
            return False
        of_state, of_token = self.tables.state_orbits.rounds, self.tables.token_orbits.rounds
        return max(of_state[receiver], of_token[message]) < max(of_state[s] for s in states)

    def is_past(self, states: list[int], fact: int) -> bool:
        """Return whether the fact is past for every process, so it can cause no new violation."""
        return all(self.tables.is_past(state, fact) for state in states)

    def _least(self, states: Iterable[int], tokens: Iterable[int]) -> Any:
        """Return the canonical form of a combination of values: its least permutation."""
        spelled = [self._spelled("state", s) for s in states]
        spelled += [self._spelled("token", t) for t in tokens]
        return min(tuple(sorted(names[i] for names in spelled)) for i in range(len(self.renamings)))

    def _spelled(self, what: str, number: int) -> list[str]:
        """Return the text of a state or token under each permutation."""
        if (what, number) not in self.names:
            self.names[what, number] = [
                self._write(what, number, renaming) for renaming in self.renamings
            ]
        return self.names[what, number]

    def _write(self, what: str, number: int, renaming: dict[int, int]) -> str:
        model = self.model
        if what == "state":
            return model.show(model.rename_state(renaming, self.tables.state(number)))
        value = self.tables.tokens[number]
        if len(value) == 2:
            return model.show(model.rename_fact(renaming, value[1]))
        source, target, message = value
        ends = [renaming[model.processes[p]] for p in (source, target)]
        return f"{ends} {model.show(model.rename_message(renaming, message))}"
