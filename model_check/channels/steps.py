"""The memoised steps of single processes, with every value interned."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from model_check.channels.deadlock import must_happen
from model_check.core.calls import number_of
from model_check.core.errors import ModelError, beginning_of
from model_check.core.model import AnyModel, AnyOutcome
from model_check.core.values import Numbering
from model_check.soundness.purity import RepeatingEvaluator

Key = TypeVar("Key", bound=Hashable)


class Numbered(dict[Key, int]):
    """Interns keys that are made of numbers, in the order in which they are looked up."""

    def __init__(self, *first: Key) -> None:
        super().__init__({key: number for number, key in enumerate(first)})
        self.all = [*first]

    def __missing__(self, key: Key) -> int:
        number = self[key] = len(self.all)
        self.all.append(key)
        return number


Cause = tuple[int, int | None, int, int, tuple[tuple[int, int], ...], bool]
"""The label of an edge, independent of the state in which it begins.

Its fields are: the position of the process; that of the sender, for a delivery; the action or the
message; the index of the outcome; the messages sent, with their targets; and whether the step
changes the process or raises.
"""


@dataclass(slots=True)
class Taken:
    """One outcome of a step."""

    cause: int
    after: int
    facts: int
    unchecked: AnyOutcome | str | None
    """The outcome or the error, until the step is first enabled."""


class Steps:
    """The cache of the steps that have been evaluated so far."""

    def __init__(self, model: AnyModel, *, with_facts: bool) -> None:
        self._model, self._with_facts = model, with_facts
        self._place_of = {process: place for place, process in enumerate(model.processes)}
        self.values = Numbering[Any]()
        """States, messages, actions and facts."""
        self.number = partial(number_of, self.values)
        """Interns a value; the first argument names its role, for error messages."""
        self.sets = Numbered[tuple[int, ...]](())
        """The interned sets of facts, and of messages in flight."""
        self.causes = Numbered[Cause]((-1, None, -1, 0, (), False))
        """The first cause labels edges that are not steps: a lost message, or stuttering."""
        self.evaluator = RepeatingEvaluator(model)
        self._about: dict[tuple[bool, int], tuple[str, bool]] = {}
        self._known: dict[tuple[int, ...], list[Taken]] = {}

    def about(self, source: int | None, what: int) -> tuple[str, bool]:
        """Return the kind of an action or a message, and whether it prevents a run from ending."""
        key, model = (source is None, what), self._model
        if key not in self._about:
            value = self.values.all[what]
            kind = model.kind_of_action(value) if source is None else model.kind_of_message(value)
            self._about[key] = kind, must_happen(model, source, value)
        return self._about[key]

    def actions(self, place: int, state: int) -> list[Taken]:
        """Return the outcomes of all actions of a process in a state."""
        if (place, state) not in self._known:
            model = self._model
            offered = self.evaluator.actions(model.processes[place], self.values.all[state])
            try:
                numbers = [self.number("an action", action) for action in offered]
            except ModelError as error:
                raise error.at(beginning_of(model.actions)) from None
            every = (self._taken(place, state, None, action) for action in numbers)
            self._known[place, state] = [taken for some in every for taken in some]
        return self._known[place, state]

    def delivery(self, *key: int) -> list[Taken]:
        """Return the outcomes of a delivery, given receiver, its state, sender and message."""
        if key not in self._known:
            self._known[key] = self._taken(*key)
        return self._known[key]

    def came(
        self, place: int, before: Any, source: int | None, what: int
    ) -> list[AnyOutcome] | str:
        """Evaluate a step, and return its outcomes or its error."""
        model, (kind, _) = self._model, self.about(source, what)
        process, value = model.processes[place], self.values.all[what]
        call: tuple[Any, ...] = model.act, process, before, value
        if source is not None:
            call = model.deliver, process, before, model.processes[source], value
        return self.evaluator.outcomes(kind, *call)

    def _taken(self, place: int, state: int, source: int | None, what: int) -> list[Taken]:
        before = self.values.all[state]
        outcomes = self.came(place, before, source, what)
        if isinstance(outcomes, str):
            return [Taken(self.causes[place, source, what, 0, (), True], state, 0, outcomes)]
        taken, number = [], self.number
        try:
            for i, outcome in enumerate(outcomes):
                after = state if outcome.state is before else number("a state", outcome.state)
                sends = self._numbers(outcome.sends) if outcome.sends else ()
                cause = self.causes[place, source, what, i, sends, after != state]
                facts = 0
                if outcome.facts and self._with_facts:
                    facts = self.sets[(*sorted({number("a fact", f) for f in outcome.facts}),)]
                taken.append(Taken(cause, after, facts, outcome))
        except ModelError as error:
            error.at(beginning_of(self._model.act if source is None else self._model.deliver))
            raise
        return taken

    def _numbers(self, sends: Iterable[tuple[int, Any]]) -> tuple[tuple[int, int], ...]:
        return tuple((self._place_of[to], self.number("a message", m)) for to, m in sends)
