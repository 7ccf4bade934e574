"""The processes and links that the user has switched off, or on again.

``7x0.9x0-1`` is the first process after seven steps, and its link to the second after nine. To the
model, a fault is only steps that are not taken.
"""

import re
from collections import defaultdict
from collections.abc import Sequence

from model_check.model import AnyModel
from model_check.reporting.trace_step import TraceStep

SWITCH = re.compile(r"([0-9]{1,7})x([0-9]{1,7})(?:-([0-9]{1,7}))?")
Fault = frozenset[int]
"""A process, or the two ends of a link."""


def check_faults(faults: str, model: AnyModel, steps: Sequence[TraceStep]) -> None:
    """Raise ``ValueError`` unless the faults belong to this run, and no step passes one."""
    switches = defaultdict[int, set[Fault]](set)
    for text in faults.split(".") if faults else ():
        after, fault = _parse(text, model)
        if after > len(steps):
            raise ValueError(f"the fault {text} comes after the last step")
        switches[after] ^= {fault}
    active = set[Fault]()
    for before, step in enumerate(steps if switches else ()):
        active ^= switches[before]
        if frozenset({step.process}) in active or frozenset({step.source, step.process}) in active:
            raise ValueError(f"step {before + 1} needs a process or a link that is down")


def _parse(text: str, model: AnyModel) -> tuple[int, Fault]:
    if (found := SWITCH.fullmatch(text)) is None:
        raise ValueError(f"{text[:40]!r} is no fault: write 7x0 for a process, or 7x0-1 for a link")
    after, *places = (int(number) for number in found.groups() if number)
    if places != sorted(set(places)) or places[-1] >= len(model.processes):
        raise ValueError(f"the fault {text} names no process or link of this model")
    return after, frozenset(model.processes[place] for place in places)
