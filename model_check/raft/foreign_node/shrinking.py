"""Shorten a failed run: replay it without some of its events, and keep it if it fails alike."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import combinations

from model_check.core.errors import location_of
from model_check.raft.foreign_node.cluster import Cluster, Packet, Record, Stall, Violation
from model_check.raft.foreign_node.host import Read
from model_check.raft.foreign_node.states import names_of

MOST_EVENTS = 60_000
"""Shrinking ends when it has replayed so many."""


class Failure:
    """A run, and the error in which it has ended."""

    def __init__(
        self, cluster: Cluster, error: Exception, new_cluster: Callable[[int], Cluster]
    ) -> None:
        self.cluster, self.error, self._new_cluster = cluster, error, new_cluster
        self._budget = MOST_EVENTS

    @property
    def _records(self) -> list[Record]:
        """The events that a replay must repeat. Those of a stall follow by themselves."""
        return self.cluster.history[: self.cluster.calm[0] if type(self.error) is Stall else None]

    def with_timeline(self) -> Exception:
        """Return the error with the events that have led to it."""
        error, timeline = self.error, self.cluster.timeline(self.error)
        if isinstance(error, Violation | Stall):
            return type(error)(f"{error}\n\n{timeline}")
        error.__notes__ = [timeline]
        return error

    def shrink(self) -> None:
        size = len(self._records) // 2
        while size > 1:
            self._remove(size)
            size = min(size, len(self._records)) // 2
        while self._use_three_servers() | self._remove(2) | self._remove(1) | self._avoid_crashes():
            pass

    def _remove(self, size: int) -> bool:
        """Try without each range of so many events. Return whether that has helped."""
        length = end = len(self._records)
        while (end := min(end, len(self._records))) > 0:
            self._adopt(self._records[: max(end - size, 0)] + self._records[end:])
            end -= size
        return len(self._records) < length

    def _avoid_crashes(self) -> bool:
        records = self._records
        return any(
            self._adopt([replace(r, crash=None) if r is crashed else r for r in records])
            for crashed in records
            if crashed.crash is not None
        )

    def _use_three_servers(self) -> bool:
        names = self.cluster.names
        return len(names) > 3 and any(
            self._adopt(self._records, dict(zip(kept, names_of(3), strict=True)))
            for kept in combinations(names, 3)
        )

    def _adopt(self, records: Sequence[Record], names: Mapping[str, str] | None = None) -> bool:
        """Replay events on the servers with these new names. Keep the run if it fails alike."""
        if self._budget < 0:
            return False
        names = names or {name: name for name in self.cluster.names}
        group = [names[name] for name in self.cluster.calm[1] if name in names]
        cluster = self._new_cluster(len(names))
        try:
            _replay(cluster, records, names)
            if type(self.error) is Stall and 2 * len(group) > len(names):
                cluster.recover(group)
        except Exception as error:
            if _kind(error) == _kind(self.error):
                self.cluster, self.error = cluster, error
        cluster.close()
        self._budget -= len(cluster.history)
        return self.cluster is cluster


def _kind(error: Exception) -> object:
    if isinstance(error, Violation):
        return str(error).partition("\n")[0]
    return Stall if isinstance(error, Stall) else (type(error), location_of(error))


def _replay(cluster: Cluster, records: Sequence[Record], names: Mapping[str, str]) -> None:
    """Repeat each event that is still possible. A message may differ from what it was."""
    numbers = {0: 0}
    for record in records:
        if (node := names.get(record.node)) is None:
            continue
        cause: str | Read | Packet | None = record.cause
        if isinstance(cause, Read):
            cause = Read(cluster.committed)
        elif isinstance(cause, Packet):
            cause = _successor(cluster, cause, names, numbers.get(cause.origin))
        if cause is not None:
            cluster.crash_point = lambda: record.crash  # noqa: B023 (it is called at once)
            numbers[record.number] = len(cluster.history) + 1
            cluster.give(node, cause)


def _successor(
    cluster: Cluster, old: Packet, names: Mapping[str, str], origin: int | None
) -> Packet | None:
    """Return the message that the same event has sent, or else the latest one like it."""
    like = names.get(old.message.source), names[old.target], old.message.kind
    found = [p for p in cluster.packets if (p.message.source, p.target, p.message.kind) == like]
    return max(
        reversed(found),
        key=lambda new: (new.origin == origin, new.message.saved == old.message.saved),
        default=None,
    )
