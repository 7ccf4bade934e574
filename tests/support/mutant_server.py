"""``python -m impl`` with a mutant node or store, to test the soak run and the stateful tests.

python -m tests.support.mutant_server ReadsWithoutConfirming serve ...
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Any

import impl.consensus.member
import impl.store.server.server
from impl.__main__ import main
from impl.consensus.node.node import Node
from impl.consensus.node.persistence import Persistence
from impl.consensus.node.requests.reads import Reads
from impl.machine import Result
from impl.store.data.store import KeyValueStore
from spec.driver.disk import durable_up_to, writes_to_log
from spec.events import ReadRequest
from spec.state import Index, Log


class HastyPersistence(Persistence):
    """Reports a write as durable 200 ms before it starts it."""

    def write(self, log: Log) -> None:
        if self.is_writing or not self._unwritten:
            return
        batch, self._unwritten = self._unwritten, []
        self.clock.call_later(0.2, lambda: self._disk.write(batch, lambda: None))
        self._finish(len(batch), durable_up_to(log) if writes_to_log(batch) else None)


class SendsBeforeDurable(Node):
    """Sends messages before the writes that they wait for are durable."""

    def __init__(self, **parts: Any) -> None:
        super().__init__(**parts)
        self._persistence.__class__ = HastyPersistence
        self._persistence.clock = parts["clock"]


class UnconfirmedReads(Reads):
    """Treats every read as confirmed."""

    def next_requests(self) -> list[ReadRequest]:
        self.confirmed.append((Index(0), list(self.waiting)))
        self.waiting.clear()
        return []


class ReadsWithoutConfirming(Node):
    """Answers reads from its own state, without checking whether another node leads."""

    def __init__(self, **parts: Any) -> None:
        super().__init__(**parts)
        self._reads.__class__ = UnconfirmedReads


class AppliesTwice(KeyValueStore):
    """Applies every command twice."""

    def apply(self, time_ms: int, commands: Sequence[bytes]) -> list[Result]:
        super().apply(time_ms, commands)
        return super().apply(time_ms, commands)


def install(mutant: type, assign=setattr) -> None:
    """Make servers use a mutant class."""
    if issubclass(mutant, Node):
        assign(impl.consensus.member, "Node", mutant)
    else:
        assign(impl.store.server.server, "KeyValueStore", mutant)


if __name__ == "__main__":
    install(globals()[sys.argv.pop(1)])
    main()
