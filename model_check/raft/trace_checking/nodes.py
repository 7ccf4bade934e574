"""Follow the nodes of a trace through their lines, as values of ``spec.state``."""

import json
from typing import Any, NamedTuple, cast

from msgspec import UNSET

from model_check.raft.trace_checking.lines import Change, Line, UnreadableTrace
from spec._util.fast_replace import replace
from spec._util.persistent_sequence import Entries
from spec.log import agreement, base_index, base_term, compact, last_index, splice, term_at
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
NO_VOTE = (None, -1, "-1", "")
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
    commit: Index = Index(0)
    """Its last ``commit``. The server's commit index also covers what it has ``applied``."""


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
        self.roles: set[str] = set()
        """The roles as they were written."""
        self.has_leader = self.has_commit = False
        self.fallen_term: Transition | None = None
        """The first line that lowers the term of its node."""

    def apply(self, line: Line, change: Change) -> Transition:
        """Apply a line to its node. Raises ``UnreadableTrace``."""
        node = str(change.node)
        before = self.latest.get(node) or Seen(line, node, _new_server(len(self.latest)))
        server = before.server
        log, first_changed = self._log_after(line, server.log, change)
        term = server.current_term if change.term is None else Term(change.term)
        commit = before.commit if change.commit is None else Index(change.commit)
        role, commit_index = server.role, server.commit_index
        if change.commit is not None or change.applied is not None:
            commit_index = Index(max(commit, change.applied or 0))
        if change.role is not None:
            self.roles.add(change.role)
            role = LEADER if change.role.strip().lower() == "leader" else FOLLOWER
        server = replace(
            server,
            current_term=term,
            voted_for=_vote_after(server, term, change),
            commit_index=commit_index,
            role=role,
            log=log,
        )
        after = self.latest[node] = Seen(line, node, server, commit)
        transition = Transition(before, after, first_changed)
        self.has_leader |= role is LEADER
        self.has_commit |= commit_index > 0
        if term < before.server.current_term:
            self.fallen_term = self.fallen_term or transition
        return transition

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
            if not 1 <= change.first_index <= last_index(log) + 1:
                raise UnreadableTrace(
                    f'{line}: "from" is {change.first_index}, but must be at least 1 and at most '
                    f"{last_index(log) + 1}: the first index is 1, and a log has no gaps"
                )
            first = max(change.first_index, base_index(log) + 1)
            entries, covered = tuple(map(self._entry, change.entries)), first - change.first_index
            if 0 < covered <= len(entries) and entries[covered - 1].term != base_term(log):
                entries = ()  # an installed snapshot has made them obsolete (Figure 13)
            old, log = log, splice(log, Index(first), entries[covered:])
            if first < last_index(old) and not self.lacks_contents:
                first = max(first, agreement(old, log))  # a whole state repeats most entries
            first_changed = min(first_changed, first)
        return log, Index(first_changed)

    def _entry(self, item: int | tuple[int, Any]) -> Entry:
        if isinstance(item, int):
            self.lacks_contents = True
            return Entry(term=Term(item), payload=UNKNOWN)
        data = CANONICAL_JSON.encode(item[1]).encode("utf-8", "backslashreplace")
        return Entry(term=Term(item[0]), payload=Command(data=data))


def _vote_after(server: Server, term: Term, change: Change) -> ServerId | None:
    """Return the vote in ``term``. It is the name of a node, since votes are only compared."""
    if change.vote is UNSET:
        return server.voted_for if term == server.current_term else None
    return None if change.vote in NO_VOTE else cast(ServerId, str(change.vote))


def snapshot_at(index: Index, term: Term) -> Snapshot:
    """Return a snapshot of which only the last index and term are known."""
    return Snapshot(
        last_included_index=index, last_included_term=term, configuration=NO_MEMBERS, data=b""
    )


def _new_server(number: int) -> Server:
    return replace(initial_server(ServerId(number), ()), log=Log(entries=Entries()))
