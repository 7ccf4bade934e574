"""One run of a model, chosen step by step: what is possible now, and what is wrong already."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from copy import copy
from typing import Any, NamedTuple, Self

from model_check.claims import NO_EXCEPTION, Now
from model_check.complaints import actions_of
from model_check.content import Content, among
from model_check.model import AllMessages, AnyMessage, AnyModel, AnyStep, Property
from model_check.refines import Refines
from model_check.search.deadlock import NO_DEADLOCK, clash_of_end, must_go_on, must_happen
from model_check.search.network import Network
from model_check.search.trace import (
    Clash,
    Trace,
    TraceStep,
    clash_of_state,
    clash_of_step,
    clash_of_values,
    steps_of,
)


class Choice(NamedTuple):
    """A step that is possible."""

    step: TraceStep
    has_arrived: bool = False
    """Has its message arrived before?"""


class Path:
    """The states along one run, and the messages that may still arrive."""

    def __init__(
        self,
        model: AnyModel,
        initial: Sequence[Any] = (),
        claims: Sequence[Property] | None = None,
    ) -> None:
        """Begin in this initial state of the model, or in the first, and judge it.

        Without ``claims``, all that the model makes are judged.
        """
        self.model = model
        self.initial = tuple(initial or next(iter(model.initial_states())))
        self.states = list(self.initial)
        self.network = Network(model)
        self.facts: dict[Content, Any] = {}
        self.steps: list[TraceStep] = []
        self.clashes: dict[str, tuple[int, Clash]] = {}
        """The violated claims by name, each with the number of steps until then."""
        self.claims = claims_of(model) if claims is None else claims
        self._known: list[dict[Content | None, list[TraceStep]]] = [{} for _ in self.states]
        """What each process can do as it is now: with a message, or by itself."""
        self._images: dict[str, tuple[Any, ...]] = {}
        """Where each model is that this one refines."""
        self._judge(None)

    def copy(self) -> Self:
        """The same run, to be continued in another way."""
        twin = copy(self)
        for name in ("states", "facts", "steps", "clashes", "_known", "_images"):
            setattr(twin, name, copy(getattr(self, name)))
        twin.network = self.network.copy()
        return twin

    @property
    def clash(self) -> Clash | None:
        """The first violation."""
        return next((clash for _, clash in self.clashes.values()), None)

    # --- What is possible -----------------------------------------------------------------------

    def choices(self) -> list[Choice]:
        """Every possible step, always in the same order: actions, then messages as sent."""
        found = [Choice(step) for step in self._actions()]
        for source, target, message, has_arrived in self.network.arriving():
            known, key = self._known[self.model.processes.index(target)], Content((source, message))
            if key not in known:
                known[key] = self.steps_of(target, source, message)
            found += [Choice(step, has_arrived) for step in known[key]]
        return [choice for choice in found if self.has_room(choice.step)]

    def _actions(self) -> Iterator[TraceStep]:
        for process, state, known in zip(
            self.model.processes, self.states, self._known, strict=True
        ):
            if None not in known:
                offered = actions_of(self.model, process, state)
                known[None] = [
                    s for action in offered for s in self.steps_of(process, None, action)
                ]
            yield from known[None]

    def state_of(self, process: int) -> Any:
        return self.states[self.model.processes.index(process)]

    def steps_of(self, process: int, source: int | None, what: object) -> list[TraceStep]:
        """All that an action, or a message from ``source``, may do in the present state."""
        return steps_of(self.model, process, self.state_of(process), source, what)

    def again(self, step: TraceStep) -> TraceStep | None:
        """The same choice as in a step of another run, if it can be made now."""
        if step.source is None:
            offered = actions_of(self.model, step.process, self.state_of(step.process))
            is_possible = among(step.action, offered)
        else:
            is_possible = self.network.may_arrive(step.source, step.process, step.message)
        steps = self.steps_of(step.process, step.source, step.what) if is_possible else []
        return next(
            (s for s in steps if s.alternative == step.alternative and self.has_room(s)), None
        )

    def has_room(self, step: TraceStep) -> bool:
        """Can all be sent that a step sends, or must it wait?"""
        return self.network.has_room(step.process, step.outcome.sends if step.outcome else ())

    def does_something(self, step: TraceStep) -> bool:
        """Does a step change a process, send something new, or fail?"""
        sends = step.outcome.sends if step.outcome else ()
        return step.moves or any(self.network.is_new(step.process, *send) for send in sends)

    def records(self, step: TraceStep) -> bool:
        """Does a step record a new fact?"""
        return any(
            Content(f) not in self.facts for f in (step.outcome.facts if step.outcome else ())
        )

    def deadlock(self) -> Clash | None:
        """Does the run end here if every message is lost that may be, and is that wrong?"""
        steps = [
            step
            for step in self._actions()
            if must_happen(self.model, None, step.action)
            and (step.moves or (step.outcome and step.outcome.sends) or self.records(step))
        ]
        for source, target, message in self.network.certain():
            steps += self.steps_of(target, source, message)
        return None if any(map(self.has_room, steps)) else clash_of_end(self.model, self.states)

    # --- Going on -------------------------------------------------------------------------------

    def take(self, step: TraceStep) -> None:
        """Go on by a step, and judge every claim on what it has changed."""
        self.steps.append(step)
        if step.source is not None:
            self.network.arrive(step.source, step.process, step.message)
        if step.outcome is not None:
            place = self.model.processes.index(step.process)
            if step.outcome.state is not self.states[place]:
                self.states[place], self._known[place] = step.outcome.state, {}
            self.network.send(step.process, step.outcome.sends)
            self.facts |= {Content(fact): fact for fact in step.outcome.facts}
        self._judge(step)

    def trace(self) -> Trace:
        """The run so far, with the claim that was violated last, if one was."""
        last = max(self.clashes.values(), key=lambda found: found[0], default=None)
        return Trace(
            model=self.model,
            initial=self.initial,
            steps=tuple(self.steps),
            clash=last[1] if last else None,
        )

    def moments(self, claim: Property) -> Iterator[Now]:
        """What a claim is judged of now; there are several if messages may have been lost."""
        now = Now(dict(zip(self.model.processes, self.states, strict=True)), [*self.facts.values()])
        if not claim.speaks_of(AnyMessage, AllMessages):
            return iter([now])
        return (now._replace(messages=messages) for messages in self.network.under_way())

    def _judge(self, step: TraceStep | None) -> None:
        """Judge what a step has changed; all of the first state."""
        is_new = step is None or bool(step.outcome and (step.moves or step.outcome.facts))
        for claim in self.claims:
            if claim.name in self.clashes:
                continue
            clash = None
            if claim is NO_DEADLOCK:
                clash = self.deadlock()
            elif isinstance(claim.over[0], AnyStep):
                clash = clash_of_step(claim, step) if step else None
            elif isinstance(claim, Refines):
                before = self._images.get(claim.name)
                (values,) = next(self.moments(claim)).combinations(claim.over)
                after = self._images[claim.name] = claim.image(values)
                clash = (
                    None
                    if claim.verdict(before, after)
                    else clash_of_values(claim, (before, after))
                )
            elif is_new or claim.speaks_of(AnyMessage, AllMessages):
                clashes = (clash_of_state(self.model, claim, now) for now in self.moments(claim))
                clash = next(filter(None, clashes), None)
            if clash:
                self.clashes[claim.name] = len(self.steps), clash


def claims_of(model: AnyModel, only: Collection[str] = ()) -> list[Property]:
    """All that is claimed of each run of a model, or these properties alone."""
    properties = [p for p in model.properties() if not only or p.name in only]
    return [NO_EXCEPTION, *properties, *[NO_DEADLOCK] * (must_go_on(model) and not only)]
