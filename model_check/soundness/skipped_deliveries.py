"""Evaluate the deliveries that a search skips: those of dropped and of merged messages.

Each must have the effect of its representative, or none, and the same verdicts of all action
properties. ``read_sets`` lets one delivery stand for all that must have the same result.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from typing import Any

from model_check.core.model_calls import outcomes_of
from model_check.core.properties import Property, Witness
from model_check.core.reductions import SideConditionFailure
from model_check.core.transitions import OBSOLETE, Transitions
from model_check.core.values import Content, same
from model_check.soundness.read_sets import Argument, Pairs, ReadSets

NO_EFFECT = "an obsolete message has no effect"
SAME_EFFECT = "a message and its representative have the same effect"


class Delivery:
    """What a process does with a message."""

    def __init__(
        self, transitions: Transitions, state: object, token: int, message: object
    ) -> None:
        source, p, _ = transitions.tokens[token]
        call = transitions.table.call_of(p, state, source, message)
        outcomes = outcomes_of(transitions.processes, *call)
        self.effects: set[object] = {outcomes} if isinstance(outcomes, str) else set()
        """The error, or of each outcome that does anything: any new state, messages and facts."""
        self.steps: list[tuple[bool, Sequence[object]]] = []
        """For each outcome, whether it changes the process, and the arguments of properties."""
        for outcome in () if isinstance(outcomes, str) else outcomes:
            moves = not same(outcome.state, state)
            facts = outcome.facts if transitions.table.with_facts else ()
            if moves or outcome.sends or facts:
                added = (frozenset(map(Content, values)) for values in (outcome.sends, facts))
                self.effects.add((moves and Content(outcome.state), *added))
            if outcome.step:
                self.steps.append((moves, outcome.step))

    def findings(self, prop: Property) -> set[tuple[bool, bool]]:
        """Return the verdicts that violate a property or reach a witness, as ``steps`` do."""
        found = set()
        for moves, step in self.steps:
            verdict = prop.verdict(*step)
            if verdict is False or (verdict and isinstance(prop, Witness)):
                found.add((moves, verdict))
        return found


class SkippedDeliveries:
    """Verifies the deliveries that a search skips, and collects the failures."""

    def __init__(
        self, transitions: Transitions, properties: Sequence[Property], poll: Callable[[], None]
    ) -> None:
        self._transitions, self._properties, self._poll = transitions, properties, poll
        self.failures: dict[str, SideConditionFailure] = {}
        """The first failure of each condition."""
        self.hidden: dict[str, SideConditionFailure] = {}
        """For each witness that only a skipped delivery reaches, what fails if it was missed."""

    def verify(self, read_sets: ReadSets, pairs: Pairs) -> Iterator[tuple[Pairs, int]]:
        """Verify some pairs of a state and a message. Yield the skipped ones, with what is kept.

        Properties read far less than rules. So they are evaluated once for all the deliveries whose
        steps have the same pattern, whatever the rules have read to get there.
        """
        by_pattern = defaultdict[tuple[int, object], list[Any]](list)
        for case, found in read_sets.cases(partial(self._evaluate, read_sets), pairs):
            self._poll()
            if found:
                kept, has_same_effects, pattern = found
                if not has_same_effects:
                    self._fail(case, kept)
                by_pattern[kept, pattern] += case.products
                yield case, kept
        for (kept, _), products in by_pattern.items():
            self._verify_verdicts(read_sets, Pairs(products), kept)

    def _evaluate(
        self, read_sets: ReadSets, state: Argument, message: Argument
    ) -> tuple[int, bool, object] | None:
        """Return what is kept of a message, whether it has the same effects, and their steps."""
        kept = self._transitions.replacement(state.value, message.number, message.value)
        if kept is None:
            return None
        own, *other = deliveries = self._deliveries(kept, state, message)
        has_same_effects = own.effects == (other[0].effects if other else set())
        return kept, has_same_effects, read_sets.pattern(tuple((*one.steps,) for one in deliveries))

    def _deliveries(self, kept: int, state: Argument, message: Argument) -> list[Delivery]:
        """Deliver a message, and its representative if it has one."""
        deliver = partial(Delivery, self._transitions, state.value)
        own = deliver(message.number, message.value)
        return (
            [own] if kept == OBSOLETE else [own, deliver(kept, self._transitions.tokens[kept][2])]
        )

    def _verify_verdicts(self, read_sets: ReadSets, pairs: Pairs, kept: int) -> None:
        deliveries = cache(partial(self._deliveries, kept))

        def findings(prop: Property, state: Argument, message: Argument) -> tuple[Any, Any]:
            own, *other = deliveries(state, message)
            read_sets.forget()
            return own.findings(prop), other[0].findings(prop) if other else set()

        for prop in self._properties:
            self._poll()
            for case, (own, other) in read_sets.cases(partial(findings, prop), pairs):
                if own == other:
                    continue
                if other <= own and all(verdict for _, verdict in own - other):
                    claim = f"no dropped or merged message reaches the witness {prop.name}"
                    self.hidden.setdefault(prop.name, _failure(claim, case))
                else:
                    self._fail(case, kept, prop.name)

    def _fail(self, case: Pairs, kept: int, suspect: str = "") -> None:
        claim = NO_EFFECT if kept == OBSOLETE else SAME_EFFECT
        self.failures.setdefault(claim, _failure(claim, case, suspect))


def _failure(claim: str, case: Pairs, suspect: str = "") -> SideConditionFailure:
    state, message = case.first
    return SideConditionFailure("obsolete", claim, state.number, message.number, suspect)
