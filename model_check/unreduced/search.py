"""The search without reductions, for the models to which they do not apply.

The reductions assume a network that may lose, duplicate and reorder any message, and properties
that more messages and facts cannot make true. Without these assumptions the messages in flight are
part of each state, and all states are explored (``graph``). The search is breadth first, so the
first violation found has a shortest counterexample.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

import numpy as np

from model_check.channels.deadlock import NO_DEADLOCK, checks_deadlock, deadlock_in
from model_check.channels.refinement import Refines
from model_check.channels.shared_memory import Threads
from model_check.core.arrays import Words, distinct, view
from model_check.core.invariants import PropertyChecker, Tally
from model_check.core.properties import NO_EXCEPTION, AllMessages, AnyMessage, Now, Property
from model_check.core.quantifiers import FAILS, HOLDS, Combinations
from model_check.core.search_loop import Finding, Loop, Stopwatch
from model_check.core.values import Numbering, among
from model_check.model import AnyModel
from model_check.reporting.trace import Trace
from model_check.reporting.trace_step import Violation
from model_check.runs.shrinking import not_arrived, replay_steps, without_needless_sends
from model_check.runs.step_evaluation import violation_in_state
from model_check.unreduced.graph import LOST, Graph
from model_check.unreduced.thread_graph import Interleaving


class UnreducedSearch(Loop):
    """One exploration, breadth first by the steps that change a process."""

    def __init__(
        self,
        model: AnyModel,
        only: Collection[str],
        stopwatch: Stopwatch,
        *,
        with_facts: bool,
        with_edges: bool,
    ) -> None:
        """Check the properties named by ``only`` (all if empty), and all witnesses."""
        self.model = model
        kind = Interleaving if isinstance(model, Threads) else Graph
        with_edges |= any(isinstance(prop, Refines) for prop in model.properties())
        self.graph = kind(model, with_facts=with_facts, with_edges=with_edges)
        checker = PropertyChecker(model, self.graph, only=only, with_facts=with_facts)
        super().__init__(self.graph.steps, self.graph.counters, checker, stopwatch)
        if checks_deadlock(model) and not only:
            checker.tallies[NO_DEADLOCK.name] = Tally(NO_DEADLOCK)
            checker.properties.append(NO_DEADLOCK)
        self._refines = [
            (prop, Numbering[Any](), dict[tuple[int, int], bool]())
            for prop in checker.properties
            if isinstance(prop, Refines)
        ]
        """Each refinement, with the simpler model's states and the verdicts on pairs of them."""
        self._found: list[Finding] = []
        self._queued = self._expanded = 0
        """How much of the graph has been checked."""

    def expand(self, count: int) -> None:
        self.graph.expand(count)

    def is_finished(self) -> bool:
        """Return whether the queue is empty, or no shorter counterexample can be found."""
        is_nearest = self.finding and self.finding.depth <= self.counters.level
        return bool(is_nearest) or super().is_finished()

    def facts(self) -> list[object]:
        recorded = self.graph.fact_sets()
        return self.table.values_of({f for n in recorded for f in self.graph.tokens_of(n)})

    def size_bytes(self) -> int:
        return self.graph.size_bytes()

    def last_states(self) -> tuple[tuple[object, ...], int]:
        """Return the process states that were found last, and how many messages are in flight."""
        last = self.graph.queue(-1)
        (row,) = self.graph.rows_of(last, with_messages=True)
        return self.graph.at(last[0]), len(self.graph.tokens_of(row[-1]))

    # --- Properties -------------------------------------------------------------------------------

    def find_violations(self) -> list[Finding]:
        self._found = []
        self._check_states()
        self._check_steps()
        self._check_ends()
        self._expanded = self.counters.expanded
        return self._found

    def _add_finding(self, prop: Property, state: int, cause: int = LOST) -> None:
        depth = int(self.graph.visits()["depth"][state]) + self.graph.steps.causes.all[cause][-1]
        self._found.append(Finding(depth, self.checker.order_of(prop), int(state), int(cause)))

    def _rows_of(self, states: Words) -> Words:
        with_messages = any(
            prop.speaks_of(AnyMessage, AllMessages) for prop in self.checker.properties
        )
        return self.graph.rows_of(states, with_messages=with_messages)

    def _check_states(self) -> None:
        states, self._queued = self.graph.queue(self._queued), self.counters.states
        of_states = [tally for _, tallies in self.checker.groups for tally in tallies]
        states = self.graph.to_check(states, of_states)
        for prop, row in self.checker.check_states(self._rows_of(states)) if len(states) else ():
            self._add_finding(prop, states[row])

    def _check_steps(self) -> None:
        """Check the steps that are newly enabled, and the new edges for refinements."""
        steps, self.graph.unchecked = self.graph.unchecked, []
        passed, self.graph.passed = self.graph.passed, 0
        self.checker.tallies[NO_EXCEPTION.name].count(np.full(passed, HOLDS))
        verdicts = self.checker.check_steps([outcome for _, _, outcome in steps])
        for row, prop in np.argwhere(verdicts == FAILS).tolist():
            state, cause, _ = steps[row]
            self._add_finding(self.checker.of_steps[prop].property, state, cause)
        for refines in self._refines if self._expanded < self.counters.expanded else ():
            self._check_edges(*refines)

    def _check_edges(
        self, prop: Refines, images: Numbering[Any], known: dict[tuple[int, int], bool]
    ) -> None:
        """Check that each new edge is a step of the simpler model.

        An initial state is checked as a step from ``None``.
        """
        graph = self.graph
        first, after, causes = graph.edges(self._expanded)
        expanded = graph.queue(self._expanded, self.counters.expanded)
        initial = expanded[graph.visits()["parent"][expanded] == expanded]
        before = expanded.repeat(np.diff(first))
        rows = graph.rows_of(np.concatenate([initial, before, after]))
        rows = rows[:, : len(graph.processes) + len(prop.over) - 1]
        which, first = distinct(rows)
        values = Combinations(prop.over, graph).values(rows[first])
        seen = np.array([images.of(prop.image(one)) for one in values])[which]
        begins, befores, afters = np.split(seen, [len(initial), len(initial) + len(before)])
        nothing = np.full(len(initial), images.of(None))
        pairs = np.column_stack([np.append(nothing, befores), np.append(begins, afters)])
        states, causes = np.append(initial, before), np.append(np.zeros_like(initial), causes)
        which, first = distinct(pairs)
        for number, pair in enumerate(map(tuple, pairs[first].tolist())):
            if pair not in known:
                known[pair] = prop.verdict(*map(images.all.__getitem__, pair))
                self.checker.tallies[prop.name].count(np.array([HOLDS if known[pair] else FAILS]))
            for edge in () if known[pair] else np.flatnonzero(which == number).tolist():
                self._add_finding(prop, states[edge], causes[edge])

    def _check_ends(self) -> None:
        """Report a deadlock if message loss can end a run in a state that ``may_end`` rejects."""
        graph = self.graph
        tally = self.checker.tallies.get(NO_DEADLOCK.name)
        ends = view(graph.struct.ends).copy()
        graph.struct.ends.count = 0
        if tally:
            tally.count(np.full(self.counters.expanded - self._expanded, HOLDS))
            for state in ends[distinct(graph.processes_in(ends))[1]].tolist():
                if deadlock_in(self.model, graph.at(state)):
                    return self._add_finding(NO_DEADLOCK, state)
        return None

    # --- The result -------------------------------------------------------------------------------

    def trace(self) -> Trace:
        """Return the steps to the nearest violation; none of them can be left out."""
        assert self.finding
        graph = self.graph
        prop = self.violated()
        *_, state, cause = self.finding
        self.checker.tallies[prop.name].holds = False
        path = graph.path_to(state)
        if prop is NO_DEADLOCK:
            return replace(path, violation=deadlock_in(self.model, path.final))
        if prop.speaks_of(AnyMessage, AllMessages):
            return replace(path, violation=self._violation_in_messages(prop, state, path))
        steps = path.steps + graph.steps_along([(state, cause)])
        return without_needless_sends(replay_steps(self.model, prop, path.initial, steps))

    def _violation_in_messages(self, prop: Property, state: int, path: Trace) -> Violation:
        """Describe a violation in a state, with the lost messages, which are not steps."""
        graph = self.graph
        *_, facts, messages = self._rows_of(np.array([state]))[0].tolist()
        sets = (graph.values_of(graph.tokens_of(number)) for number in (facts, messages))
        now = Now(dict(zip(graph.processes, path.final, strict=True)), *sets)
        violation = violation_in_state(self.model, prop, now)
        assert violation, "a violation that was found is reproducible"
        lost = tuple(one for one in not_arrived(path) if not among(one, now.messages))
        return (
            replace(violation, values={**violation.values, "lost messages": lost})
            if lost
            else violation
        )
