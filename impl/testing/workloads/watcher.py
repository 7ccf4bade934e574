"""A client that follows changes with ``XREAD``, and resumes at any node."""

import asyncio
from collections.abc import Coroutine
from contextlib import closing, suppress
from random import Random
from typing import Any

import impl.client
from impl.store.data import revisions
from impl.store.data.revisions import ALL, Event, Position
from impl.testing.linearizability.history import History
from impl.testing.linearizability.requests import Error, Status, shown, status_of
from impl.testing.observation.situations import Situation
from impl.testing.simulator.nodes import ServerNode
from impl.testing.workloads.client import Client

BLOCK_MS, WAKE_MS = 300, 30
"""A read blocks so long, and must return a change that its node has applied this much earlier."""


class Watcher:
    """Watches the keys with a prefix, and compares what it gets with the committed changes."""

    def __init__(self, history: History, database: int, prefix: bytes) -> None:
        self._history, self._database, self._prefix = history, database, prefix
        self._position: Position | None = None
        """``None`` at first, and after ``TRIMMED``."""
        self._node: ServerNode | None = None

    def unseen(self) -> list[Event]:
        """Return the committed changes that it has yet to see."""
        if self._position is None:
            return []
        events = self._history.events_after(self._position)
        return [
            e for e in events if e.database == self._database and e.key.startswith(self._prefix)
        ]

    async def poll(self, node: ServerNode, random: Random, reads: int) -> None:
        """Read the next changes at a node, and check them. Further reads mostly have to wait."""
        with closing(await Client.connect(node, self._history)) as client:
            for left in reversed(range(reads)):
                await self.read(client, 100 if left else random.choice([1, 3, 100]), BLOCK_MS)

    async def read(self, client: Client, count: int, block_ms: int) -> bool:
        """Check the next changes. Return false if it has only lost or found its position."""
        if (position := self._position) is None:
            self._begin_at(await client.ask_unrecorded((b"REVISION",)))
            return False
        due = min(count, revisions.MAX_CHANGES, len(self.unseen()))

        def note_applied() -> None:
            nonlocal due
            applied = client.node.store.timeline.revision
            is_running = client.node.machine.postponed is None  # or the read may time out first
            if is_running and any(event.revision <= applied for event in self.unseen()):
                due = max(due, 1)

        timer = asyncio.get_running_loop().call_later((block_ms - WAKE_MS) / 1000, note_applied)
        read = b"XREAD COUNT %d BLOCK %d STREAMS watch:%b " % (count, block_ms, self._prefix)
        select, start = (b"SELECT", b"%d" % self._database), _as_id(position).encode()
        reply: Any = await client.ask_unrecorded(select, (*read.split(), start))
        timer.cancel()
        if reply == Error("TRIMMED"):
            self._on_trimmed(reply)
        elif status_of(reply) is Status.ANSWERED:
            self._check(client.node, reply[0][1] if reply else [], due)
        return self._position is not None

    async def follow(self, client: impl.client.Client, end: Coroutine[Any, Any, None]) -> None:
        """Check the changes that ``Client.watch`` yields, until ``end`` returns."""
        tasks = [asyncio.create_task(each) for each in (self._watch(client), end)]
        done, running = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in running:
            task.cancel()
        for task in done:
            task.result()

    async def _watch(self, client: impl.client.Client) -> None:
        if self._position is None:
            with suppress(impl.client.Unavailable):
                self._begin_at(await client.read("REVISION"))
            return
        try:
            async for change in client.watch(self._prefix, _as_id(self._position)):
                expected = [_change(event) for event in self.unseen()[:1]]
                assert [change] == expected, (
                    f"a watcher misses or repeats changes: it gets {change}, and not {expected}"
                )
                revision, number = map(int, change.position.split("-"))
                self._position = revision, number
        except impl.client.WatchTrimmed as error:
            self._on_trimmed(error)

    def _begin_at(self, revision: object) -> None:
        # To the store, revision 0 means the oldest change that it still has.
        self._position = (revision, ALL) if isinstance(revision, int) and revision else None

    def _on_trimmed(self, reply: object) -> None:
        assert self._position is not None, "it has asked for the changes after a position"
        assert self._history.may_be_trimmed(self._position), f"a watcher is trimmed early: {reply}"
        self._history.timeline.reach(Situation.WATCHER_TRIMMED)
        self._position = None

    def _check(self, node: ServerNode, entries: list[Any], due: int) -> None:
        events = self.unseen()[: max(due, len(entries))]
        expected = [_entry(event) for event in events]
        assert entries == expected, (
            f"a watcher misses or repeats changes: {node} sends {shown(entries)}, "
            f"and not {shown(expected)}"
        )
        if events:
            if self._node not in (None, node):
                self._history.timeline.reach(Situation.WATCHER_RESUMED)
            self._node, self._position = node, (events[-1].revision, events[-1].number)


def _as_id(position: Position) -> str:
    revision, number = position
    return f"{revision}" if number == ALL else f"{revision}-{number}"


def _change(event: Event) -> impl.client.Change:
    return impl.client.Change(f"{event.revision}-{event.number}", event.key, event.value)


def _entry(event: Event) -> list[object]:
    """Return a change as an entry of a stream."""
    fields = [b"op", b"del", b"key", event.key]
    if event.value is not None:
        fields = [b"op", b"set", b"key", event.key, b"value", event.value]
    return [b"%d-%d" % (event.revision, event.number), fields]
