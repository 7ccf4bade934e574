"""A list of the calls that have run, in a ``Replicated`` and in a ``Replica``."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from impl.embedding.classes.commands import command
from impl.embedding.replicated import Replicated
from impl.machine import Result
from impl.replica import Replica
from impl.testing.objects.simulation import ObjectNode
from impl.testing.simulator.clusters import Cluster
from impl.testing.simulator.nodes import EmbeddedNode

Process = EmbeddedNode[Any]


@dataclass
class Journal:
    """The object of a ``Replicated``."""

    calls: list[bytes] = field(default_factory=list)

    @command
    def add(self, name: bytes) -> int:
        """Append a call, and return its position."""
        self.calls.append(name)
        return len(self.calls) - 1


class JournalMachine(Journal):
    """The state machine of a ``Replica``, which keeps whatever ``apply`` gets."""

    def apply(self, time_ms: int, commands: Sequence[bytes]) -> list[Result]:
        return [self.add(name) for name in commands]

    def query(self, time_ms: int, query: object) -> Result:
        return list(self.calls)

    def next_due(self) -> int | None:
        return None

    def snapshot(self) -> Iterator[bytes]:
        return iter([msgspec.msgpack.encode(self.calls)])

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.calls = msgspec.msgpack.decode(b"".join(chunks))


class Journals(Cluster[Process]):
    """Members of a replicated ``Journal``."""

    def _create(self, member: int, port: int) -> Process:
        node = ObjectNode[Journal](self.loop, self._disks, member, f"n{member}-{port}")
        node.kind, node.is_strict = Journal, False
        return node


async def append(name: bytes, own: Replicated[Journal] | Replica) -> object:
    """Make a call at a member, and return its position."""
    return await (own.write(name) if isinstance(own, Replica) else own.call(Journal.add, name))


async def read_calls(own: Replicated[Journal] | Replica) -> object:
    """Return the calls, by a linearizable read."""
    return await own.read(lambda journal: journal.calls)
