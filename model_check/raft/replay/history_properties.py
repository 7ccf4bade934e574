"""Check the properties about history: past elections, and committed and applied entries.

A step is checked only against the commits at the log indices that it changed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any

from model_check.model import AllWhere, AnyFact, AnyState, Property
from model_check.raft.replay.applied_properties import AppliedProperties
from model_check.reporting.trace_step import Violation
from spec.log import agreement, base_index, last_index
from spec.properties.commitment import has_committed_entry
from spec.properties.history_variables import Applied, Committed, Elected, Fact
from spec.state import Index, Server, ServerId


class History:
    """The elections and commits that can still be part of a violation."""

    def __init__(
        self,
        properties: Sequence[Property],
        servers: Mapping[ServerId, Server],
        applied: AppliedProperties,
    ) -> None:
        """Start without history. ``servers`` is a live mapping that the caller updates."""
        self._servers, self._check_each = servers, applied.violations
        self._shapes: defaultdict[tuple[Any, ...], list[Property]] = defaultdict(list)
        """The properties, grouped by their quantifiers and kinds of facts."""
        for prop in properties:
            shape = tuple(q.kind if isinstance(q, AnyFact) else type(q) for q in prop.over)
            self._shapes[shape].append(prop)
        self._elections: list[Elected] = []
        self._commits: defaultdict[Index, list[Committed]] = defaultdict(list)
        self._applied: defaultdict[Index, list[Applied]] = defaultdict(list)
        self._lacking: dict[ServerId, dict[int, Committed]] = {i: {} for i in servers}
        """The commits that each server lacks in its log, keyed by object identity."""

    def remember(self, new: Iterable[Fact]) -> None:
        """Record elections and commits without checking them."""
        for fact in new:
            if isinstance(fact, Elected):
                self._elections.append(fact)
            elif isinstance(fact, Applied):
                if fact not in self._applied[fact.index]:
                    self._applied[fact.index].append(fact)
            elif fact not in self._commits[fact.index]:
                self._commits[fact.index].append(fact)

    def resume(self) -> None:
        """Resume checking after unchecked steps.

        This assumes that each server has the entries that it knows to be committed, and that
        elections of terms that all servers have left cannot cause a violation.
        """
        oldest = min(server.current_term for server in self._servers.values())
        self._elections = [e for e in self._elections if e.term >= oldest]
        last = max(self._commits, default=0)
        for server_id, server in self._servers.items():
            beyond = range(server.commit_index + 1, last + 1)
            commits = chain.from_iterable(self._commits.get(Index(i), ()) for i in beyond)
            self._lacking[server_id] = {
                id(commit): commit for commit in commits if not has_committed_entry(commit, server)
            }

    def violations(self, before: Server, after: Server, new: Iterable[Fact]) -> Iterator[Violation]:
        """Yield the violations of history properties that a step causes."""
        has_other_log, is_longer = after.log is not before.log, False
        if has_other_log or after.commit_index != before.commit_index:
            for index in _affected_indices(before, after):
                for applied in self._applied.get(index, ()):
                    yield from self._check_shape((Applied, AnyState), applied, after)
                for commit in self._commits.get(index, ()):
                    yield from self._violations_of(commit, [after])
        for fact in new:
            if isinstance(fact, Applied):
                yield from self._add_applied(fact)
            else:
                is_longer = True
                yield from self._add(fact)
        if is_longer or has_other_log or after.configuration != before.configuration:
            for server in self._servers.values():
                yield from self._violations_of_candidate(server)

    def _add_applied(self, fact: Applied) -> Iterator[Violation]:
        """Record an applied entry, and yield its conflicts with the servers."""
        if fact not in self._applied[fact.index]:
            self._applied[fact.index].append(fact)
            for server in self._servers.values():
                yield from self._check_shape((Applied, AnyState), fact, server)

    def _add(self, fact: Elected | Committed) -> Iterator[Violation]:
        """Record an election or a commit, and yield its conflicts with earlier ones.

        Commits at different indices never conflict.
        """
        if isinstance(fact, Elected):
            if fact in self._elections:
                return
            for election in self._elections:
                yield from self._check_shape((Elected, Elected), fact, election)
                yield from self._check_shape((Elected, Elected), election, fact)
            for commit in self._lacking[fact.leader_id].values():
                yield from self._check_shape((Committed, Elected), commit, fact)
            self._elections.append(fact)
            return
        if fact in self._commits[fact.index]:
            return
        for other in self._commits[fact.index]:
            yield from self._check_shape((Committed, Committed), fact, other)
            yield from self._check_shape((Committed, Committed), other, fact)
        for election in self._elections:
            yield from self._check_shape((Committed, Elected), fact, election)
        self._commits[fact.index].append(fact)
        yield from self._violations_of(fact, self._servers.values())

    def _violations_of(self, commit: Committed, changed: Iterable[Server]) -> Iterator[Violation]:
        """Yield the violations of properties that compare a committed entry with the servers.

        They concern the set of servers that hold the entry, which the ``changed`` ones may have
        joined or left.
        """
        for server in changed:
            if has_committed_entry(commit, server):
                self._lacking[server.server_id].pop(id(commit), None)
            else:
                self._lacking[server.server_id][id(commit)] = commit
        for prop in self._shapes[Committed, AllWhere]:
            yield from self._check_each([prop], commit, self._related(prop, commit))

    def _violations_of_candidate(self, server: Server) -> Iterator[Violation]:
        """Check the properties that relate a server to the set of those that would vote for it.

        They require an electable server to have every committed entry, so checking one that it
        lacks is enough.
        """
        for commit in self._lacking[server.server_id].values():
            for prop in self._shapes[Committed, AnyState, AllWhere]:
                yield from self._check_each([prop], commit, server, self._related(prop, server))
            break

    def _related(self, prop: Property, value: object) -> frozenset[ServerId]:
        where = prop.over[-1]
        assert isinstance(where, AllWhere)
        return frozenset(i for i, s in self._servers.items() if where.relation(value, s))

    def _check_shape(self, shape: tuple[Any, ...], *values: object) -> Iterator[Violation]:
        return self._check_each(self._shapes[shape], *values)


def _affected_indices(before: Server, after: Server) -> Iterable[Index]:
    """Return the log indices that a step changed, or that its commit index crossed."""
    same = agreement(before.log, after.log)
    if base_index(after.log) < base_index(before.log):  # no rule shrinks a snapshot
        same = base_index(after.log)
    end = max(last_index(before.log), last_index(after.log))
    known = sorted((before.commit_index, after.commit_index))
    return map(Index, {*range(same + 1, end + 1), *range(known[0] + 1, known[1] + 1)})
