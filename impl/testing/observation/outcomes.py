"""What the end of a request says about its effect, and the check that this is true.

A request that returns is done.
"""

from asyncio import CancelledError
from enum import Enum
from typing import NamedTuple

from impl.errors import (
    CommandRaised,
    LockLost,
    OutcomeUnknown,
    Stopped,
    TooLarge,
    Unavailable,
)
from impl.testing.simulator.nodes import Crashed

Errors = tuple[type[BaseException], ...]


class Outcome(Enum):
    """The value says how often the request may take effect."""

    DONE = (1,)
    NOT_DONE = (0,)
    UNKNOWN = (0, 1)


class Operation(NamedTuple):
    """Some methods, with the exceptions that they may raise, by outcome."""

    methods: tuple[str, ...]
    done: Errors = ()
    not_done: Errors = ()
    unknown: Errors = ()

    def outcome(self, ending: object) -> Outcome:
        """Return what a result or an exception means. One that is not listed fails the test."""
        if isinstance(ending, (Crashed, *self.unknown)):
            return Outcome.UNKNOWN
        if isinstance(ending, self.not_done):
            return Outcome.NOT_DONE
        if isinstance(ending, BaseException) and not isinstance(ending, self.done):
            raise AssertionError(f"{self.methods[0]} raises {ending!r}") from ending
        return Outcome.DONE

    def check_effects(self, ending: object, effects: int) -> None:
        """Fail unless the request has taken effect as often as its end says."""
        how = {0: "no effect", 1: "an effect"}.get(effects, f"its effect {effects} times")
        assert effects in self.outcome(ending).value, (
            f"{self.methods[0]} has {how}, although it ended with {ending!r}"
        )

    def check_cause(self, ending: object, *, is_disturbed: bool) -> None:
        """Fail if the request has failed although no fault explains that."""
        self.outcome(ending)
        assert is_disturbed or not isinstance(ending, BaseException), (
            f"no fault explains that {self.methods[0]} ended with {ending!r}"
        )


CALL = Operation(
    ("call", "Replica.write"),
    done=(CommandRaised,),
    not_done=(Unavailable, TooLarge, Stopped),
    unknown=(OutcomeUnknown, CancelledError),
)
LOCK = Operation(
    ("lock", "semaphore", "election"),
    done=(LockLost,),
    not_done=(TimeoutError, Stopped),
    unknown=(CancelledError,),
)
