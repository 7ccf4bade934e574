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


MEASURED_RUNS = Path(__file__).with_name("measured_runs.json")
"""What ``python -m benchmarks.checker.features --write`` has recorded."""
MEASURED = {
    Bounds(**run["bounds"]): int(run["states"])
    for flags, run in json.loads(MEASURED_RUNS.read_text(encoding="utf-8")).items()
    if "--with" not in flags and "--profile" not in flags
}
"""The states of Figure 2 with all reductions."""
GROWTH = Bounds(servers=10, terms=3, log_length=10)
"""Just under the least factor by which one more of each multiplies the measured states."""
BYTES_PER_STATE = 500
"""The peak memory of the larger measured runs, divided by their states."""
MOST_STATES = 10**10
"""No estimate is higher: extrapolating further would mean nothing."""


def estimated_states(setup: Setup) -> int:
    """Extrapolate a low estimate from the measured bounds within these; 0 if there are none."""
    wanted = Bounds(len(setup.first_members), setup.terms, setup.free_slots)
    estimates = [0]
    for known, states in MEASURED.items():
        if known.is_within(wanted):
            steps = zip(GROWTH, known, wanted, strict=True)
            estimates.append(states * prod(factor ** (high - low) for factor, low, high in steps))
    return min(max(estimates), MOST_STATES)


def feasible_bounds(setup: Setup, most_states: int) -> list[Bounds]:
    """Return the largest measured bounds within the setup's that need at most so many states."""
    wanted = Bounds(setup.servers, setup.terms, setup.log_length)
    fitting = {
        known
        for known, states in MEASURED.items()
        if known.is_within(wanted) and known != wanted and states <= most_states
    }
    largest = [one for one in fitting if not any(map(one.is_within, fitting - {one}))]
    return sorted(largest, reverse=True)
