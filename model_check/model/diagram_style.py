"""How a model describes its processes to the diagrams."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """One entry of a process's log in a diagram."""

    text: str
    colour: int = 0
    """Cells, processes and messages with the same number have the same colour."""
    is_settled: bool = False
    """Whether it is drawn as final, like a committed entry."""
    title: str = ""
    """The description of the cell in the legend."""
    span: int = 1
    """The number of log indices that it covers, which is more than one for a snapshot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Look:
    """How diagrams show a process."""

    title: str
    """Its state in one or two words."""
    badge: str = ""
    """The state in one to three letters, for the marker of a step."""
    colour: int | None = None
    weight: int = 1
    """The thickness of its line: 1 to 3."""
    cells: tuple[Cell, ...] = ()
    note: str = ""
    """A few words that the picture of logs shows beside the cells."""
