"""The result of a check, and its verdict in words."""

from dataclasses import dataclass, field
from typing import Literal

from model_check.core.invariants import Tally
from model_check.core.properties import NO_EXCEPTION, Witness
from model_check.core.reductions import Reductions, SideConditionFailure
from model_check.core.search_loop import Coverage
from model_check.model import AnyModel
from model_check.model.temporal import Eventually, Goal
from model_check.reporting.exit_codes import (
    EXIT_DEAD_END,
    EXIT_INTERRUPTED,
    EXIT_OK,
    EXIT_WITNESS,
    exit_code_of,
)
from model_check.reporting.scope import Scope
from model_check.reporting.trace import Trace

Ending = Literal[
    "exhausted", "violated", "dead end", "inconclusive", "stopped", "interrupted", "refuted"
]
"""How a search has ended. A dead end may be a liveness violation. Only an attempt is refuted."""
_OWN_EXIT_CODES: dict[Ending, int] = {"dead end": EXIT_DEAD_END, "interrupted": EXIT_INTERRUPTED}


@dataclass(frozen=True, slots=True, kw_only=True)
class Refuted:
    """Evidence that a reduction is unsound for a model: the failed condition, and a run to it."""

    failure: SideConditionFailure
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Possible:
    """The result of one goal or liveness property."""

    name: str
    judged: int
    """The number of states checked, counted once for each set of processes that are down."""
    applicable: int
    """The number of those in which ``asked`` holds."""
    shortest: int = 0
    """The length of the shortest path found to the goal; 0 if the goal is reached at once."""
    longest: int = 0
    searched: int = 0
    """The number of states that needed their own search."""
    holds: bool
    in_the_end: bool = False
    """Whether it is a liveness property, and not a possibility property."""
    assumptions: tuple[str, ...] = ()
    """The fairness that a liveness property was checked under, in words."""
    undecided: str = ""
    """Why it neither holds nor is violated, if so."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeadEnd:
    """Reachable process states from which a goal is no longer reachable."""

    goal: Goal
    asked: object
    states: tuple[object, ...]
    """The state of each process, or ``None`` if it is down."""
    searched: int
    """The number of states reachable from here by the steps that the goal allows."""
    trace: Trace


@dataclass(frozen=True, slots=True, kw_only=True)
class Sharing:
    """Statistics of the shards of a distributed search."""

    states: tuple[int, ...]
    """The number of states in each shard."""
    replaced: int = 0
    """The number of shards that crashed and were replaced."""
    crossings: int = 0
    """Successors that were sent to a shard."""
    bytes_exchanged: int = 0
    searching: float = 0.0
    """The mean seconds that a shard was busy."""
    waiting: float = 0.0
    """The mean seconds that a shard waited for the slowest one."""
    exchanging: float = 0.0
    """The seconds spent on communication, in which no shard was busy."""

    def __str__(self) -> str:
        """Summarise the statistics in one line."""
        skew = max(self.states) * len(self.states) / max(sum(self.states), 1) - 1
        seconds = self.searching, self.exchanging, self.waiting
        parts = [f"{part / max(sum(seconds), 1e-9):.0%}" for part in seconds]
        return (
            f"{len(self.states)} shards, the largest {skew:.1%} above the mean: "
            f"searching {parts[0]}, exchanging {parts[1]}, waiting {parts[2]}"
            + (f"; {self.replaced} died and were replaced" if self.replaced else "")
        )


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Result:
    """The verdict and the statistics of a check. ``exit_code`` is that of the command line."""

    model: AnyModel
    result: Ending
    reason: str
    scope: Scope = field(default_factory=Scope)
    """What was checked, and what was left out."""
    unanswered: tuple[str, ...] = ()
    """What an exhausted search was asked for and has never checked, in words."""
    reductions: Reductions
    refuted: tuple[Refuted, ...] = ()
    states: int
    outside: int | None = None
    """If there is a state constraint: how many more states were reached but not explored."""
    transitions: int
    moves: int
    depth: int
    seconds: float
    spec_evaluations: int
    equivariance_evaluations: int = 0
    peak_memory_bytes: int
    bytes_per_state: float = 0.0
    """The memory of the visited set and the queue, divided by the number of states."""
    tallies: tuple[Tally, ...]
    coverage: tuple[Coverage, ...]
    side_conditions: dict[str, int] = field(default_factory=dict)
    sampled_side_conditions: tuple[str, ...] = ()
    """Always empty: every side condition is verified in full."""
    spent: dict[str, float] = field(default_factory=dict)
    """Most of the elapsed seconds, by activity."""
    sharing: Sharing | None = None
    """The statistics of the shards, if the search was distributed."""
    economy: str = ""
    """A note on the measures taken to stay within the memory limit, such as spilling to disk."""
    goals: tuple[Possible, ...] = ()
    """The results of the goals, which are checked only after an exhaustive search that passed."""
    dead_end: DeadEnd | None = None
    trace: Trace | None = None
    """The run that leads to the violation or the dead end."""
    unconfirmed: Trace | None = None
    """A counterexample that may be due to a shortcut or a hint: the search ended before it knew."""
    suspected: tuple[str, ...] = ()
    """The properties that a stopped search has seen fail, in a step that it has found no run to."""
    last: tuple[object, ...] = ()
    """If the run was stopped, the process states found last: they show what grows without bound."""
    under_way: int = 0
    """The number of messages in flight in the ``last`` state, if the model defines its channels."""

    def __repr__(self) -> str:
        """Summarise the result: all of it would fill a screen."""
        idle = f"; never applied: {', '.join(self.idle)}" if self.idle else ""
        return f"<Result: {self}{idle if self.holds else ''}>"

    def __str__(self) -> str:
        """Return the verdict in one line; a stopped run never looks like a pass."""
        remark = f"; {self.reason}" if self.reason else ""
        incomplete = "the search is incomplete"
        if self.unconfirmed:
            incomplete += ", and has found a counterexample that it could not confirm"
        elif self.suspected:
            incomplete += f", and has seen a step that may violate {', '.join(self.suspected)}"
        incomplete += self.scope.unchecked
        match self.result:
            case "exhausted":
                return self._exhausted() + self.scope.remarks + remark
            case "inconclusive":
                return f"inconclusive: {self.reason}{self.scope.remarks}"
            case "violated":
                assert self.trace, "a violation has a trace"
                assert self.trace.violation, "the trace names the violated property"
                failure = (
                    f": {self.trace.violation.failure}" if self.trace.violation.failure else ""
                )
                return f"violated: {self.trace.violation.property.full_name}{failure}{remark}"
            case "dead end":
                assert self.dead_end, "a dead end has a report"
                goal = self.dead_end.goal
                if isinstance(goal, Eventually):
                    return (
                        f"liveness violation: {goal.full_name}: a fair run never reaches it{remark}"
                    )
                return f"dead end: {goal.full_name}: the goal is no longer reachable{remark}"
            case "interrupted":
                return f"{self.reason}: {incomplete}"
            case _:
                return f"stopped at {self.reason}: {incomplete}"

    def _exhausted(self) -> str:
        """Return the verdict of an exhausted search, claiming no more than its scope."""
        scope, warning = self.scope, self.warning and f"WARNING: {self.warning}"
        if missing := ", ".join(self.missing_witnesses):
            return f"exhausted: {warning or scope.properties_hold}, but never seen: {missing}"
        if self.unanswered:
            return f"inconclusive: {'; '.join(self.unanswered)}"
        bounds = "the state constraint" if self.outside else "these bounds"
        if scope.of_kind("behaviour"):
            explored = f"holds: {scope.properties}, in the behaviours that were explored"
            return f"exhausted: {warning}" if warning else explored
        if warning:
            return f"exhausted: every behaviour within {bounds} was explored, {warning}"
        exhausted = "" if self.outside else " (exhausted)"
        return f"holds: {scope.properties}, in every behaviour within {bounds}{exhausted}"

    @property
    def is_exhausted(self) -> bool:
        """Whether the search has ended by itself and without a violation."""
        return self.result == "exhausted"

    def status(self, *, plural: bool = False) -> str:
        """Return what a report may say of a property for which no violation was found."""
        if not self.is_exhausted:
            return "not violated so far"
        return "hold" if plural else "holds"

    @property
    def properties(self) -> tuple[Tally, ...]:
        """The verdict and the statistics of each checked property, without the witnesses."""
        return tuple(t for t in self.tallies if not isinstance(t.property, Witness))

    @property
    def witnesses(self) -> tuple[Tally, ...]:
        """The results of the reachability checks; ``holds`` is false for one that was reached."""
        return tuple(t for t in self.tallies if isinstance(t.property, Witness))

    @property
    def idle(self) -> tuple[str, ...]:
        """The names of the properties and goals that never applied, and so hold vacuously."""
        unasked = [goal.name for goal in self.goals if not goal.applicable]
        return (*(t.property.name for t in self.properties if not t.applies()), *unasked)

    @property
    def holds(self) -> bool:
        """Whether the search was exhaustive and not vacuous, and all in its ``scope`` held."""
        return self.exit_code == EXIT_OK

    @property
    def expected(self) -> tuple[Tally, ...]:
        """The witnesses that should be reached."""
        found = self.witnesses
        return tuple(t for t in found if isinstance(t.property, Witness) and t.property.expected)

    @property
    def missing_witnesses(self) -> tuple[str, ...]:
        """Expected witnesses that were not reached."""
        return tuple(t.property.name for t in self.expected if t.holds)

    @property
    def warning(self) -> str:
        """Why an exhausted search shows little or nothing about the model, if so."""
        if not self.is_exhausted:
            return ""
        if not self.moves:
            return "no step changes any process, so only initial states were explored"
        properties = [t for t in self.properties if t.property is not NO_EXCEPTION]
        is_asked = any(goal.applicable for goal in self.goals)
        if not properties and not self.goals:
            return "no property was checked, only that no step raises an exception"
        if not any(t.applies() for t in properties) and (properties or not is_asked):
            return (
                "no property ever applied: there was nothing to check, or predicates returned None"
            )
        return ""

    @property
    def exit_code(self) -> int:
        """The exit code: 0 only if the search was exhaustive, passed, and reached all witnesses."""
        if self.is_exhausted and self.missing_witnesses:
            return EXIT_WITNESS
        return _OWN_EXIT_CODES.get(self.result) or exit_code_of(
            is_violated=self.result == "violated",
            is_complete=self.is_exhausted,
            unanswered=self.unanswered,
        )
