"""Check a liveness property: it holds unless a fair run never reaches its goal.

The verdict "holds" would be vacuous where no fair run exists. So it is given only if every
reachable state can be extended to a fair run (machine closure; Abadi and Lamport, 1991).
"""

from collections.abc import Iterator, Sequence, Set
from dataclasses import replace
from itertools import chain

import numpy as np

from model_check.core.arrays import Words
from model_check.core.values import among
from model_check.liveness.fair_cycles import FairCycles, Lasso
from model_check.liveness.fairness import (
    STRONG,
    WEAK,
    Assumption,
    Fairness,
    assumptions_of,
    default_unit,
)
from model_check.liveness.fairness_labels import Labels
from model_check.liveness.goal_progress import dead_end
from model_check.liveness.goals_unreduced import Case, Failure, States
from model_check.model.temporal import Eventually, StepGroup
from model_check.reporting.result import DeadEnd, Possible
from model_check.reporting.trace import Trace
from model_check.runs.shrinking import not_arrived
from model_check.unreduced.graph import LOST


class LivenessCheck:
    """One liveness property on the graph of an exhausted search."""

    def __init__(self, states: States, labels: Labels, goal: Eventually) -> None:
        self._states, self._labels, self._goal = states, labels, goal
        self._assumptions = assumptions_of(goal, states.graph)
        self._cases = [(one, [*states.cases(goal, one)]) for one in states.failures(goal)]

    def run(self) -> tuple[Possible, DeadEnd | None]:
        """Return the result, and a violation with a shortest stem if there is one."""
        states, goal, assumptions = self._states, self._goal, self._assumptions
        lassos = (
            (cycles.lasso(case.asking & cycles.leads), case, failure)
            for failure, case, cycles in self._violations(assumptions)
        )
        shortest = min(lassos, key=lambda found: found[0].length, default=None)
        undecided = "" if shortest else self._without_fair_run(assumptions)
        described = (self._fairness(failure, assumptions).describe() for failure, _ in self._cases)
        result = Possible(
            name=goal.name,
            judged=len(states.depths) * len(goal.down),
            applicable=sum(int(case.asking.sum()) for _, cases in self._cases for case in cases),
            holds=not shortest and not undecided,
            in_the_end=True,
            assumptions=tuple(dict.fromkeys(chain(*described))),
            undecided=undecided,
        )
        return result, self._report(*shortest) if shortest else None

    def _fairness(self, failure: Failure, assumptions: Sequence[Assumption]) -> Fairness:
        return Fairness(self._states.graph, self._labels, self._goal, failure, assumptions)

    def _violations(
        self, assumptions: Sequence[Assumption]
    ) -> Iterator[tuple[Failure, Case, FairCycles]]:
        """Yield each case in which ``asked`` holds and a fair run then never reaches the goal."""
        states = self._states
        for failure, cases in self._cases:
            fairness = self._fairness(failure, assumptions)
            for case in cases:
                region = states.inside if self._goal.for_good else states.inside & ~case.reached
                cycles = FairCycles(states, fairness, region, wanted=~case.reached)
                if (case.asking & cycles.leads).any():
                    yield failure, case, cycles

    def _without_fair_run(self, assumptions: Sequence[Assumption]) -> str:
        """Name a state from which no fair run continues, if there is one."""
        states = self._states
        for failure, _ in self._cases:
            cycles = FairCycles(states, self._fairness(failure, assumptions), states.inside)
            if (stuck := states.inside & ~cycles.leads).any():
                where = states.describe(int(stuck.argmax()))
                return f"no fair run{states.within_bounds} continues from {where}"
        return ""

    def _report(self, lasso: Lasso, case: Case, failure: Failure) -> DeadEnd:
        states, goal = self._states, self._goal
        prefix, loop = states.path_to(lasso.start), states.steps_along(lasso.cycle)
        steps = (*prefix.steps, *states.steps_along(lasso.stem), *loop)
        trace = replace(prefix, steps=steps, loop=len(loop), asked_after=len(prefix.steps))
        notes = [
            *states.arguments(lasso.entry, goal),
            undelivered := _undelivered(trace),
            f"the property is {goal.formula}",
            (remedy := self._remedy())
            or "no additional fairness of actions or deliveries makes it hold",
        ]
        if not remedy and (neglected := self._neglected(lasso, failure)):
            notes.append(f"only this run is excluded by strong fairness of {'; '.join(neglected)}")
        elif not remedy and undelivered:
            notes.append("to exclude this run, the channel has to deliver that message")
        summary = "this fair run repeats its cycle forever" if loop else "this fair run stops here"
        return dead_end(goal, case.value, trace, failure.down, summary, [*filter(None, notes)])

    # --- Which further assumption would exclude a violation -------------------------------------

    def _remedy(self) -> str:
        """Describe the weakest additional fairness that makes the property hold, if any."""
        steps, unit = self._states.graph.steps, default_unit(self._states.graph)
        causes = [(source, event) for _, source, event, *_ in steps.causes.all[1:]]
        actions = frozenset(steps.about(*cause)[0] for cause in causes if cause[0] is None)
        every = frozenset(steps.about(*cause)[0] for cause in causes)
        ladder = [(how, per, actions) for per in (unit, "action") for how in (WEAK, STRONG)]
        for how, per, candidates in dict.fromkeys([*ladder, (STRONG, "action", every)]):
            if any(self._violations(self._with(how, per, kinds := candidates))):
                continue
            for kind in sorted(candidates):
                if not any(self._violations(self._with(how, per, kinds - {kind}))):
                    kinds -= {kind}
            if not self._without_fair_run(enough := self._with(how, per, kinds)):
                return f"it holds if you also assume {enough[-1]}: {', '.join(sorted(kinds))}"
        return ""

    def _with(self, strength: int, per: str, kinds: Set[str]) -> list[Assumption]:
        """Return the assumptions, extended by fairness of the steps of these kinds."""
        model = self._states.graph.model
        group = StepGroup(
            actions=lambda action: model.kind_of_action(action) in kinds,
            messages=lambda sent: model.kind_of_message(sent.message) in kinds,
            per=per,
        )
        return [*self._assumptions, Assumption(strength, group)]

    def _neglected(self, lasso: Lasso, failure: Failure) -> list[str]:
        """Return the actions that are enabled somewhere on a cycle, but never taken on it."""
        states, steps = self._states, self._states.graph.steps

        def actions(edges: Words) -> set[tuple[int, int]]:
            labels = (self._labels.all[n] for n in self._labels.of_edges[edges].tolist())
            numbers = {label.cause for label in labels if not label.stutters} - {LOST}
            causes = (steps.causes.all[n] for n in numbers if failure.allows[n])
            return {(position, event) for position, source, event, *_ in causes if source is None}

        visited = [lasso.entry, *states.after[lasso.cycle]]
        enabled = np.concatenate([np.arange(*states.first[s : s + 2]) for s in visited])
        neglected = actions(enabled) - actions(np.array(lasso.cycle, np.int64))
        return sorted({states.graph.model.show(steps.values[event]) for _, event in neglected})


def _undelivered(trace: Trace) -> str:
    """Name the messages that a cycle sends but never delivers, or that a last state has lost."""
    model, loop = trace.model, trace.steps[len(trace.steps) - trace.loop :]
    sent = [(step.process, *one) for step in loop if step.outcome for one in step.outcome.sends]
    delivered = [(step.source, step.process, step.message) for step in loop]
    lost = [one for one in sent if not among(one, delivered)] if loop else not_arrived(trace)
    names = dict.fromkeys(f"{model.show(event)} to {model.name_of(to)}" for _, to, event in lost)
    return f"never delivered: {'; '.join(names)}" if names else ""
