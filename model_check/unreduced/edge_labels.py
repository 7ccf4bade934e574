"""The labels of the edges of the state graph, and the memoised steps of single processes."""

from array import array
from dataclasses import dataclass

from model_check.channels.deadlock import prevents_deadlock
from model_check.core.errors import ModelError, definition_of
from model_check.core.model import AnyOutcome
from model_check.core.values import Numbered
from model_check.model import AnyModel
from model_check.soundness.purity import RepeatingSteps
from model_check.unreduced.kernel import lib

Cause = tuple[int, int | None, int, int, tuple[tuple[int, int], ...], bool]
"""The label of an edge, independent of the state in which it begins.

Its fields are: the position of the process; that of the sender, for a delivery; the action or the
message; the index of the outcome; the messages sent, with their targets; and whether the step
changes the process or raises.
"""


@dataclass(slots=True)
class LabelledStep:
    """One outcome of a step."""

    cause: int
    after: int
    facts: int
    unchecked: AnyOutcome | str | None
    """The outcome or the error, until the step is first enabled."""


class LabelledSteps(RepeatingSteps):
    """The steps that have been evaluated so far, each with its cause."""

    model: AnyModel

    def __init__(self, model: AnyModel, *, with_facts: bool) -> None:
        super().__init__(model, with_facts=with_facts)
        self.sets = Numbered[tuple[int, ...]](())
        """The interned sets of facts, and of messages in flight."""
        self.causes = Numbered[Cause]((-1, None, -1, 0, (), False))
        """The first cause labels edges that are not steps: a lost message, or stuttering."""
        self.kind_of_cause = array("I", [lib.KINDS])
        self._about: dict[tuple[bool, int], tuple[str, bool]] = {}
        self._known: dict[tuple[int, ...], list[LabelledStep]] = {}

    def about(self, source: int | None, event: int) -> tuple[str, bool]:
        """Return the kind of an action or a message, and whether it prevents a run from ending."""
        if (key := (source is None, event)) not in self._about:
            value = self.values[event]
            self._about[key] = (
                self.kind_of(source, value),
                prevents_deadlock(self.model, source, value),
            )
        return self._about[key]

    def cause(self, kind: str, cause: Cause) -> int:
        """Return the number of a step's cause, an action or a delivery, and record its kind."""
        if (number := self.causes[cause]) == len(self.kind_of_cause):
            self.kind_of_cause.append(self.kinds[kind])
        return number

    def of_actions(self, position: int, state: int) -> list[LabelledStep]:
        """Return the outcomes of all actions of a process in a state."""
        if (position, state) not in self._known:
            offered = self.actions(position, self.values[state])
            try:
                numbers = [self.number("an action", action) for action in offered]
            except ModelError as error:
                raise error.at(definition_of(self.model.actions)) from None
            found = self._known[position, state] = []
            for action in numbers:
                found += self._labelled(position, state, None, action)
        return self._known[position, state]

    def of_delivery(self, *key: int) -> list[LabelledStep]:
        """Return the outcomes of a delivery, given receiver, its state, sender and message."""
        if key not in self._known:
            self._known[key] = self._labelled(*key)
        return self._known[key]

    def _labelled(
        self, position: int, state: int, source: int | None, event: int
    ) -> list[LabelledStep]:
        found: list[LabelledStep] = []
        kind = self.about(source, event)[0]
        value = self.values[event]
        for after, sends, facts, outcome in self.effects(position, state, source, value, kind):
            moves = after != state or type(outcome) is str
            cause = position, source, event, len(found), tuple(sends), moves
            recorded = self.sets[tuple(sorted({*facts}))] if facts else 0
            number = self.causes.get(cause) or self.cause(kind, cause)
            found.append(LabelledStep(number, after, recorded, outcome))
        return found
