"""Scenarios: scripts of events, run by the rules, with commentary for each step.

A scenario is a text, like the files in ``model_check/raft/scenario_scripts``::

    # A split vote
    setup: --servers 4 --terms 2

    S1: election timeout
        S1 starts an election.
    S1 -> S2: RequestVote
        ...

``S1: ...`` is an action of S1, and ``S1 -> S2: ...`` delivers the latest message from S1 to S2; the
text is a prefix of its label in diagrams. ``S1 -> S2, S3: ...`` is two events with one comment. The
rules alone determine the effect of each event. Title, setup and comments are optional. ``begins:
election 3`` includes the first three events of the scenario ``election``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from types import MappingProxyType

from model_check.core.errors import ModelError
from model_check.model import AnyModel
from model_check.reporting.trace_step import which
from model_check.runs.stepper import Choice, Stepper

EVENT = re.compile(r"(?:(?P<source>\S+) -> )?(?P<process>\S+): (?P<words>.+)")


class BadScenario(ModelError):
    """A line of a scenario matches no enabled step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """A parsed scenario."""

    name: str
    title: str
    setup: str
    """The model, as command-line flags."""
    events: tuple[tuple[str, str], ...]
    """Each event, with its commentary."""


@cache
def scenarios() -> dict[str, Scenario]:
    """Return all scenarios by name, in reading order."""
    folder = files("model_check.raft").joinpath("scenario_scripts")
    texts = sorted((f.name, f.read_text(encoding="utf-8")) for f in folder.iterdir())
    found: dict[str, Scenario] = {}
    for name, text in texts:
        scenario = parse(name.removesuffix(".txt"), text, found)
        found[scenario.name] = scenario
    return found


def parse(name: str, text: str, others: Mapping[str, Scenario] = MappingProxyType({})) -> Scenario:
    """Parse a scenario, which may include the beginning of one of the ``others``."""
    title, setup, events, group_size = "", "", list[tuple[str, str]](), 1
    for line in filter(str.strip, text.splitlines()):
        if line.startswith("#"):
            title = title or line.removeprefix("#").strip()
        elif line.startswith("setup:"):
            setup = line.removeprefix("setup:").strip()
        elif others and line.startswith("begins:"):
            _, other, count = line.split()
            events += others[other].events[: int(count)]
        elif line[0].isspace() and events:
            commented = [
                (event, f"{comment} {line.strip()}".strip())
                for event, comment in events[-group_size:]
            ]
            events[-group_size:] = commented
        else:
            route, colon, words = line.strip().partition(": ")
            sources, arrow, targets = (part.split(", ") for part in route.partition(" -> "))
            group = [f"{s}{arrow[0]}{t}{colon}{words}" for s in sources for t in targets]
            events += [(event, "") for event in group]
            group_size = len(group)
    return Scenario(
        name=name.partition("-")[2] or name, title=title, setup=setup, events=tuple(events)
    )


def play(scenario: Scenario, begin: Callable[[str], Stepper]) -> tuple[Stepper, list[int]]:
    """Play a scenario. Return the run, and the index of each event among the enabled steps."""
    path = begin(scenario.setup)
    taken = []
    for event, _ in scenario.events:
        choices = path.choices()
        number = find(path.model, choices, event)
        taken.append(number)
        path.take(choices[number].step)
    return path, taken


def find(model: AnyModel, choices: list[Choice], event: str) -> int:
    """Return the index of the step that an event names. Raises ``BadScenario``."""
    parsed = EVENT.fullmatch(event)
    if parsed is None:
        raise BadScenario(
            f"{event!r} is neither 'process: action' nor 'source -> process: message'"
        )
    matching = [
        number
        for number, (step, _) in enumerate(choices)
        if model.name_of(step.process) == parsed["process"]
        and (None if step.source is None else model.name_of(step.source)) == parsed["source"]
        and any(
            (name + which(step)).lower().startswith(parsed["words"].lower())
            for name in (model.label(step.what), model.show(step.what))
        )
    ]
    if not matching:
        raise BadScenario(f"{event!r} is not enabled at this point of the scenario")
    undelivered = [number for number in matching if not choices[number].has_arrived]
    return matching[0] if parsed["source"] is None else (undelivered or matching)[-1]
