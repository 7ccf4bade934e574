"""Read a link of the explorer, which has the same parts as a scenario file.

``?setup=FLAGS&faults=FAULTS&steps=N&path=SCENARIO``, where ``path`` is the text of a scenario. A
link to a user's model has its flags as ``model``, and its initial state as ``setup``. Those flags
are only compared: a link never chooses which code is loaded.
"""

from collections.abc import Mapping
from dataclasses import replace

from model_check.explorer.scenarios import Scenario, parse

OF_A_RUN = {"model", "setup", "faults", "loop", "reported", "steps", "path"}
DAMAGED = "this link is damaged"


def check_names(query: Mapping[str, str]) -> None:
    """Raise ``ValueError`` unless the names are those of a run, of a scenario, or none."""
    if unknown := sorted(query.keys() - {*OF_A_RUN, "scenario"}):
        raise ValueError(f"{DAMAGED}: it has an unknown part, {unknown[0][:40]!r}")
    if "scenario" in query and len(query) > 1:
        raise ValueError(f"{DAMAGED}: it names a scenario, and also another run")
    if query and query.keys().isdisjoint({"scenario", "path"}):
        raise ValueError(f"{DAMAGED}: it ends before its steps")


def parse_link(query: Mapping[str, str], model: str, default_setup: str) -> Scenario:
    """Parse a query that has a ``path``, for the explorer of a ``model``; "" is Raft."""
    scenario = parse("this link", query["path"])
    setup = query.get("setup", scenario.setup or default_setup)
    made_for = query.get("model", "" if setup.startswith("-") else model)
    if made_for != model:
        theirs, ours = (flags or "the built-in Raft" for flags in (made_for, model))
        raise ValueError(f"this link was made for {theirs}, but this explorer runs {ours}")
    if len(scenario.lines) < (steps := _number(query, "steps")):
        raise ValueError(f"{DAMAGED}: it has only {len(scenario.lines)} of its {steps} steps")
    return replace(
        scenario,
        setup=setup,
        faults=query.get("faults", scenario.faults),
        loop=_number(query, "loop") or scenario.loop,
        reported=query.get("reported", scenario.reported),
    )


def _number(query: Mapping[str, str], name: str) -> int:
    text = query.get(name, "0")
    if not (text.isdecimal() and len(text) < 8):
        raise ValueError(f"{DAMAGED}: {name} is no number")
    return int(text)
