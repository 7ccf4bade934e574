"""What to run next after a check of Raft. No advised command hides what the check has found."""

from __future__ import annotations

import argparse
import shlex
import sys
from textwrap import fill

from model_check.cli.select_model import model_arguments, mutant_of
from model_check.raft.model import RaftModel
from model_check.raft.property_tiers import TIERS
from model_check.raft.setup import Setup
from model_check.raft.sizes import BYTES_PER_STATE, MEASURED, estimated_states, feasible_bounds
from model_check.reporting.memory import available_bytes
from model_check.reporting.result import Result
from spec.properties.base import Tier

MEANING = {
    Tier.CONFORMANCE: "This property restates one rule of Raft; it is not a guarantee.",
    Tier.SUPPORTING: "The guarantees of Raft rest on this invariant; it is not one of them.",
    Tier.PROGRESS: "This property is about progress; it is not a guarantee of safety.",
}
MANY_STATES = 8_000_000
"""A search that is expected to be larger gets a warning, even if it fits into memory."""


def command(*arguments: str) -> str:
    """Format a command as a line of advice."""
    return f"  python -m model_check {shlex.join(arguments)}"


def advice(result: Result, options: argparse.Namespace) -> str:
    """Say what a result leaves open, and give the command that settles it."""
    if not isinstance(result.model, RaftModel) or result.dead_end:
        return ""
    setup = result.model.setup
    if result.result == "stopped":
        is_plain = not (result.unconfirmed or options.mutant or options.after)
        return _smaller_bounds(setup, result.states) if is_plain else ""
    if result.trace and result.trace.violation:
        name = result.trace.violation.property.name
        if name == "refinement":
            return "This is not a step of the abstract protocol, and may still be safe."
        if TIERS.get(name) not in MEANING:
            return ""
        meaning = MEANING[TIERS[name]]
    elif result.result == "exhausted" and (options.property or options.mutant):
        meaning = "A bug may need other properties or larger bounds: Figure 8 needs four terms."
    else:
        return ""
    mutant = mutant_of(options)
    if mutant and mutant.harm:
        harm = command("--mutant", mutant.name, "--harm")
        return f"{meaning}\nTo see the harm that this mutant does:\n{harm}"
    if mutant and mutant.no_harm:
        meaning += "\n" + fill(
            f"No guarantee is known to fail for this mutant: {mutant.no_harm}.", 100
        )
    variant = command("--variant", *_same_search(setup, options))
    return f"{meaning}\nTo find out whether these rules are safe:\n{variant}"


def _same_search(setup: Setup, options: argparse.Namespace) -> list[str]:
    """Return the arguments with which ``--variant`` repeats this search, among its own."""
    arguments = model_arguments(options.given)
    if options.terms is None:
        arguments += ["--terms", str(setup.terms)]
    if options.after:
        arguments += ["--after", options.after]
    return arguments


def warn_of_size(setup: Setup) -> None:
    """Print a warning if the bounds are probably too large, with some that are not."""
    states, available = estimated_states(setup), available_bytes()
    fitting = available // BYTES_PER_STATE
    if states <= min(MANY_STATES, fitting):
        return
    rounded = int(float(f"{states:.1g}"))
    warning = (
        f"these bounds may need {rounded:,} states and {rounded * BYTES_PER_STATE / 2**30:,.1f} "
        f"GiB, or far more (extrapolated); {available / 2**30:,.1f} GiB are available."
    )
    print(f"model_check: WARNING: {warning}\n{_smaller_bounds(setup, fitting)}\n", file=sys.stderr)


def _smaller_bounds(setup: Setup, most_states: int) -> str:
    """List the nearest bounds that are known to need at most so many states."""
    lines = [
        f"  {bounds}   about {MEASURED[bounds]:,} states"
        for bounds in feasible_bounds(setup, most_states)
    ]
    caption = "The nearest feasible bounds, without extensions (more in docs/results/features.md):"
    return "\n".join([caption, *lines]) if lines else ""
