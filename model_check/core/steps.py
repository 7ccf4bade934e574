"""Evaluate the steps of a model, with every value interned. All searches use this table."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from model_check.core.errors import ModelError, definition_of
from model_check.core.kernel import lib
from model_check.core.model import AnyCoreModel, AnyOutcome
from model_check.core.model_calls import (
    initial_facts_of,
    outcomes_of,
    reject_incomparable,
    reject_unhashable,
)
from model_check.core.values import Numbering

Effect = tuple[int, list[tuple[int, int]], list[int], AnyOutcome | str]
"""An outcome in numbers: the next state, the messages with the positions of their receivers, and
the facts. Last comes the outcome itself, or the error of a step that fails and has no effect."""


class Steps:
    """The interned values of one search, and the number of evaluated steps of each kind."""

    def __init__(self, model: AnyCoreModel, *, with_facts: bool = True) -> None:
        self.model = model
        self.with_facts = with_facts
        self.processes = tuple(model.processes)
        self.position = {process: p for p, process in enumerate(self.processes)}
        self.numbering = Numbering[Any]()
        self.values = self.numbering.all
        """States, messages, facts and actions, by number."""
        self.count = 0
        self.by_kind = defaultdict(int, dict.fromkeys(model.kinds(), 0))
        self.kinds: dict[str, int] = {}
        """The numbers under which a kernel counts the kinds of steps."""

    def number(self, role: str, value: Any) -> int:
        """Intern a value. Raise ``ModelError``, naming its role, if it cannot be compared."""
        new = len(self.values)
        number = self.numbering.of(value)
        if number == new:
            reject_unhashable(role, [value])
            reject_incomparable(value)
        return number

    def values_of(self, numbers: Iterable[int]) -> list[Any]:
        values = self.values
        return [values[number] for number in numbers]

    def initial_facts(self, states: Sequence[Any]) -> list[int]:
        """Return the numbers of the facts that an initial state has."""
        facts = initial_facts_of(self.model, states) if self.with_facts else ()
        return sorted({self.number("a fact", fact) for fact in facts})

    def kind_of(self, source: int | None, event: object) -> str:
        """Return the kind of an action, or of a message from ``source``."""
        kind = (self.model.kind_of_action if source is None else self.model.kind_of_message)(event)
        if kind not in self.kinds:
            kind = kind if len(self.kinds) < lib.KINDS - 1 else "all others"
            self.kinds.setdefault(kind, len(self.kinds))
        return kind

    def actions(self, p: int, state: object) -> list[Any]:
        """Return the actions that the process at a position may take."""
        return [*self.model.actions(self.processes[p], state)]

    def call_of(self, p: int, state: object, source: int | None, event: object) -> tuple[Any, ...]:
        """Return the method of the model that takes a step, and its arguments."""
        if source is None:
            return self.model.act, self.processes[p], state, event
        return self.model.deliver, self.processes[p], state, self.processes[source], event

    def outcomes(self, kind: str, *call: Any) -> list[AnyOutcome] | str:
        """Count and evaluate a step. Return its outcomes, or its error."""
        self.count += 1
        self.by_kind[kind] += 1
        return outcomes_of(self.processes, *call)

    def effects(
        self, p: int, state: int, source: int | None, event: object, kind: str | None
    ) -> list[Effect]:
        """Evaluate an action, or a message from ``source``. Without a kind it is not counted."""
        found: list[Effect] = []
        before = self.values[state]
        number = self.number
        call = self.call_of(p, before, source, event)
        result = outcomes_of(self.processes, *call) if kind is None else self.outcomes(kind, *call)
        if isinstance(result, str):
            return [(state, [], [], result)]
        try:
            for outcome in result:
                after = state if outcome.state is before else number("a state", outcome.state)
                sends = []
                facts = []
                for target, message in outcome.sends:
                    sends.append((self.position[target], number("a message", message)))
                if outcome.facts and self.with_facts:
                    facts = [number("a fact", fact) for fact in outcome.facts]
                found.append((after, sends, facts, outcome))
        except ModelError as error:
            raise error.at(definition_of(call[0])) from None
        return found
