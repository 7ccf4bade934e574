"""Properties of whole runs: goals that must stay possible, and liveness under fairness."""

from collections.abc import Callable, Collection, Hashable, Sequence
from dataclasses import dataclass
from typing import Any

from model_check.core.errors import ModelError, ask
from model_check.core.properties import AllFacts, AllMessages, AllStates, Quantifier, Sent, truth
from model_check.core.set_orders import require_any_order
from model_check.core.values import MET


def itself[T](state: T) -> T:
    """Return the whole state."""
    return state


def always(*_: object) -> bool:
    """Return True."""
    return True


@dataclass(frozen=True, slots=True, kw_only=True)
class Goal:
    """A possibility property, AG EF: see ``model_check.liveness.goals``.

    Wherever ``asked`` is true, a state must be reachable in which ``reached`` is true, even if the
    network loses every message that it can. Both functions get the views of all processes, ``None``
    for one that is down. Instead of truth values, both may return ordered values, such as terms, or
    ``None``: then ``reached`` must be able to rise to the value of ``asked``.
    """

    name: str
    title: str = ""
    sentence: str = ""
    """The property in words."""
    allows: Callable[[Any], bool] = always
    """Selects the actions that may be taken on the way; messages may always be delivered."""
    asked: Callable[..., Any]
    reached: Callable[..., Any]
    view: Callable[[Any], Hashable] = itself
    """The part of a process's state that both functions read. A small part is checked faster."""
    down: tuple[frozenset[int], ...] = (frozenset(),)
    """Sets of processes that are down: the goal is checked once for each set."""

    def ask[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Call one of the goal's functions, and convert any exception to a ``ModelError``."""
        found = ask(f"goal {self.name}:", function, *arguments)
        if MET.sets:
            require_any_order(function, arguments)
        return found

    def ask_each[T](self, function: Callable[..., T], calls: Sequence[Sequence[object]]) -> list[T]:
        """Do that for many arguments. Unlike ``map``, this lets a ``StopIteration`` pass."""
        found = ask(f"goal {self.name}:", lambda: [function(*arguments) for arguments in calls])
        for arguments in calls if MET.sets else ():
            require_any_order(function, arguments)
        return found

    def permits(self, action: object) -> bool:
        """Return whether an action may be taken on the way to the goal."""
        return truth(self.ask(self.allows, action), self.allows, f"allows of {self.name}")

    @property
    def full_name(self) -> str:
        return f"{self.title} ({self.name})" if self.title else self.name


@dataclass(frozen=True, slots=True, kw_only=True)
class StepGroup:
    """Steps that a fairness assumption treats as one TLA+ action, or as one for each key.

    Without ``actions`` and ``messages`` it has all steps.
    """

    actions: Callable[[Any], bool] | None = None
    """Selects actions; in a ``Threads`` model it gets a ``Turn``."""
    messages: Callable[[Sent], bool] | None = None
    """Selects deliveries."""
    processes: Collection[int] | None = None
    """The processes or threads that take the steps, if not all."""
    per: str | Callable[[int, Any], Hashable] | None = None
    """Splits the group: by "action" (each value in each process), "process" or "thread", or by a
    function of the process and the action or ``Sent``."""

    def __post_init__(self) -> None:
        if not callable(self.per) and self.per not in (None, "action", "process", "thread"):
            raise ModelError('StepGroup.per must be "action", "process", "thread" or a function')
        if not all(callable(one) for one in (self.actions, self.messages) if one is not None):
            raise ModelError("StepGroup.actions and StepGroup.messages must be functions")
        if not isinstance(self.processes, Collection | None):
            raise ModelError("StepGroup.processes must be a collection, such as (0,)")


Fair = Callable[[Any], bool] | StepGroup
"""A bare function selects actions. Fairness applies to each action, or to each thread."""


def as_groups(given: Fair | Sequence[Fair], per: str) -> list[StepGroup]:
    """Normalise a fairness argument to a list of ``StepGroup``; ``per`` splits a bare predicate."""
    return [
        one if isinstance(one, StepGroup) else StepGroup(actions=one, per=per)
        for one in (given if isinstance(given, Sequence) else [given])
    ]


@dataclass(frozen=True, slots=True, kw_only=True)
class Eventually(Goal):
    """A liveness property: in every fair run, ``asked`` leads to ``reached``."""

    asked: Callable[..., Any] = always
    fair: Fair | Sequence[Fair] = ()
    """Weak fairness, WF: steps that stay enabled are eventually taken."""
    strongly_fair: Fair | Sequence[Fair] = ()
    """Strong fairness, SF: steps that are enabled infinitely often are eventually taken."""
    fair_channels: bool = True
    """Assume that channels are fair: see ``model_check.liveness.fairness``."""
    for_good: bool = False
    """Whether ``reached`` must stay true from some point on (eventually always)."""
    once: bool = False
    """Whether ``asked`` is evaluated in initial states only."""
    over: tuple[Quantifier, ...] = (AllStates(),)
    """The arguments of ``asked`` and ``reached``; ``AllMessages`` and ``AllFacts`` may follow."""

    def __post_init__(self) -> None:
        for name in ("fair", "strongly_fair"):
            given = getattr(self, name)
            for one in given if isinstance(given, list | tuple) else [given]:
                if not callable(one) and not isinstance(one, StepGroup):
                    expected = (
                        "a function, as in lambda action: True, a StepGroup, or a list of these"
                    )
                    raise ModelError(f"the argument {name} of {self.name} must be {expected}")
        first, *more = self.over if isinstance(self.over, list | tuple) and self.over else [None]
        if first != AllStates() or not all(isinstance(q, AllMessages | AllFacts) for q in more):
            expected = "(AllStates(),), followed by any of AllMessages() and AllFacts()"
            raise ModelError(f"the argument over of {self.name} must be {expected}")

    def is_fair(self, action: object) -> bool:
        """Return whether the weak fairness assumption covers an action, in some process."""
        groups = as_groups(self.fair, "action")
        return any(self.selects(group, action, is_delivery=False) for group in groups)

    def selects(self, group: StepGroup, what: object, *, is_delivery: bool) -> bool:
        """Return whether a fairness group includes this action or delivery, in some process."""
        selector = group.messages if is_delivery else group.actions
        if selector is None:
            return group.actions is None and group.messages is None
        return truth(self.ask(selector, what), selector, f"fair of {self.name}")

    @property
    def formula(self) -> str:
        """Return the property in the notation of TLA+."""
        goal = "<>[]reached" if self.for_good else "<>reached"
        if self.asked is not always:
            return f"asked => {goal}" if self.once else f"asked ~> {goal.removeprefix('<>')}"
        return goal if self.once or self.for_good else f"[]{goal}; once=True makes it {goal}"
