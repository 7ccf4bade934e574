"""The log lines of all nodes, with their machine and virtual time."""

import logging
import sys
from dataclasses import dataclass

from impl.testing.simulator.virtual_time_loop import CURRENT_MACHINE, Loop


@dataclass(frozen=True, slots=True)
class Line:
    """One log line."""

    at: float
    machine: str
    level: int
    text: str

    def __str__(self) -> str:
        return f"{self.at:9.3f} {self.machine} {logging.getLevelName(self.level)} {self.text}"


class Log(logging.Handler):
    """Collects the lines. A logged traceback is an error of the simulation."""

    def __init__(self, loop: Loop) -> None:
        super().__init__(logging.INFO)
        self._loop = loop
        self.lines: list[Line] = []

    def emit(self, record: logging.LogRecord) -> None:
        machine, text = CURRENT_MACHINE.get(), record.getMessage()
        name = machine.name if machine else ""
        if record.exc_info:
            self._loop.report(f"{record.exc_info[1]!r} in {name}: {text}", record.exc_info[1])
        elif machine is not None and record.levelno == logging.CRITICAL:
            machine.fatal_error = machine.fatal_error or sys.exception()
        self.lines.append(Line(self._loop.time(), name, record.levelno, text))

    def of(self, machine: object, since: float = 0) -> str:
        """Return all that one machine has logged since a given time."""
        name = str(machine)
        return "\n".join(x.text for x in self.lines if x.machine == name and x.at >= since)
