"""The loop of every search: expand a chunk of states, check its states and steps, repeat."""

import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, NamedTuple

from model_check.core.errors import ModelError
from model_check.core.invariants import PropertyChecker, Tally
from model_check.core.properties import Property
from model_check.core.steps import Steps

CHUNK = 1 << 13
"""At most this many states are expanded before they are checked."""


class Finding(NamedTuple):
    """A violation in a state, or in a step from it. The smallest tuple is reported."""

    depth: int
    order: int
    """The position of the property among all properties."""
    node: int
    step: int = 0
    """The violating step from that state, if the search records it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Coverage:
    """How often steps of one kind occurred."""

    kind: str
    evaluated: int
    """The distinct (state, action or message) pairs that were evaluated, up to renaming."""
    fired: int
    """Transitions of this kind that change a state of the search."""
    fresh: int
    """Stored states that were reached by this kind of step."""


class Statistics(NamedTuple):
    """The counts of a search."""

    states: int
    transitions: int
    moves: int
    """The transitions that change a process."""
    depth: int
    spec_evaluations: int
    bytes_per_state: float
    tallies: tuple[Tally, ...]
    coverage: tuple[Coverage, ...]


class Stopwatch:
    """Measures elapsed seconds by activity. A subclass may end an activity that takes too long."""

    def __init__(self) -> None:
        self.spent: defaultdict[str, float] = defaultdict(float)

    @contextmanager
    def timing(self, activity: str) -> Iterator[None]:
        """Add the time that the block takes to ``spent``."""
        began = time.monotonic()
        try:
            yield
        finally:
            self.spent[activity] += time.monotonic() - began


class Extension:
    """Hooks that add checkpoints, limits and the like to a search. By default they do nothing."""

    def before_chunk(self, search: Any) -> None:
        """Run before each batch of states is expanded. An exception stops the search."""

    def checks_elsewhere(self, search: Any) -> bool:
        """Return whether something else checks the new states, and has found nothing so far."""
        return False

    def after_check(self, search: Any) -> None:
        """Run after new steps and states have been checked."""


class Loop(ABC):
    """One exploration of a model. A subclass says how its states are stored and expanded."""

    def __init__(
        self, table: Steps, counters: Any, checker: PropertyChecker, stopwatch: Stopwatch
    ) -> None:
        """Prepare a search; ``counters`` is the kernel's ``struct counters``."""
        self.table = table
        self.counters = counters
        self.checker = checker
        self.stopwatch = stopwatch
        self.extensions = list[Extension]()
        self.finding: Finding | None = None
        self.is_between_chunks = False
        self._is_checking = False

    @abstractmethod
    def expand(self, count: int) -> None:
        """Expand up to ``count`` queued states."""

    @abstractmethod
    def find_violations(self) -> list[Finding]:
        """Check the steps and the states that have not been checked yet."""

    @abstractmethod
    def facts(self) -> Collection[object]:
        """Return the facts that any run has recorded."""

    @abstractmethod
    def size_bytes(self) -> int:
        """Return the memory of the visited set and the queue."""

    def is_finished(self) -> bool:
        """Return whether the queue is empty, or no better violation can be found."""
        counters = self.counters
        finding = self.finding
        if finding and (counters.by_rank or counters.level > finding.depth):
            return True
        return not counters.queued

    def run(self) -> None:
        """Search until ``is_finished``."""
        self.is_between_chunks = True
        while True:
            if not any(extension.checks_elsewhere(self) for extension in self.extensions):
                self.check_new()
            if self.is_finished():
                return
            for extension in self.extensions:
                extension.before_chunk(self)
            self.is_between_chunks = False
            try:
                with self.stopwatch.timing("expanding states and evaluating steps"):
                    self.expand(min(32 + self.counters.expanded // 2, CHUNK))
                self.is_between_chunks = True
            except ModelError:  # it may come from a state that violates a property
                self.check_new()
                if not self.finding:
                    raise
                self.counters.queued = 0

    def check_new(self) -> None:
        """Check the new states and steps, then let the extensions verify what they assume."""
        with self.stopwatch.timing("checking properties"):
            self.check_properties()
            for extension in self.extensions:
                extension.after_check(self)

    def check_properties(self) -> bool:
        """Check the new states and steps, and keep the nearest violation.

        Return false if that is impossible: a check that was interrupted cannot be continued.
        """
        if self._is_checking:
            return False
        self._is_checking = True
        found = [self.finding] if self.finding else []
        self.finding = min(found + self.find_violations(), default=None)
        self._is_checking = False
        return True

    def violated(self) -> Property:
        """Return the property that the search has found to be violated."""
        assert self.finding
        return self.checker.properties[self.finding.order]

    def statistics(self) -> Statistics:
        counters = self.counters
        kinds = self.table.kinds
        facts = self.facts()
        coverage = (
            Coverage(
                kind=kind,
                evaluated=evaluated,
                fired=counters.fired[kinds[kind]] if kind in kinds else 0,
                fresh=counters.fresh[kinds[kind]] if kind in kinds else 0,
            )
            for kind, evaluated in self.table.by_kind.items()
        )
        return Statistics(
            states=counters.states,
            transitions=counters.transitions,
            moves=counters.moves,
            depth=counters.depth,
            spec_evaluations=self.table.count,
            bytes_per_state=self.size_bytes() / max(counters.states, 1),
            tallies=tuple(tally.check_exclusion(facts) for tally in self.checker.tallies.values()),
            coverage=tuple(coverage),
        )
