"""Follow the nodes of a trace through their lines, as values of ``spec.state``."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from model_check.raft.trace_checking.lines import Change, Line, UnreadableTrace
from spec._util.fast_replace import replace
from spec._util.persistent_sequence import Entries
from spec.log import base_index, compact, last_index, splice, term_at
from spec.properties.history_variables import initial_server
from spec.state import (
    Command,
    Configuration,
    Entry,
    Follower,
    Index,
    IndexOf,
    Leader,
    Log,
    NoOp,
    Server,
    ServerId,
    Snapshot,
    Term,
)

LEADER, FOLLOWER = Leader(next_index=IndexOf(()), match_index=IndexOf(())), Follower()
NO_MEMBERS = Configuration(old=frozenset())
"""A trace has no configurations, since Figure 3 counts no quorum."""
CANONICAL_JSON = json.JSONEncoder(sort_keys=True, ensure_ascii=False)


class _Unknown(NoOp):
    """Contents that the trace does not give, and which therefore differ from none."""

    def __eq__(self, other: object) -> bool:
        return True


UNKNOWN = _Unknown()


class Seen(NamedTuple):
    """The state of a node after one of its lines."""

    line: Line
    node: str
    server: Server


class Transition(NamedTuple):
    """What one line does to its node."""

    before: Seen
    after: Seen
    first_changed: Index
    """The log is unchanged before this index, though a snapshot may now cover more of it."""


class Nodes:
    """The present state of each node."""

    def __init__(self) -> None:
        self.latest: dict[str, Seen] = {}
        self.lacks_contents = False
        """Whether an entry was given by its term alone."""

    def apply(self, line: Line, change: Change) -> Transition:
        """Apply a line to its node. Raises ``UnreadableTrace``."""
        node = str(change.node)
        before = self.latest.get(node) or Seen(line, node, _new_server(len(self.latest)))
        server = before.server
        log, first_changed = self._log_after(line, server.log, change)
        role = server.role
        if change.role is not None:
            role = LEADER if change.role.strip().lower() == "leader" else FOLLOWER
        server = replace(
            server,
            current_term=server.current_term if change.term is None else Term(change.term),
            commit_index=server.commit_index if change.commit is None else Index(change.commit),
            role=role,
            log=log,
        )
        after = self.latest[node] = Seen(line, node, server)
        return Transition(before, after, first_changed)

    def _log_after(self, line: Line, log: Log, change: Change) -> tuple[Log, Index]:
        """Return the log after a line, and the first index at which it may have changed."""
        first_changed = last_index(log) + 1
        if change.snapshot is not None:
            index, term = Index(change.snapshot[0]), Term(change.snapshot[1])
            if term and not index:
                raise UnreadableTrace(f'{line}: "snapshot" is [index, term], or [0, 0] for none')
            if term_at(log, index) == term:
                log = compact(log, snapshot_at(index, term))
            else:
                log = Log(snapshot=snapshot_at(index, term), entries=Entries())
                first_changed = index + 1
        if change.first_index is not None and change.entries is not None:
            lowest, highest = base_index(log) + 1, last_index(log) + 1
            if not lowest <= change.first_index <= highest:
                raise UnreadableTrace(
                    f'{line}: "from" is {change.first_index}, but must be at least {lowest} and at '
                    f"most {highest}: the first index is 1, a log has no gaps, and it begins after "
                    'its "snapshot"'
                )
            log = splice(log, Index(change.first_index), tuple(map(self._entry, change.entries)))
            first_changed = min(first_changed, change.first_index)
        return log, Index(first_changed)

    def _entry(self, item: int | tuple[int, Any]) -> Entry:
        if isinstance(item, int):
            self.lacks_contents = True
            return Entry(term=Term(item), payload=UNKNOWN)
        data = CANONICAL_JSON.encode(item[1]).encode("utf-8", "backslashreplace")
        return Entry(term=Term(item[0]), payload=Command(data=data))


def snapshot_at(index: Index, term: Term) -> Snapshot:
    """Return a snapshot of which only the last index and term are known."""
    return Snapshot(
        last_included_index=index, last_included_term=term, configuration=NO_MEMBERS, data=b""
    )


def _new_server(number: int) -> Server:
    return replace(initial_server(ServerId(number), ()), log=Log(entries=Entries()))
