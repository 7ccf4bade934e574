"""Views of servers with shortened logs, so that log properties read only the new entries.

A prefix that two servers both know to be committed has already been compared, and another property
checks that no later step changes it. So their views replace it with a snapshot. The view of a
single server hides all that it knows to be committed.
"""

from __future__ import annotations

from collections.abc import Mapping

from spec.fast_replace import replace
from spec.log import base_index, compact, term_at
from spec.snapshot import snapshot_up_to
from spec.state import Index, Log, Server, ServerId, Snapshot

STRIDE = 16
"""How many entries are committed between two updates of a view's snapshot."""


class Views:
    """The view of each server for comparison with each other server, or with itself."""

    def __init__(self, servers: Mapping[ServerId, Server]) -> None:
        """Keep ``servers`` as a live mapping; the caller reports commits and crashes."""
        self._servers = servers
        self._floors: dict[tuple[ServerId, ServerId], tuple[Snapshot, Index]] = {}
        """For each pair, the snapshot that hides the prefix, and its configuration index."""
        self._seen: dict[tuple[ServerId, ServerId], tuple[Server, Server]] = {}
        self._logs: dict[tuple[ServerId, ServerId], tuple[Log, Log]] = {}

    def of(self, one: ServerId, beside: ServerId) -> Server:
        """Return the view of ``one`` for comparison with ``peer``, which may be itself."""
        place, server = (one, beside), self._servers[one]
        if place not in self._floors:
            return server
        floor, configuration_index = self._floors[place]
        upto = floor.last_included_index
        if upto <= max(base_index(server.log), base_index(self._servers[beside].log)):
            return server  # a real snapshot already limits the comparison
        seen = self._seen.get(place)
        if seen is None or seen[0] is not server:
            since = server.configuration_index
            is_same = since > upto or since == configuration_index
            if not is_same or term_at(server.log, upto) != floor.last_included_term:
                return server  # its committed prefix has changed
            log = self._logs.get(place)
            if log is None or log[0] is not server.log:
                log = self._logs[place] = server.log, compact(server.log, floor)
            view = replace(server, log=log[1], configuration_index=Index(max(since, upto)))
            seen = self._seen[place] = server, view
        return seen[1]

    def raise_floors(self, one: ServerId) -> None:
        """Hide more entries, after the state was checked and this server has committed more."""
        for other, server in self._servers.items():
            upto = min(self._servers[one].commit_index, server.commit_index)
            floor = self._floors.get((one, other))
            if upto >= STRIDE + (floor[0].last_included_index if floor else 0):
                for place in ((one, other), (other, one)):
                    self._cover(place, upto)

    def _cover(self, place: tuple[ServerId, ServerId], upto: Index) -> None:
        server = self._servers[place[0]]
        self._drop(place)
        if upto > base_index(server.log):
            self._floors[place] = snapshot_up_to(server, upto, b""), server.configuration_index

    def forget(self, one: ServerId) -> None:
        """Drop the views of a server that has crashed and lost its commit index."""
        for other in self._servers:
            for place in ((one, other), (other, one)):
                self._drop(place)

    def _drop(self, place: tuple[ServerId, ServerId]) -> None:
        for known in (self._floors, self._seen, self._logs):
            known.pop(place, None)
