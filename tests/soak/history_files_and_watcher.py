"""History files, and a client that watches keys."""

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from impl.client import Client
from impl.testing.linearizability.requests import Words
from tests.support.linearizability import NEVER, Operation, parts, written


def save(operations: Iterable[Operation], file: Path) -> None:
    """Append one JSON object per operation: ``command``, ``invoked``, ``returned``, ``result``.

    ``invoked`` and ``returned`` are positions in one total order of all client events. ``returned``
    is null if no reply came: the command took effect at any time after it was invoked, or never.
    Commands that were certainly not executed are omitted. A key that ends with "pair" stands for
    two keys, which are written in one transaction and read by one command.
    """
    with file.open("a", encoding="ascii") as lines:
        for o in operations:
            row = {
                "command": [word.decode() for word in o.words],
                "invoked": o.invoked,
                "returned": None if o.returned == NEVER else o.returned,
                "result": o.result.decode() if isinstance(o.result, bytes) else o.result,
            }
            if not o.is_void:
                lines.write(json.dumps(row) + "\n")


def load(file: Path) -> list[Operation]:
    """Read the operations that ``save`` wrote."""
    found = []
    for line in file.read_text(encoding="ascii").splitlines():
        row = json.loads(line)
        words = tuple(word.encode() for word in row["command"])
        result = row["result"]
        if words[0] == b"GET" and result is not None:
            result = result.encode()
        found.append(Operation(words, row["invoked"], result, row["returned"] or NEVER))
    return found


class Watcher:
    """A client that watches all keys with a prefix."""

    def __init__(self, addresses: Sequence[str], prefix: bytes) -> None:
        self._client = Client(addresses)
        self._prefix = prefix
        self._seen: Counter[tuple[bytes, bytes]] = Counter()

    async def run(self) -> None:
        """Count change events until cancelled."""
        async for change in self._client.watch(self._prefix, "0"):
            for value in parts(change.value or b"")[-1:]:
                self._seen[change.key, value] += 1

    def close(self) -> None:
        """Close the client."""
        self._client.close()

    def missed(self, operations: Iterable[Operation]) -> list[Words]:
        """Return the acknowledged writes for which it did not get exactly one event."""
        return [
            o.words
            for o in operations
            if (value := written(o)) is not None
            and o.result is not None
            and not o.words[1].endswith(b"pair")
            and self._seen[o.words[1], value] != 1
        ]
