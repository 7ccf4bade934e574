"""Read a link of the explorer: ``?setup=FLAGS&path=SCENARIO&faults=FAULTS``.

``path`` is the text of a scenario. ``faults`` lists the processes and links that the user has
switched off or on again, as in ``7x0.9x0-1``: the first process after seven steps, and its link to
the second after nine. Only the page reads them, since to the model they are steps not taken.

Releases up to 0.5 wrote ``path`` as ``3.12.x0``: the position of each step among the enabled ones,
with the faults between them. Their ``setup`` of a user's model is the position of an initial state.
The page replaces such a link by the present form when it opens it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from model_check.explorer.scenarios import Line, parse

POSITIONS = re.compile(r"[.]?(?:(?:[0-9]{1,7}|x[0-9]+(?:-[0-9]+)?)(?:[.]|$))+")
Item = Line | int
"""A line of a scenario, or the position of a step."""


class Link(NamedTuple):
    """A run, as a URL describes it."""

    setup: str
    items: tuple[Item, ...]
    faults: str = ""


def parse_link(query: Mapping[str, str], default_setup: str, initial: Sequence[str]) -> Link:
    """Parse the query of a URL with a ``path``, given the setups of the initial states."""
    scenario = parse("this link", query["path"])
    items, faults = list[Item](), query.get("faults", "").split(".")
    for line in scenario.lines:
        if not POSITIONS.fullmatch(line.text):
            items.append(line)
            continue
        for part in line.text.strip(".").split("."):
            if part.startswith("x"):
                faults.append(f"{len(items)}{part}")
            else:
                items.append(int(part))
    setup = query.get("setup", scenario.setup or default_setup)
    setup = {str(number): name for number, name in enumerate(initial)}.get(setup or "0", setup)
    return Link(setup, tuple(items), ".".join(filter(None, faults)))
