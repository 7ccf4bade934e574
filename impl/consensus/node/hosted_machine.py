"""What a node reads of its state machine, beyond the methods that users implement."""

from math import inf
from typing import Protocol

from impl.machine import StateMachine


class HostedMachine(StateMachine, Protocol):
    """The store, or the library's wrapper of a user's code. A subclass inherits the defaults."""

    @property
    def time_ms(self) -> int:
        """The latest time that was passed to ``apply``, also after a restore; 0 if unknown."""
        return 0

    @property
    def backlog(self) -> int:
        """How many more batches it needs for overdue work, such as expiring keys."""
        return 0

    @property
    def room(self) -> float:
        """How many bytes of commands the leader may log without calling ``decide``."""
        return inf

    @property
    def needs_correction(self) -> bool:
        """Whether only a command can make a snapshot possible. Its host refuses the others."""
        return False

    @property
    def quota(self) -> int:
        """Its limit on memory, or 0 if it has none."""
        return 0

    @property
    def key_count(self) -> int:
        """Its number of keys, or 0 if it does not count them."""
        return 0
