"""Read a link of the explorer: ``?setup=FLAGS&path=SCENARIO&faults=FAULTS``.

``path`` is the text of a scenario. ``faults`` lists the processes and links that the user has
switched off or on again, as in ``7x0.9x0-1``: the first process after seven steps, and its link to
the second after nine. Only the page reads them, since to the model they are steps not taken.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from model_check.explorer.scenarios import Line, parse


class Link(NamedTuple):
    """A run, as a URL describes it."""

    setup: str
    lines: tuple[Line, ...]
    faults: str = ""


def parse_link(query: Mapping[str, str], default_setup: str, initial: Sequence[str]) -> Link:
    """Parse the query of a URL with a ``path``, given the setups of the initial states."""
    scenario = parse("this link", query["path"])
    setup = query.get("setup", scenario.setup or default_setup) or next(iter(initial), "")
    return Link(setup, scenario.lines, query.get("faults", scenario.faults))
