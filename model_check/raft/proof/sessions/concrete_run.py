"""Run the real session table, to show that it executes requests at all.

A table that refuses every request also executes each at most once. The symbolic table cannot tell
the two apart, because it allows more than the real one: the length of a dict is any number there.
"""

from collections.abc import Callable, Iterator
from typing import Any

FIRST, SECOND = b"first", b"second"


def doubts_about(new_table: Callable[[], Any]) -> Iterator[str]:
    """Yield the first way in which a short run of a table differs from what a client expects."""
    try:
        failed = next((name for name, holds in expectations(new_table()) if not holds), None)
    except Exception as error:
        yield f"a run of the real table raises {error!r}"
    else:
        if failed is not None:
            yield f"a run of the real table does not show that {failed}"


def expectations(table: Any) -> Iterator[tuple[str, bool]]:
    """Make one call after another in one session, and yield whether each does as expected."""
    session, executed = table.open(0), []

    def call(serial: int, result: bytes) -> Any:
        def run() -> bytes:
            executed.append(result)
            return result

        return table.call(0, session, serial, serial, run)

    yield "a request is executed", call(1, FIRST) == FIRST and executed == [FIRST]
    yield "a retry gets the result", call(1, FIRST) == FIRST and executed == [FIRST]
    yield "the next request is executed", call(2, SECOND) == SECOND and executed == [FIRST, SECOND]
    is_refused = call(1, FIRST) not in (FIRST, SECOND)
    yield "a late retry gets an error", is_refused and executed == [FIRST, SECOND]
