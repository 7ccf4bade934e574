"""Estimates how many bytes a batch of writes copies, which their length does not show.

An APPEND of ten bytes, or an EXPIRE, copies the whole value.
"""

from dataclasses import dataclass
from typing import Any

from impl.store.data.database import MAX_VALUE_BYTES
from impl.store.data.operations import Stores, stored_by
from impl.store.data.store import KeyValueStore


@dataclass(slots=True)
class CopyEstimate:
    """Assumes that each operation copies the longest value that the batch has touched so far."""

    store: KeyValueStore
    total: int = 0
    _longest: int = 0

    def note_value(self, length: int) -> None:
        """Note that a value of this length may exist from now on."""
        if length > self._longest:
            self._longest = min(length, MAX_VALUE_BYTES)

    def add(self, operation: Any, database: int = 0) -> None:
        """Add the next operation of the batch."""
        match operation:
            case ["in", number, inner]:
                self.add(inner, number)
            case ["session_call", *_, inner]:
                self.add(inner, database)
            case [name, *arguments]:
                stores, records = stored_by(name), self.store.database(database).records
                for argument in arguments:
                    if isinstance(argument, bytes):
                        self.note_value(len(argument))
                        if stores >= Stores.SAME_VALUE and (record := records.get(argument)):
                            self.note_value(len(record.value))
                    elif isinstance(argument, int) and stores is Stores.ANYTHING:  # an offset
                        self.note_value(argument)
                if stores >= Stores.SAME_VALUE:
                    self.total += self._longest
