"""Search a region of the state graph for fair cycles, and construct one. See ``fair_scc.c``."""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from model_check.core.arrays import Words, call_polling, pointer
from model_check.liveness.fairness import FULFILS, STRONG, TRIGGERS, WEAK, Fairness
from model_check.liveness.goals_unreduced import States
from model_check.liveness.kernel import ffi, lib


class Lasso(NamedTuple):
    """A fair run: the edges from a state to the entry of a cycle, and those of the cycle."""

    start: int
    stem: list[int]
    entry: int
    cycle: list[int]
    length: int
    """The number of steps from an initial state to the entry."""


class FairCycles:
    """The fair runs that stay in a region, and visit its wanted states infinitely often."""

    def __init__(
        self, states: States, fairness: Fairness, region: Words, wanted: Words | None = None
    ) -> None:
        """Find the cycles. Without ``wanted`` any counts, and no lasso can be constructed."""
        labels, allowed = fairness.labels, fairness.allowed
        self._states, self._labels, self._notes = states, labels, fairness.notes
        self._allowed, self._region, count = allowed, region, len(region)
        self._wanted = region if wanted is None else wanted
        self._arrays = arrays = dict[str, Words]()
        notes = [number * lib.ROLES + role for some in self._notes for role, number in some]
        arrays["notes"] = np.array(notes, np.uint32)
        arrays["first_note"] = np.cumsum([0, *map(len, self._notes)], dtype=np.uint32)
        arrays["first"], arrays["after"], arrays["label"] = states.first, states.after, labels
        arrays["region"], arrays["wanted"], arrays["banned"] = region, self._wanted, ~allowed
        arrays["leads"], arrays["on_cycle"] = np.zeros(count, bool), np.zeros(count, bool)
        for name, size in (
            *((name, 4 * count) for name in ("component", "order", "scratch")),
            ("path", ffi.sizeof("struct frame") * count),
            ("conditions", ffi.sizeof("struct condition") * len(fairness.conditions)),
        ):
            arrays[name] = np.zeros(size // 4, np.uint32)
        fields = {name: pointer(array) for name, array in arrays.items()}
        fields |= {"states": count, "marks_all": wanted is not None}
        call_polling(lib.find_fair_cycles, ffi.new("struct cycles *", fields), poll=states.poll)
        self.leads = arrays["leads"]
        """[state] -> whether such a run starts there."""

    def lasso(self, starts: Words) -> Lasso:
        """Return a fair run through one of these states that gets to its cycle soonest."""
        states, on_cycle = self._states, self._arrays["on_cycle"]
        usable = self._allowed & states.by_edge(self._region)
        distance = states.distances(on_cycle, usable, backwards=True)
        candidates = np.flatnonzero(starts)
        start = here = int(candidates[(distance[candidates] + states.depths[candidates]).argmin()])
        stem: list[int] = []
        while distance[here]:
            edges = (edge for edge in self._edges_of(here) if usable[edge])
            stem.append(next(e for e in edges if distance[states.after[e]] == distance[here] - 1))
            here = int(states.after[stem[-1]])
        return Lasso(start, stem, here, self._cycle(here), int(states.depths[start]) + len(stem))

    def _cycle(self, start: int) -> list[int]:
        """Return the edges of a short fair cycle; none if it is fair to stay in this state."""
        after, cycle, here = self._states.after, list[int](), start
        weak, required = self._enabled(start, WEAK), self._enabled(start, STRONG)
        fulfilled, is_wanted = set[int](), bool(self._wanted[start])

        def helps(edge: int) -> bool:
            if missing := (weak | required) - fulfilled:
                disabled = weak - fulfilled - self._enabled(after[edge], WEAK)
                return bool(disabled or missing & self._roles(edge, FULFILS))
            return bool(after[edge] == start if is_wanted else self._wanted[after[edge]])

        while (weak | required) - fulfilled or not is_wanted or here != start:
            for edge in self._path(here, helps):
                cycle.append(edge)
                here = int(after[edge])
                weak &= self._enabled(here, WEAK)
                required |= self._enabled(here, STRONG) | self._roles(edge, TRIGGERS)
                fulfilled |= self._roles(edge, FULFILS)
                is_wanted |= self._wanted[here]
        return cycle

    def _path(self, start: int, is_last: Callable[[int], bool]) -> list[int]:
        """Return the edges of a shortest path in a fair component, to an ``is_last`` edge."""
        states, banned, component = self._states, self._arrays["banned"], self._arrays["component"]
        parent_edge, queue = {start: -1}, deque([start])
        while True:
            for edge in self._edges_of(queue.popleft()):
                after = int(states.after[edge])
                if banned[edge] or component[after] != component[start]:
                    continue
                if is_last(edge):
                    path = [edge]
                    while (earlier := parent_edge[int(states.before[path[-1]])]) >= 0:
                        path.append(earlier)
                    return path[::-1]
                if after not in parent_edge:
                    parent_edge[after] = edge
                    queue.append(after)

    def _edges_of(self, state: int) -> range:
        return range(self._states.first[state], self._states.first[state + 1])

    def _roles(self, edge: int, role: int) -> set[int]:
        """Return the fairness conditions that an edge affects in this role, such as ``FULFILS``."""
        return {
            number for edge_role, number in self._notes[self._labels[edge]] if edge_role == role
        }

    def _enabled(self, state: int, role: int) -> set[int]:
        return {number for edge in self._edges_of(state) for number in self._roles(edge, role)}
