"""Call the properties along a recorded run, and note which have applied."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from mmap import mmap

from model_check.core.errors import FAULTS
from model_check.model import Property
from model_check.reporting.trace_step import Violation
from model_check.runs.step_evaluation import violation_of

Predicate = Callable[..., bool | None]


class AppliedProperties:
    """A flag for each property, in memory that forked processes share."""

    def __init__(self, properties: Sequence[Property]) -> None:
        self._properties = properties
        self._places = {prop.name: place for place, prop in enumerate(properties)}
        self._flags = mmap(-1, len(properties))

    def all(self) -> list[Property]:
        return [prop for prop in self._properties if self._flags[self._places[prop.name]]]

    def all_hold(self, predicates: Iterable[tuple[str, Predicate]], *values: object) -> bool:
        """Return whether none of these named predicates is false. One that raises is."""
        try:
            for name, predicate in predicates:
                if (verdict := predicate(*values)) is False:
                    return False
                if verdict is not None:
                    self._flags[self._places[name]] = 1
        except FAULTS:
            return False
        return True

    def violations(self, properties: Iterable[Property], *values: object) -> Iterator[Violation]:
        """Yield a violation for each property that is false for these values."""
        for prop in properties:
            if (verdict := prop.verdict(*values)) is not None:
                self._flags[self._places[prop.name]] = 1
            if verdict is False:
                yield violation_of(prop, values)
