"""What the servers log, by machine and in the time of the world."""

from __future__ import annotations

import logging
from dataclasses import dataclass

from tests.world.loop import HERE, Loop


@dataclass(frozen=True, slots=True)
class Line:
    """Of a log."""

    at: float
    machine: str
    level: int
    text: str

    def __str__(self) -> str:
        """With its time."""
        return f"{self.at:9.3f} {self.machine} {logging.getLevelName(self.level)} {self.text}"


class Log(logging.Handler):
    """What all servers have logged."""

    def __init__(self, loop: Loop) -> None:
        super().__init__(logging.INFO)
        self._loop = loop
        self.lines: list[Line] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a line."""
        if record.exc_info:
            self._loop.errors.append(self.format(record))
        machine = HERE.get()
        name = machine.name if machine else ""
        self.lines.append(Line(self._loop.time(), name, record.levelno, record.getMessage()))

    def of(self, machine: object, since: float = 0) -> str:
        """All that one machine has logged."""
        name = str(machine)
        return "\n".join(x.text for x in self.lines if x.machine == name and x.at >= since)
