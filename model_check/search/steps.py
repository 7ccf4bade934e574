"""The steps of one process, each taken once, with every value in them numbered."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from model_check.complaints import actions_of, number_of, outcomes_of
from model_check.content import Numbering
from model_check.engine.purity import refuse_impure, repeats, steady_actions_of
from model_check.errors import ModelError, beginning_of
from model_check.model import AnyModel, AnyOutcome
from model_check.search.deadlock import must_happen

Key = TypeVar("Key", bound=Hashable)


class Numbered(dict[Key, int]):
    """Numbers for what is made of numbers, by the order in which it is looked up."""

    def __init__(self, *first: Key) -> None:
        super().__init__({key: number for number, key in enumerate(first)})
        self.all = [*first]

    def __missing__(self, key: Key) -> int:
        number = self[key] = len(self.all)
        self.all.append(key)
        return number


Cause = tuple[int, int | None, int, int, tuple[tuple[int, int], ...], bool]
"""What an edge stands for, whatever the state in which it begins.

The place of the process, and that of the sender if a message arrives; the action or the message;
which of the outcomes it is; what it sends to which place; does it change the process, or fail to?
"""


@dataclass(slots=True)
class Taken:
    """One outcome of a step."""

    cause: int
    after: int
    facts: int
    unjudged: AnyOutcome | str | None
    """The outcome, or how the step fails, until it is possible somewhere."""


class Steps:
    """What a model has been asked so far."""

    def __init__(self, model: AnyModel, *, with_facts: bool) -> None:
        self._model, self._with_facts = model, with_facts
        self._place_of = {process: place for place, process in enumerate(model.processes)}
        self.values = Numbering[Any]()
        """States, messages, actions and facts."""
        self.number = partial(number_of, self.values)
        """That of a state, a message, an action or a fact, after what it is."""
        self.sets = Numbered[tuple[int, ...]](())
        """Of facts, and of messages under way."""
        self.causes = Numbered[Cause]((-1, None, -1, 0, (), False))
        """The first one is that of an edge that is no step: a message is lost, or nothing."""
        self.count = 0
        """How many steps were taken."""
        self.evaluated = defaultdict(int, dict.fromkeys(model.kinds(), 0))
        """The same by kind."""
        self._about: dict[tuple[bool, int], tuple[str, bool]] = {}
        self._known: dict[tuple[int, ...], list[Taken]] = {}

    def about(self, source: int | None, what: int) -> tuple[str, bool]:
        """The kind of an action or a message; and does a run go on because it is possible?"""
        key, model = (source is None, what), self._model
        if key not in self._about:
            value = self.values.all[what]
            kind = model.kind_of_action(value) if source is None else model.kind_of_message(value)
            self._about[key] = kind, must_happen(model, source, value)
        return self._about[key]

    def actions(self, place: int, state: int) -> list[Taken]:
        """What a process can do by itself in a state."""
        if (place, state) not in self._known:
            model, ask = self._model, steady_actions_of if repeats(self.count) else actions_of
            offered = ask(model, model.processes[place], self.values.all[state])
            try:
                numbers = [self.number("an action", action) for action in offered]
            except ModelError as error:
                raise error.at(beginning_of(model.actions)) from None
            every = (self._taken(place, state, None, action) for action in numbers)
            self._known[place, state] = [taken for some in every for taken in some]
        return self._known[place, state]

    def delivery(self, *key: int) -> list[Taken]:
        """What may come of a message; by the place and state of its receiver, and its sender."""
        if key not in self._known:
            self._known[key] = self._taken(*key)
        return self._known[key]

    def came(
        self, place: int, before: Any, source: int | None, what: int
    ) -> list[AnyOutcome] | str:
        """Ask the model what may come of a step."""
        model, (kind, _) = self._model, self.about(source, what)
        self.count += 1
        self.evaluated[kind] += 1
        process, value = model.processes[place], self.values.all[what]
        call: tuple[Any, ...] = model.act, process, before, value
        if source is not None:
            call = model.deliver, process, before, model.processes[source], value
        outcomes = outcomes_of(model.processes, *call)
        if not isinstance(outcomes, str):
            for _ in range(repeats(self.count)):
                refuse_impure(model, kind, outcomes, *call)
        return outcomes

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
