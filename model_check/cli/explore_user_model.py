"""``explore --model`` and ``explore --node``: the explorer of a user's code."""

import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from model_check.cli.common_flags import ModelOptions
from model_check.cli.selection import Selection
from model_check.diagnostics.usage import UsageError
from model_check.explorer import initial_states
from model_check.explorer.initial_states import States
from model_check.explorer.page_data import Begin, Explorer, closes_cycle
from model_check.explorer.scenarios import BadScenario, Playback, Scenario
from model_check.model import AnyModel
from model_check.runs.stepper import Stepper


def code_of(options: ModelOptions) -> list[str]:
    """Return the flag that names the user's code, with its value; nothing for Raft."""
    if options.node:
        return ["--node", options.node]
    return ["--model", options.model] if options.model else []


def with_saved_settings[T: ModelOptions](options: T, saved: ModelOptions, file: str) -> T:
    """Add the ``--set`` of a file that was saved for the same code. A file loads no code."""
    if not code_of(saved):
        return options
    theirs = shlex.join(code_of(saved))
    if not code_of(options):
        raise UsageError(f"{file} was saved for {theirs}: give that flag")
    if not _is_same_code(code_of(saved)[1], code_of(options)[1]):
        print(f"model_check: WARNING: {file} was saved for {theirs}", file=sys.stderr)
        return options
    by_name = {setting.partition("=")[0]: setting for setting in (*saved.set, *options.set)}
    return replace(options, set=[*by_name.values()])


def _is_same_code(one: str, other: str) -> bool:
    """Compare two places. A file has many spellings, and the name of its model is optional."""
    (file, _, name), (other_file, _, other_name) = one.partition(":"), other.partition(":")
    is_same_name = name == other_name or not (name and other_name)
    return is_same_name and os.path.realpath(file) == os.path.realpath(other_file)


def explorer_of(selection: Selection, options: ModelOptions, opening: Scenario) -> Explorer:
    """Create the explorer of a user's model, whose setup is its initial state if it has several."""
    initial = initial_states.by_name(selection.model)
    begin = partial(_begin_run, selection.model, initial)
    setup = opening.initial if opening.initial in initial else _best_setup(begin, initial, opening)
    flags = [*(selection.flags or code_of(options)), *(f"--set={one}" for one in options.set)]
    return Explorer(
        begin,
        replace(opening, setup=setup),
        initial=[*initial],
        model=shlex.join(flags),
        bounds=selection.bounds(),
        offers_scenarios=False,
    )


def _begin_run(model: AnyModel, initial: Mapping[str, States], setup: str) -> Stepper:
    """Start a run of a user's model in the initial state that ``setup`` names."""
    if setup and setup not in initial:
        raise ValueError(f"the model has no initial state {setup!r}")
    return Stepper(model, initial.get(setup, ()))


def _best_setup(begin: Begin, initial: Mapping[str, States], scenario: Scenario) -> str:
    """Return the initial state from which a scenario gets furthest, preferably to a violation."""
    setups: Sequence[str] = [*initial]
    if len(setups) == 1:
        return setups[0]
    if scenario.initial:
        raise UsageError(f"the model has no initial state {scenario.initial}")

    def progress(setup: str) -> tuple[int, bool, bool]:
        playback = Playback(begin(setup))
        with suppress(BadScenario):
            playback.read_all(scenario.lines)
        is_closed = closes_cycle(playback.path.trace(), scenario.loop)
        return len(playback.played), is_closed, bool(playback.path.violations)

    return max(setups, key=progress)
