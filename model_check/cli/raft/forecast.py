"""Say how large a search of Raft will be and how long it may take, as far as that is known."""

from __future__ import annotations

import sys

from model_check.cli.raft.advice import smaller_bounds
from model_check.cli.selection import OnProgress
from model_check.raft.bounds.setup import Setup
from model_check.raft.bounds.sizes import (
    BYTES_PER_STATE,
    Size,
    estimated_states,
    measured,
)
from model_check.raft.model.raft_model import RaftModel
from model_check.reporting.limits import AGAIN, Progress
from model_check.reporting.memory import available_bytes

MANY_STATES = 4_000_000
"""A larger search takes minutes at least, and gets a warning even if it fits into memory."""
LONG_S = 30
"""A measured search that takes longer says so at its start."""
SOME_STATES = 50_000
"""From this estimate on, a search that has not been measured says that."""


def warn_of_size(setup: Setup, *, has_alternatives: bool = False, advice: str = "") -> bool:
    """Print a warning if the bounds are probably too large, and return whether they are."""
    states = estimated_states(setup, has_alternatives=has_alternatives)
    available = available_bytes()
    most_states = min(MANY_STATES, available // BYTES_PER_STATE)
    size = measured(setup, has_alternatives=has_alternatives)
    if states <= most_states:
        return False
    memory = f"{states * BYTES_PER_STATE / 2**30:,.0f} GiB"
    needs = f"need {size}, and {memory}"
    if not size:
        needs = f"may need {int(float(f'{states:.1g}')):,} states and {memory}, or far more"
    warning = f"these bounds {needs}; {available / 2**30:,.1f} GiB are available."
    _warn(warning + advice, setup, most_states)
    return True


def _tell_time(setup: Setup, size: Size | None, estimate: int) -> bool:
    """Say how long a larger search has taken, or that this is not known; return if it is one."""
    if size and size.cpu_seconds > LONG_S:
        text = f"These bounds need {size}."
    elif not size and estimate > SOME_STATES:
        text = "No time is known for these bounds: they may take minutes, or far longer."
    else:
        return False
    print(f"{text}\n{smaller_bounds(setup, MANY_STATES)}\n", file=sys.stderr)
    return True


def with_size_warning(
    model: RaftModel, report: OnProgress, *, may_widen: bool, has_goals: bool
) -> OnProgress:
    """Warn of the size now, or else when the search has outgrown its estimate.

    Return ``report``, made to watch for that, and to show how much of a measured search is done.
    ``may_widen`` says whether the search would have alternatives without its goals.
    """
    setup = model.setup
    has_alternatives = may_widen and not has_goals
    advice = _without_goals(setup) if may_widen and has_goals else ""
    has_warned = warn_of_size(setup, has_alternatives=has_alternatives, advice=advice)
    size = None if model.bug else measured(setup, has_alternatives=has_alternatives)
    estimate = estimated_states(setup, has_alternatives=has_alternatives)
    has_spoken = has_warned or bool(model.bug) or _tell_time(setup, size, estimate)

    def watch(progress: Progress) -> None:
        nonlocal has_warned, has_spoken, size
        if size and _exceeds(progress, size):
            size = None
            if has_spoken:
                print(
                    "\nThis run exceeds the recorded one, so its time is unknown.", file=sys.stderr
                )
        if not (size or has_spoken) and progress.seconds > LONG_S:
            print(file=sys.stderr)  # below the progress line
            has_spoken = _tell_time(setup, None, MANY_STATES)
        if progress.states > MANY_STATES and not has_warned:
            has_warned = True
            print(file=sys.stderr)  # below the progress line
            passed = f"the search has passed {MANY_STATES:,} states, and may not end soon."
            _warn(passed + advice, setup, MANY_STATES)
        if size and progress.doing.startswith(AGAIN):
            size, has_spoken = None, True
        progress.expected_states = size.states if size else 0
        report(progress)

    return watch


def _exceeds(progress: Progress, size: Size) -> bool:
    """Return whether a run has more states than the recorded one, or takes twice its time."""
    return progress.states > size.states or progress.seconds > 2 * max(size.cpu_seconds, LONG_S)


def _without_goals(setup: Setup) -> str:
    """Offer ``--no-goals``, if alternatives may bring the bounds within reach."""
    if estimated_states(setup, has_alternatives=True) > MANY_STATES:
        return ""
    size = measured(setup, has_alternatives=True) or "far fewer states"
    return f"\nWith --no-goals, every property is still checked, in {size}."


def _warn(warning: str, setup: Setup, most_states: int) -> None:
    smaller = smaller_bounds(setup, most_states)
    print(f"model_check: WARNING: {warning}\n{smaller}\n", file=sys.stderr)
