"""MULTI to EXEC: the commands of a transaction are collected here, and sent as one log entry."""

from __future__ import annotations

from typing import TypeAlias

from impl.machine import Failure
from impl.redis.actions import Step
from impl.redis.commands.data import Command, Convert, Operation, Refused

MAX_QUEUED_BYTES = 16 << 20
"""How much one transaction may ask for, with ``STEP_COST`` for each command."""
STEP_COST = 100
"""Bytes of a command beside its words."""
ABORTED = Failure("EXECABORT", "Transaction discarded because of previous errors.")
TOO_LARGE = Failure("ERR", f"the transaction is too large: at most {MAX_QUEUED_BYTES} bytes")

Delayed: TypeAlias = list[bytes]
"""The words of a command on the connection, which is carried out when the transaction is."""


class Transaction:
    """See the module."""

    def __init__(self, database: int) -> None:
        self.database_before = database
        """Selected when the transaction began."""
        self.is_aborted = False
        """Was one of the commands refused?"""
        self.steps: list[Step | Delayed] = []
        self.size = 0
        """Bytes that it keeps."""

    def add(self, step: Step | Delayed, size: int) -> None:
        """One more command; raises ``Refused`` if it is one too many."""
        self.size += size + STEP_COST
        if self.size > MAX_QUEUED_BYTES:
            self.steps.clear()
            raise Refused(TOO_LARGE)
        self.steps.append(step)


def operation_in_queue(command: Command[Convert], words: list[bytes]) -> Operation:
    """In a transaction a wrong argument fails when its turn comes; the others are carried out."""
    try:
        return command.operation(words)
    except Refused as refused:
        return "fail", refused.failure.code, refused.failure.text
