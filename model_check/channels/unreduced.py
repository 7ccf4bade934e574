"""The search without reductions, for the models to which they do not apply.

The reductions assume a network that may lose, duplicate and reorder any message, and properties
that more messages and facts cannot make true. Without these assumptions the messages in flight are
part of each state, and all states are explored (``graph``). The search is breadth first, so the
first violation found has a shortest counterexample.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from model_check.channels.deadlock import NO_DEADLOCK, deadlock_in, must_go_on
from model_check.channels.graph import LOST, Graph
from model_check.channels.interleaving import Interleaving
from model_check.channels.refinement import Refines
from model_check.channels.requirements import has_constraint
from model_check.channels.shared_memory import Threads
from model_check.channels.shrinking import minimised, not_arrived, taken_again
from model_check.core.arrays import Words, distinct
from model_check.core.errors import ModelError
from model_check.core.invariants import PropertyChecker, Tally
from model_check.core.limits import Monitor, Progress, peak_memory_bytes
from model_check.core.model import AnyModel
from model_check.core.properties import AllMessages, AnyMessage, Now, Property
from model_check.core.quantifiers import FAILS, HOLDS, Combinations
from model_check.core.reductions import NONE
from model_check.core.result import Coverage, Result
from model_check.core.trace import Trace, Violation, violation_in_state
from model_check.core.values import Numbering, among

STATES_AT_ONCE = 1 << 13
"""At most this many states are expanded before they are checked and the limits enforced."""


class Wrong(NamedTuple):
    """A violation of a property in a state, or by a step from it."""

    depth: int
    order: int
    """The index of the property among all."""
    state: int
    cause: int = LOST


class UnreducedSearch:
    """One exploration, breadth first by the steps that change a process."""

    def __init__(
        self,
        model: AnyModel,
        only: Collection[str],
        monitor: Monitor,
        *,
        with_facts: bool,
        with_edges: bool,
    ) -> None:
        """Check the properties named by ``only`` (all if empty), and all witnesses."""
        self.model, self._monitor = model, monitor
        self.progress = monitor.progress = Progress()
        kind = Interleaving if isinstance(model, Threads) else Graph
        with_edges |= any(isinstance(prop, Refines) for prop in model.properties())
        self.graph = kind(model, with_facts=with_facts, with_edges=with_edges)
        self.checker = PropertyChecker(model, self.graph, only=only, with_facts=with_facts)
        self.tallies = self.checker.tallies
        if must_go_on(model) and not only:
            self.tallies[NO_DEADLOCK.name] = Tally(NO_DEADLOCK)
        self._properties = [tally.property for tally in self.tallies.values()]
        self._refines = [
            (prop, Numbering[Any](), dict[tuple[int, int], bool]())
            for prop in self._properties
            if isinstance(prop, Refines)
        ]
        """Each refinement, with the simpler model's states and the verdicts on pairs of them."""
        self.wrong: list[Wrong] = []
        self._placed = self._expanded = self._ended = 0
        """How much of the graph has been checked."""

    def poll(self) -> None:
        """Report the progress, and enforce the limits."""
        self._monitor.announce(self.progress.doing)
        self._monitor.enforce_limits()

    def run(self) -> None:
        """Explore everything, or up to the nearest violation."""
        struct, progress, there_are_more = self.graph.struct, self.progress, True
        while there_are_more and not (self.wrong and min(self.wrong).depth <= struct.level):
            self.poll()
            try:
                with self._monitor.timing("expanding states, and asking the model"):
                    chunk = min(STATES_AT_ONCE, 32 + struct.expanded // 2)
                    there_are_more = self.graph.expand(chunk)
            except ModelError:  # it may be caused by an earlier violation
                self._check_states()
                if not self.wrong:
                    raise
                return
            with self._monitor.timing("checking properties"):
                self._check_states()
                self._check_steps()
                self._check_ends()
            self._expanded = struct.expanded
            progress.states, progress.queue = struct.placed, struct.placed - struct.expanded
            progress.depth = int(self.graph.arrays["depths"][self.graph.met(struct.placed - 1)[0]])
            progress.transitions = int(self.graph.arrays["counts"][::2].sum())
        self.graph.steps.values.refuse_changed()

    # --- Properties -------------------------------------------------------------------------------

    def _note(self, prop: Property, state: int, cause: int = LOST) -> None:
        depth = int(self.graph.arrays["depths"][state]) + self.graph.steps.causes.all[cause][-1]
        self.wrong.append(Wrong(depth, [*self.tallies].index(prop.name), int(state), int(cause)))

    def _rows_of(self, states: Words) -> Words:
        with_messages = any(prop.speaks_of(AnyMessage, AllMessages) for prop in self._properties)
        return self.graph.rows_of(states, with_messages=with_messages)

    def _check_states(self) -> None:
        states, self._placed = self.graph.met(self._placed), self.graph.struct.placed
        for prop, row in self.checker.check_states(self._rows_of(states)) if len(states) else ():
            self._note(prop, states[row])

    def _check_steps(self) -> None:
        """Check the steps that are newly enabled, and the new edges for refinements."""
        steps, self.graph.unchecked = self.graph.unchecked, []
        verdicts = self.checker.check_steps([came for *_, came in steps])
        for row, prop in np.argwhere(verdicts == FAILS).tolist():
            place, cause, _ = steps[row]
            self._note(self.checker.of_steps[prop].property, self.graph.met(place)[0], cause)
        for refines in self._refines:
            self._check_edges(*refines)

    def _check_edges(
        self, prop: Refines, images: Numbering[Any], known: dict[tuple[int, int], bool]
    ) -> None:
        """Check that each new edge is a step of the simpler model.

        An initial state follows ``None``.
        """
        graph = self.graph
        first, after, causes = graph.edges(self._expanded)
        expanded = self.graph.met(self._expanded)[: len(first) - 1]
        initial = expanded[graph.arrays["before"][expanded] == expanded]
        before = expanded.repeat(np.diff(first))
        rows = graph.rows_of(np.concatenate([initial, before, after]))
        rows = rows[:, : len(graph.processes) + len(prop.over) - 1]
        which, first = distinct(rows)
        values = Combinations(prop.over, graph, None).values(rows[first])
        seen = np.array([images.of(prop.image(one)) for one in values])[which]
        begins, befores, afters = np.split(seen, [len(initial), len(initial) + len(before)])
        nothing = np.full(len(initial), images.of(None))
        pairs = np.column_stack([np.append(nothing, befores), np.append(begins, afters)])
        states, causes = np.append(initial, before), np.append(np.zeros_like(initial), causes)
        which, first = distinct(pairs)
        for number, pair in enumerate(map(tuple, pairs[first].tolist())):
            if pair not in known:
                known[pair] = prop.verdict(*map(images.all.__getitem__, pair))
                self.tallies[prop.name].count(np.array([HOLDS if known[pair] else FAILS]))
            for edge in () if known[pair] else np.flatnonzero(which == number).tolist():
                self._note(prop, states[edge], causes[edge])

    def _check_ends(self) -> None:
        """Check ``may_end`` in the states in which no step is required after all losses."""
        graph, tally = self.graph, self.tallies.get(NO_DEADLOCK.name)
        ends, self._ended = (
            graph.arrays["ends"][self._ended : graph.struct.ended],
            graph.struct.ended,
        )
        if tally:
            tally.count(np.full(graph.struct.expanded - self._expanded, HOLDS))
            for state in ends[distinct(graph.processes_in(ends))[1]].tolist():
                if deadlock_in(self.model, graph.at(state)):
                    return self._note(NO_DEADLOCK, state)
        return None

    # --- What is told -----------------------------------------------------------------------------

    def trace(self) -> Trace:
        """Return the steps to the nearest violation; none of them can be left out."""
        _, order, state, cause = min(self.wrong)
        graph, prop = self.graph, self._properties[order]
        self.tallies[prop.name].holds = False
        way = graph.way_to(state)
        if prop is NO_DEADLOCK:
            return replace(way, violation=deadlock_in(self.model, way.final))
        if prop.speaks_of(AnyMessage, AllMessages):
            return replace(way, violation=self._violation_in_messages(prop, state, way))
        steps = way.steps + graph.steps_along([(state, cause)])
        return minimised(taken_again(self.model, prop, way.initial, steps))

    def _violation_in_messages(self, prop: Property, state: int, way: Trace) -> Violation:
        """Describe a violation in a state, with the lost messages, which are not steps."""
        graph, (*_, facts, messages) = self.graph, self._rows_of(np.array([state]))[0].tolist()
        sets = (graph.values_of(graph.tokens_of(number)) for number in (facts, messages))
        now = Now(dict(zip(graph.processes, way.final, strict=True)), *sets)
        violation = violation_in_state(self.model, prop, now)
        assert violation, "a violation that was found is reproducible"
        lost = tuple(one for one in not_arrived(way) if not among(one, now.messages))
        return (
            replace(violation, values={**violation.values, "lost on the way": lost})
            if lost
            else violation
        )

    def result(self, **found: Any) -> Result:
        """Return the counts of this search, together with the fields of a verdict."""
        graph, steps, states = self.graph, self.graph.steps, self.progress.states
        often = graph.arrays["counts"][: 2 * len(steps.causes)].reshape(-1, 2).tolist()
        fresh = np.bincount(graph.arrays["by"][graph.met()[:states]], minlength=len(often))
        fired, new, moves = Counter[str](), Counter[str](), 0
        for cause, (count, changing), first in [*zip(steps.causes, often, fresh, strict=False)][1:]:
            kind, _ = steps.about(*cause[1:3])
            fired[kind] += changing
            new[kind] += int(first)
            moves += count * cause[-1]
        recorded = np.unique(graph.states.all()[:, -1]).tolist()
        facts = graph.values_of({fact for number in recorded for fact in graph.tokens_of(number)})
        outside = int(graph.is_outside(graph.met()[:states]).sum())
        last = graph.met()[states - 1 :][: found["result"] in ("stopped", "interrupted")]
        last_rows = graph.rows_of(last, with_messages=True) if len(last) else ()
        return Result(
            model=self.model,
            reductions=NONE,
            states=states - outside,
            outside=outside if has_constraint(self.model) else None,
            transitions=self.progress.transitions,
            moves=moves,
            depth=found["trace"].length if found.get("trace") else self.progress.depth,
            seconds=self._monitor.elapsed(),
            spec_evaluations=steps.evaluator.count,
            peak_memory_bytes=peak_memory_bytes(),
            bytes_per_state=graph.size_bytes() / max(states, 1),
            spent=dict(self._monitor.spent),
            tallies=tuple(tally.look_at_all(facts) for tally in self.tallies.values()),
            coverage=tuple(
                Coverage(kind=kind, evaluated=evaluated, fired=fired[kind], fresh=new[kind])
                for kind, evaluated in steps.evaluator.by_kind.items()
            ),
            last=graph.at(last[0]) if len(last) else (),
            under_way=sum(len(graph.tokens_of(row[-1])) for row in last_rows),
            **found,
        )
