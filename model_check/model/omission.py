"""Something that a check leaves out. Its result lists each one: see ``reporting.scope``."""

from dataclasses import dataclass
from typing import Literal, get_args

from model_check.core.errors import ModelError

Kind = Literal["property", "goal", "witness", "behaviour", "bound", "sample"]


@dataclass(frozen=True, slots=True)
class Omission:
    """One way in which a check covers less than every property in every behaviour.

    * ``property``, ``goal``, ``witness``: it was not checked, and ``subject`` is its name.
    * ``behaviour``: ``subject`` describes runs within the bounds that were not explored.
    * ``bound``: ``subject`` describes a bound, and what it hides.
    * ``sample``: ``subject`` is an assumption of the search that was verified only for a sample.
    """

    kind: Kind
    subject: str
    cause: str = ""
    """The flag that is responsible, or the reason in a few words."""

    def __post_init__(self) -> None:
        """Reject an unknown kind: no verdict would mention it."""
        if self.kind not in get_args(Kind):
            kinds = ", ".join(get_args(Kind))
            raise ModelError(f"the kind of an Omission must be one of {kinds}, not {self.kind!r}")
