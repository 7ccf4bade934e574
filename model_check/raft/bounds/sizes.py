"""How large a search of Raft will be, and which smaller bounds are feasible."""

from __future__ import annotations

import json
from math import prod
from pathlib import Path
from typing import NamedTuple

from model_check.raft.bounds.setup import Setup


class Bounds(NamedTuple):
    """The three bounds that decide the size of a search."""

    servers: int
    terms: int
    log_length: int

    def __str__(self) -> str:
        """Format the bounds as flags."""
        return f"--servers {self.servers} --terms {self.terms} --log-length {self.log_length}"

    def is_within(self, other: Bounds) -> bool:
        return all(own <= theirs for own, theirs in zip(self, other, strict=True))


class Size(NamedTuple):
    """What a search has needed."""

    states: int
    cpu_seconds: int

    def __str__(self) -> str:
        """Format the states, and a rough time."""
        seconds = self.cpu_seconds
        time = (
            f"{round(seconds / 60)} min" if seconds >= 100 else f"{round(seconds, -1) or seconds} s"
        )
        return f"{self.states:,} states, about {time} of CPU time"


MEASURED_RUNS = Path(__file__).with_name("measured_runs.json")
"""What ``python -m benchmarks.checker.features --write`` has recorded."""
MEASURED = {
    Bounds(**run["bounds"]): Size(run["states"], run["cpu_seconds"])
    for flags, run in json.loads(MEASURED_RUNS.read_text(encoding="utf-8")).items()
    if "--with" not in flags and "--profile" not in flags
}
"""The searches of Figure 2 with all reductions."""
GROWTH = Bounds(servers=6, terms=3, log_length=7)
"""Just under the least factor by which one more of each multiplies the measured states."""
BYTES_PER_STATE = 500
"""The peak memory of the larger measured runs, divided by their states."""
MOST_STATES = 10**10
"""No estimate is higher: extrapolating further would mean nothing."""


def measured(setup: Setup) -> Size | None:
    """Return the size of this search, if it is of Figure 2 and has been measured."""
    bounds = Bounds(setup.servers, setup.terms, setup.log_length)
    return MEASURED.get(bounds) if setup == Setup(**bounds._asdict()) else None


def estimated_states(setup: Setup) -> int:
    """Extrapolate a low estimate from the measured bounds within these; 0 if there are none."""
    wanted = Bounds(len(setup.first_members), setup.terms, setup.free_slots)
    within = [known for known in MEASURED if known.is_within(wanted)]
    estimates = [0]
    for known in [wanted] if wanted in MEASURED else within:
        if known.servers == max(within).servers:  # fewer servers may have other reductions
            steps = zip(GROWTH, known, wanted, strict=True)
            growth = prod(factor ** (high - low) for factor, low, high in steps)
            estimates.append(MEASURED[known].states * growth)
    return min(max(estimates), MOST_STATES)


def feasible_bounds(setup: Setup, most_states: int) -> list[Bounds]:
    """Return the largest measured bounds within the setup's that need at most so many states."""
    wanted = Bounds(setup.servers, setup.terms, setup.log_length)
    fitting = {
        known
        for known, size in MEASURED.items()
        if known.is_within(wanted) and known != wanted and size.states <= most_states
    }
    largest = [one for one in fitting if not any(map(one.is_within, fitting - {one}))]
    return sorted(largest, reverse=True)
