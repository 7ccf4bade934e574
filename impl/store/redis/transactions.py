"""MULTI to EXEC: the commands of a transaction are collected here, and sent as one log entry."""

from impl.machine import Failure
from impl.store.redis.command_actions import Step
from impl.store.redis.commands.data import Command, Convert, Operation, Refused

MAX_QUEUED_BYTES = 16 << 20
"""The limit on one transaction, with ``STEP_COST`` for each command."""
STEP_COST = 100
"""The bytes that a command counts besides its arguments."""
ABORTED = Failure("EXECABORT", "Transaction discarded because of previous errors.")

type Delayed = list[bytes]
"""A connection-level command, which runs at EXEC."""


class Transaction:
    """The queued commands of one transaction."""

    def __init__(self, database: int) -> None:
        self.database_before = database
        """The database that was selected at MULTI."""
        self.is_aborted = False
        """Whether one of the commands was refused."""
        self.steps: list[Step | Delayed] = []
        self.size = 0
        """The bytes counted against ``MAX_QUEUED_BYTES``."""

    def add(self, step: Step | Delayed, size: int) -> None:
        """Queue a command. Raise ``Refused`` if the transaction becomes too large."""
        self.size += size + STEP_COST
        if self.size > MAX_QUEUED_BYTES:
            self.steps.clear()
            raise Refused(f"the transaction is too large: at most {MAX_QUEUED_BYTES} bytes")
        self.steps.append(step)


def operation_in_queue(command: Command[Convert], args: list[bytes]) -> Operation:
    """Return a command's operation; a wrong argument becomes a step that fails at EXEC."""
    try:
        return command.operation(args)
    except Refused as refused:
        return "fail", refused.failure.code, refused.failure.text
