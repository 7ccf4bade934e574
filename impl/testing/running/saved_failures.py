"""Keep the calls of a failure in the example database.

Its seed alone gives other calls after any edit, since Hypothesis draws constants of the source.
"""

from __future__ import annotations

import io
import pickle
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import is_dataclass
from enum import Enum
from typing import Any

from hypothesis.database import ExampleDatabase

from impl.testing.running.calls import Call, as_test
from impl.testing.running.replay import failure_of

VALUE_MODULES = "collections", "datetime", "decimal", "fractions", "ipaddress", "uuid"


class SavedFailures:
    """The failures of one machine."""

    def __init__(self, machine: type, database: ExampleDatabase) -> None:
        self._machine, self._database = machine, database
        self._key = f"the calls of {machine.__module__}.{machine.__qualname__}".encode()

    def save(self, calls: Sequence[Call], failure: Exception) -> None:
        """Save the calls, unless an argument cannot be pickled. Then only the seed is saved."""
        with suppress(pickle.PicklingError, TypeError, AttributeError):
            self._database.save(self._key, pickle.dumps((type(failure).__name__, calls)))

    def first_failure(self) -> Exception | None:
        """Repeat the saved calls. Delete those that pass, or that no longer fit the machine."""
        for saved in sorted(self._database.fetch(self._key), key=len):
            with suppress(Exception):  # loading a corrupt or outdated entry can raise anything
                kind, calls = _Values(io.BytesIO(saved)).load()
                failure = failure_of(self._machine, calls)
                if failure is not None and type(failure).__name__ == kind:
                    failure.add_note(as_test(self._machine, calls))
                    return failure
            self._database.delete(self._key, saved)
        return None


class _Values(pickle.Unpickler):
    """Loads only plain values, since a database may be shared, and must not run commands."""

    def find_class(self, module: str, name: str) -> Any:
        found = super().find_class(module, name) if module in sys.modules else None
        if isinstance(found, type):
            is_plain = is_dataclass(found) or issubclass(found, Enum | tuple | complex)
            if is_plain or found.__module__ in VALUE_MODULES:
                return found
        raise pickle.UnpicklingError(f"{module}.{name} is not the class of a plain value")
