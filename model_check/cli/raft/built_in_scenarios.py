"""``--scenario NAME``: select a scenario of the explorer, or draw it with ``--trace``."""

import shlex
from dataclasses import replace
from pathlib import Path

from model_check.cli.check_flags import Options
from model_check.cli.common_flags import ModelOptions
from model_check.cli.raft.models import given_bounds, options_of
from model_check.cli.raft.selection import begin_run
from model_check.cli.result_files import save_trace
from model_check.diagnostics.usage import UsageError
from model_check.explorer.scenarios import Scenario, built_in_texts, parse, play, without_commentary
from model_check.raft.bounds.flags import LOST_DISK
from model_check.reporting.exit_codes import EXIT_OK, EXIT_VIOLATED


def built_in(options: ModelOptions) -> Scenario | None:
    """Return the scenario that the flags name, if any, with the other flags added to its setup."""
    bounds = given_bounds(options)
    name = bounds.scenario or ""
    if name not in built_in_texts() or LOST_DISK in bounds.features:
        return None
    scenario = parse(name, built_in_texts()[name])
    return with_flags(replace(options, bounds=replace(bounds, scenario=None)), scenario)


def with_flags(given: ModelOptions, scenario: Scenario) -> Scenario:
    """Add flags to the setup of a scenario. With another mutant, its commentary would be false."""
    saved = options_of(scenario.setup)
    setup = shlex.join([*saved.raft_arguments(), *given.raft_arguments()])
    scenario = replace(scenario, setup=setup)
    if given.mutant in (None, saved.mutant):
        return scenario
    try:
        return without_commentary(scenario, begin_run)
    except ValueError as error:
        raise UsageError(error) from None


def draw(scenario: Scenario, options: Options) -> int:
    """Write the run of a scenario to ``--trace``, and return the exit code."""
    if not options.trace or options.json or options.after or options.variant:
        raise UsageError(
            f"{scenario.name} is one run, not a search: draw it with --trace FILE alone, or play "
            f"it with explore --scenario {scenario.name}"
        )
    try:
        path, _ = play(scenario, begin_run)
    except ValueError as error:
        raise UsageError(error) from None
    save_trace(path.trace(), Path(options.trace), options, shlex.split(scenario.setup))
    violated = ", ".join(violation.property.full_name for _, violation in path.violations.values())
    print(f"violated: {violated}" if violated else "this one run violates nothing (no search)")
    return EXIT_VIOLATED if violated else EXIT_OK
